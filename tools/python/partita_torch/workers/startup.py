# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Loads the data sets of a run, to serve them or to try a host."""

from __future__ import annotations

import os
import socket
import types
import uuid
from pathlib import Path
from typing import Any

import numpy as np

from .fields import DatasetError, Entry, Input, arrays_of, count_patches
from .loader_rows import LoaderRows
from .loader_steps import LoaderSteps
from .loaders import SeededLoader, is_loader
from .loading import Samples, check_map_style, explain, load, names_in
from .probe import moments_of, probe, spread_moments
from .processes import in_child
from .seeding import own_seeders
from .server import Server

# The program passes these descriptors.
_LISTENER, _MEMORY = 3, 4


def _enter_launch_directory() -> Path | None:
    """Returns where partita train has put the files that this host may lack."""
    directory = os.environ.get("PARTITA_LAUNCH_DIR")
    if directory is None:
        return None
    copies = Path("datasets").absolute()
    if os.path.isdir(directory):
        os.chdir(directory)
    return copies


def _samples_of(
    data: Any, seed: int, entries: list[Entry], evaluates: bool
) -> Samples:
    """Without `entries`, the samples are only looked at."""
    is_described = isinstance(data, types.SimpleNamespace)
    facts = vars(data) if is_described else {}
    inputs = entries[0].inputs if entries else []
    if not (is_described or is_loader(data)):
        check_map_style(data)
        return Samples(data, seed, inputs)
    # Evaluation cuts batches of one shape anew, and fills up only the last.
    if facts.get("varies", len(entries) > 1):
        return LoaderSteps(
            data, seed, entries or [Entry(0, 1, True, [])], evaluates
        )
    return LoaderRows(data, seed, inputs, evaluates)


def _entries_for(request: dict[str, Any], evaluates: bool) -> list[Entry]:
    listed = request["entries"]["evaluation" if evaluates else "training"]
    return [
        Entry(**each | {"inputs": [Input(**x) for x in each["inputs"]]})
        for each in listed
    ]


def first_moments(data: Any) -> tuple[int, list[list[float]]]:
    """Returns the count of the data's own generators, and numbers of sample 0."""
    samples = _samples_of(data, 0, [], evaluates=False)
    samples.adopt(samples.measure())
    sample = samples.get(0)
    arrays = arrays_of(sample[0] if count_patches(sample) else sample)
    return len(own_seeders(data)), list(map(moments_of, arrays.values()))


def _compare_with_caller(data: Any, expected: Any) -> None:
    """A pickle has only the names of the classes and functions of other files."""
    if expected is None:
        return
    generators, found = in_child(lambda: first_moments(data))
    # A further generator moves the seeds of the others, which does no harm.
    if generators != expected[0]:
        return
    for own, callers in zip(found, expected[1]):  # noqa: B905
        if not np.allclose(own, callers, 0, 1e-4 * callers[0]):
            raise DatasetError(
                "has another first sample here than in the script. Workers "
                "import the script's other files anew, and miss what it has "
                "assigned to a library's globals, or what is too large to send. "
                "Keep such values in the data set; strict=False skips this test"
            )


def open_server(request: dict[str, Any]) -> Server:
    SeededLoader.is_in_worker = True
    copies, seed = _enter_launch_directory(), request["seed"]
    datasets, descriptions = [], []
    host = uuid.uuid4().hex
    for file, name, evaluates in request["datasets"]:
        try:
            data = load(file, name, copies, seed)
            entries = _entries_for(request, evaluates)
            datasets.append(_samples_of(data, seed, entries, evaluates))
            if request["counts_copies"] and isinstance(
                datasets[-1], LoaderRows
            ):
                datasets[-1].count_copies()
            found = probe(datasets[-1])
            found.setdefault("entries", [entries[0].number])
            names = names_in(file, copies, seed)
            _compare_with_caller(data, names.get(f"moments of {name}"))
            if request["has_other_hosts"]:
                found["moments"] |= spread_moments(datasets[-1])
            descriptions.append(found | {"host": host})
        except BaseException as error:
            descriptions.append({"error": explain(error)})
    listener = socket.socket(fileno=_LISTENER)
    return Server(
        listener, _MEMORY, request["slot_bytes"], datasets, descriptions
    )


def try_host(request: dict[str, Any]) -> str:
    """Returns why this host cannot make the first sample, or ""."""
    SeededLoader.is_in_worker = True
    copies, seed = _enter_launch_directory(), request["seed"]
    for file, name, _ in request["datasets"]:
        try:
            data = load(file, name, copies, seed)
            samples = _samples_of(data, seed, [], evaluates=False)
            samples.adopt(samples.measure())
            samples.get(0)
        except BaseException as error:
            return f"'{file}:{name}' {explain(error)}"
    return ""
