# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Learns from a Dataset's first sample what it holds, and whether it repeats."""

from __future__ import annotations

import contextlib
import hashlib
import time
from collections.abc import Iterable, Mapping
from multiprocessing.connection import Connection
from typing import Any

import numpy as np

from . import fields
from .fields import DatasetError
from .loading import Samples, explain
from .processes import Child, in_child

# A transform may draw in only a few epochs, so several are tried.
_MOST_EPOCHS = 32
_SECONDS = 0.5
# Hosts compare samples at 2 ** _SPREAD_DEPTH places, as far as the time allows.
_SPREAD_DEPTH = 6
_SPREAD_SECONDS = 3


def moments_of(array: np.ndarray) -> list[float]:
    """Returns numbers that two hosts share, up to their rounding."""
    values = array.ravel()[:: array.size // 99991 + 1].astype(np.float64)
    values = np.append(values[np.isfinite(values)], 0)
    waves = np.cos(np.arange(len(values)))
    return [float(np.sum(x)) for x in (abs(values), values, values * waves)]


def _moments_of_inputs(
    samples: Samples, arrays: Mapping[Any, np.ndarray]
) -> list[list[float]]:
    return [moments_of(arrays[key]) for key in samples.keys.values()]


def _notes(samples: Samples, arrays: Mapping[Any, np.ndarray]) -> list[str]:
    notes = samples.notes()
    chosen = {each.name for each in samples.inputs if each.key}
    if (
        0 in arrays
        and len(arrays) > len(samples.keys)
        and set(samples.keys) - chosen
    ):
        places = (
            f"'{name}' is element {key}" for name, key in samples.keys.items()
        )
        notes.append(
            f"gives more than the model reads, so {', '.join(places)}; "
            "--array INPUT=N takes another"
        )
    for each in samples.inputs:
        key = samples.keys.get(each.name)
        if isinstance(key, str) and key not in (each.name, each.key):
            notes.append(f"gives '{each.name}' as {key!r}")
    return notes


def _digests(
    samples: Samples, epochs: Iterable[int], least: int
) -> dict[int, dict[str, str]]:
    """Returns for some epochs a digest of each input, and as "" one of all."""
    digests: dict[int, dict[str, str]] = {}
    start = time.monotonic()
    # A stream's later epochs are far off, so its first samples stand for them.
    stride = 1 if samples.is_sequential else len(samples)
    for epoch in epochs:
        if len(digests) >= least and time.monotonic() - start > _SECONDS:
            break
        try:
            sample = fields.fields_of(samples.get(epoch * stride))
        except Exception:
            # The step that needs this sample reports it, after a checkpoint.
            break
        found = {name: hashlib.blake2s() for name in ("", *samples.keys)}
        for name, key in samples.keys.items():
            if (array := fields.as_array(sample.get(key))) is not None:
                for each in found[""], found[name]:
                    each.update(np.ascontiguousarray(array).data)
        digests[epoch] = {name: x.hexdigest() for name, x in found.items()}
    return digests


def _inspect(samples: Samples) -> dict[str, Any]:
    try:
        measured = samples.measure()
        samples.adopt(measured)
        sample = samples.get(0)
        samples.patches = fields.count_patches(sample)
        if samples.patches:
            sample = sample[0]
        samples.keys = fields.match(sample, samples.inputs)
        arrays = fields.arrays_of(sample)
        samples.check(arrays)
    except BaseException as error:
        return {"error": explain(error)}
    return {
        "attributes": measured
        | {"patches": samples.patches, "keys": samples.keys},
        "holds": fields.describe(arrays) or "no numbers",
        "notes": _notes(samples, arrays),
        "moments": {0: _moments_of_inputs(samples, arrays)},
        "digests": _digests(samples, range(_MOST_EPOCHS), least=1),
    }


def probe(samples: Samples) -> dict[str, Any]:
    """Completes `samples`, and returns what the program has to know of them.

    Samples are made in children, since threads and open files that they leave
    behind would not survive the fork of a worker.
    """
    found: dict[str, Any] = in_child(lambda: _inspect(samples))
    if "error" in found:
        raise DatasetError(f"fails at its start: sample 0 {found['error']}")
    samples.adopt(found.pop("attributes"))
    first = found.pop("digests")
    # Another process makes them again in another order.
    again = in_child(lambda: _digests(samples, reversed(first), least=1))
    repeats = all(each == first[epoch] for epoch, each in again.items())
    samples.repeated = [
        name
        for name in samples.keys
        if all(
            each[name] == first[epoch][name] for epoch, each in again.items()
        )
    ]
    # Reading may use up the samples of a stream that does not repeat.
    if samples.is_sequential and not repeats:
        samples.repeated = []
    digest = first[0][""][:16] if repeats and first else ""
    found |= {"inputs": list(samples.keys)} | samples.describe()
    return found | {
        "samples": len(samples),
        "repeats": repeats,
        "digest": f"{len(samples)}:{digest}",
    }


def spread_moments(samples: Samples) -> dict[int, list[list[float]]]:
    """Returns the moments of the last sample, the middle one, and so on."""
    reach = (
        min(len(samples), 2**_SPREAD_DEPTH)
        if samples.is_sequential
        else len(samples)
    )
    indices = dict.fromkeys(
        (reach - 1) * part // 2**depth
        for depth in range(_SPREAD_DEPTH + 1)
        for part in range(1, 2**depth + 1, 2)
    )

    def send_all(pipe: Connection) -> None:
        for index in indices:
            # The step that needs a bad sample reports it, after a checkpoint.
            with contextlib.suppress(Exception):
                arrays = fields.arrays_of(samples.get(index))
                pipe.send({index: _moments_of_inputs(samples, arrays)})

    found: dict[int, list[list[float]]] = {}
    child, deadline = Child(send_all), time.monotonic() + _SPREAD_SECONDS
    with contextlib.suppress(EOFError):
        while child.pipe.poll(max(0, deadline - time.monotonic())):
            found |= child.pipe.recv()
    child.end()
    return found
