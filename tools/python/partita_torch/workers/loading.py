# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs the user's file, and makes the samples of its Dataset."""

from __future__ import annotations

import functools
import importlib.util
import itertools
import math
import os
import pickle
import sys
import traceback
import types
from pathlib import Path
from typing import Any

import numpy as np

from . import fields
from .fields import DatasetError, Input
from .seeding import SeededDataset, seed_globals


def users_traceback(error: BaseException) -> str:
    """Returns Python's traceback from the first frame of the user's on."""
    frames = error.__traceback__
    while (
        frames and frames.tb_frame.f_globals.get("__package__") == __package__
    ):
        frames = frames.tb_next
    lines = traceback.format_exception(type(error), error, frames)
    return "".join(lines).rstrip()


@functools.cache
def _namespace(path: Path, content: Path, seed: int) -> dict[str, Any]:
    """Runs `content` as if it lay at `path`, which may be on another host."""
    if path.suffix == ".pkl":
        appended = os.environ.get("PARTITA_APPENDED_PATH", "").split(os.pathsep)
        sys.path.sort(key=lambda each: bool(each) and each in appended)
        with content.open("rb") as file:
            names = dict(pickle.load(file))
            # train() appends what it has found out about the shapes of a run.
            for name, facts in (pickle.load(file) if file.peek(1) else {}).items():
                vars(names[name]).update(facts)
            return names
    source = content.read_bytes()
    # What the file draws as it runs, such as a split, must be alike on all hosts.
    if b"torch" in source and importlib.util.find_spec("torch"):
        importlib.import_module("torch")
    seed_globals(seed)
    module = types.ModuleType(path.stem)
    module.__file__ = str(path)
    sys.modules.setdefault(path.stem, module)
    sys.path.insert(0, str(path.parent))
    sys.argv = [str(path)]
    exec(compile(source, path, "exec", dont_inherit=True), vars(module))
    return vars(module)


def check_map_style(dataset: object) -> None:
    torch = sys.modules.get("torch")
    streams = torch and isinstance(dataset, torch.utils.data.IterableDataset)
    if streams or not all(
        hasattr(dataset, x) for x in ("__len__", "__getitem__")
    ):
        raise DatasetError(
            f"is a {type(dataset).__name__}, expected a map-style data set, with "
            "__len__ and __getitem__, or a DataLoader"
        )
    if len(dataset) == 0:  # type: ignore[arg-type]
        raise DatasetError(f"has no samples; it runs in '{os.getcwd()}'")


def names_in(file: str, copies: Path | None, seed: int) -> dict[str, Any]:
    """Returns what a file defines, from a copy of it if there is one."""
    path = Path(file).absolute()
    copy = copies and copies / path.relative_to("/")
    return _namespace(path, copy if copy and copy.exists() else path, seed)


def load(file: str, name: str, copies: Path | None, seed: int) -> Any:
    """Returns the data set FILE:NAME."""
    path, names = Path(file), names_in(file, copies, seed)
    if name not in names:
        own = [
            repr(key)
            for key, each in names.items()
            if getattr(each, "__module__", None) == path.stem
        ]
        raise DatasetError(
            f"does not exist; the file defines {', '.join(own) or 'no function'}"
        )
    dataset = names[name]
    if isinstance(dataset, type) or (
        callable(dataset) and not hasattr(dataset, "__getitem__")
    ):
        seed_globals(seed)
        dataset = dataset()
    return dataset


class Samples:
    """The samples of a Dataset, by the numbers that a program gives them."""

    def __init__(self, dataset: Any, seed: int, inputs: list[Input]) -> None:
        self.items = SeededDataset(dataset, seed)
        self.length = len(dataset)
        self.inputs = inputs
        # The probe finds these two in the first sample.
        self.patches = 0
        self.keys: dict[str, Any] = {}
        # It has got the same values twice for these inputs.
        self.repeated: list[str] = []
        # Such samples can only be made one after the other.
        self.is_sequential = False

    def measure(self) -> dict[str, Any]:
        """Returns the attributes that only reading samples can tell."""
        return {}

    def adopt(self, attributes: dict[str, Any]) -> None:
        vars(self).update(attributes)

    def describe(self) -> dict[str, Any]:
        """Returns what else the program has to know."""
        return {}

    def notes(self) -> list[str]:
        return []

    def worker_of(self, number: int) -> int | None:
        """Samples with the same result are made by one worker, and None by any."""
        return None

    def stride(self) -> int:
        """Returns a distance that spreads samples evenly, and reaches each once."""
        golden = int(len(self) * (math.sqrt(5) - 1) / 2)
        return next(x for x in itertools.count(golden) if math.gcd(x, len(self)) == 1)

    def __len__(self) -> int:
        return self.length * max(self.patches, 1)

    def get(self, number: int) -> Any:
        """Returns sample `number` % len() of epoch `number` // len()."""
        self.items.epoch, index = divmod(number, len(self))
        if not self.patches:
            return self.items[index]
        return self.items[index // self.patches][index % self.patches]

    def check(self, sample: dict[Any, np.ndarray]) -> None:
        """Raises what writing the fields of this sample would."""
        for each in self.inputs:
            if each.name in self.keys:
                out = np.empty(each.shape, each.dtype)
                fields.store(sample, self.keys[each.name], out)

    def views(self, memory: Any, begin: int) -> list[tuple[Any, np.ndarray]]:
        """Returns each input's key, and its place in the slot at `begin`."""
        return [
            (
                self.keys[each.name],
                np.ndarray(each.shape, each.dtype, memory, begin + each.offset),
            )
            for each in self.inputs
            if each.name in self.keys
        ]

    def write(self, number: int, views: list[tuple[Any, np.ndarray]]) -> None:
        sample = fields.fields_of(self.get(number))
        for key, view in views:
            fields.store(sample, key, view)


def explain(error: BaseException) -> str:
    """Returns what follows the name of a sample or data set in a message."""
    if isinstance(error, DatasetError):
        return str(error)
    text = f"has raised an exception:\n{users_traceback(error)}"
    if isinstance(error, ImportError):
        text += (
            f"\nthis Python is {sys.executable}; PARTITA_PYTHON names another"
        )
    return text
