# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Serves a DataLoader whose batches each choose a shape of the program.

A step takes the next batches of an epoch together. A program asks for a row of
it by the number of its first batch, and for its shape as if that were a row.
"""

from __future__ import annotations

import dataclasses
import functools
import math
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from . import fields
from .fields import Entry, UnseenShapeError
from .loader_rows import (
    ENDLESS,
    UNSEEN,
    Arrays,
    LoaderRows,
    arrays_in,
    check_words,
    count_batches,
    padded,
    rows_in,
)

# These are PythonDataset::kRowBits, and the row that stands for the shape.
_ROW_BITS = 20
_SHAPE = (1 << _ROW_BITS) - 1
# Ranks ask for a shape a few steps before they ask for its rows.
_KEPT_STEPS = 8

Shapes = Mapping[Any, Sequence[int]]


def shapes_in(arrays: Arrays) -> dict[Any, tuple[int, ...]]:
    return {name: each.shape[1:] for name, each in arrays.items()}


@dataclasses.dataclass
class _Step:
    entry: Entry
    # Each row has the number of its batch, and its place in that.
    rows: list[tuple[int, int]]
    # These are the padded batches. They are left out if rows are made singly.
    batches: dict[int, Arrays]


class LoaderSteps(LoaderRows):
    """`given` may have further facts, which training/shapes.py explains."""

    def __init__(
        self, given: Any, seed: int, entries: list[Entry], evaluates: bool
    ) -> None:
        super().__init__(given, seed, entries[0].inputs, evaluates)
        self._entries = entries
        self._step_at = functools.lru_cache(_KEPT_STEPS)(self._make_step)
        self._longest_at = functools.lru_cache(1)(
            lambda number: padded(self._arrays(number), self._padding)
        )
        self._joined = 1
        self._all_rows = 0
        self._keys: dict[int, dict[str, Any]] = {}

    def measure(self) -> dict[str, Any]:
        loader, steps = self._loader, self._steps
        first = loader.batch(0, 0)
        arrays = arrays_in(first, self._paths)
        rows = self._facts.get("rows") or rows_in(arrays)
        self._is_mapping = self._paths is not None or isinstance(first, Mapping)
        sample = self._row_of(arrays, 0)
        self._keys = {
            x.number: fields.match(sample, x.inputs) for x in self._entries
        }
        if self._evaluates:
            steps = count_batches(loader)
        return {
            "_rows": rows,
            "_steps": steps,
            "_joined": self._count_joined(rows, shapes_in(arrays)),
            "_all_rows": self._count_rows(steps) if self._evaluates else 0,
            "_keys": self._keys,
            "_shapes": shapes_in(arrays),
            "_is_mapping": self._is_mapping,
            "length": (steps or ENDLESS) * rows,
        }

    def _count_joined(self, rows: int, shapes: Shapes) -> int:
        if self._evaluates or "joined" in self._facts:
            return 1 if self._evaluates else int(self._facts["joined"])
        sizes = (x.rows for x in self._entries if self._takes(x, shapes))
        largest = max(sizes, default=rows)
        is_plain = getattr(self._loader.loader, "batch_size", None) == rows
        return largest // rows if is_plain and largest % rows == 0 else 1

    def _count_rows(self, steps: int) -> int:
        loader = self._loader
        if loader.has_separate_rows:
            return sum(len(loader.draw(0, i)[0]) for i in range(steps))
        return sum(
            rows_in(arrays_in(loader.batch(0, i), self._paths))
            for i in range(steps)
        )

    def describe(self) -> dict[str, Any]:
        found = super().describe()
        if found["joint_rows"] > 1:
            found["joint_rows"] *= self._joined
        return found | {
            "entries": [each.number for each in self._entries],
            "inputs": list({x for keys in self._keys.values() for x in keys}),
            "step_rows": self._joined * self._rows,
            "all_rows": self._all_rows or self.length,
        }

    def _is_filled_up(self) -> bool:
        sizes = {each.rows for each in self._entries}
        if "step_sizes" in self._facts:
            return not sizes.issuperset(self._facts["step_sizes"])
        if self.is_sequential:
            return self._loader.may_end_short()
        last = (self._steps - 1) // self._joined * self._joined
        return len(self._step_at(last).rows) not in sizes

    def worker_of(self, number: int) -> int | None:
        if self._loader.has_separate_rows:
            return None
        first = number >> _ROW_BITS
        return 0 if self.is_sequential else first // self._joined

    def get(self, number: int) -> Any:
        """Returns a row at the greatest length, which no entry has a say in."""
        first, row = divmod(number, self._rows)
        return self._row_of(self._longest_at(first), row)

    def check(self, sample: Arrays) -> None:
        """A batch without an entry is reported by the step that needs it."""

    def views(self, memory: Any, begin: int) -> Any:
        return memory, begin

    def write(self, number: int, views: Any) -> None:
        memory, begin = views
        found, row = self._step_at(number >> _ROW_BITS), number & _SHAPE
        if row == _SHAPE:
            rows = len(found.rows) if self._evaluates else found.entry.rows
            np.ndarray(2, np.int64, memory, begin)[:] = found.entry.number, rows
            return
        batch, place = found.rows[row % len(found.rows)]
        if (arrays := found.batches.get(batch)) is None:
            arrays = self._fit(self._alone(batch, place), found.entry)
        sample = fields.fields_of(self._row_of(arrays, place))
        keys = self._keys[found.entry.number]
        for each in found.entry.inputs:
            if each.name in keys:
                out = np.ndarray(
                    each.shape, each.dtype, memory, begin + each.offset
                )
                fields.store(sample, keys[each.name], out)

    def _locate(self, number: int) -> tuple[int, int]:
        return self._loader.locate(number, self._facts.get("is_uneven", False))

    def _unpack(self, batch: Any) -> Arrays:
        check_words(batch, self._words)
        arrays = arrays_in(batch, self._paths)
        is_full = self._facts.get("pads_fully")
        return padded(arrays, self._padding) if is_full else arrays

    def _arrays(self, number: int) -> Arrays:
        return self._unpack(self._loader.batch(*self._locate(number)))

    def _alone(self, number: int, row: int) -> Arrays:
        sample = self._loader.sample(*self._locate(number), row)
        return self._unpack(self._loader.loader.collate_fn([sample]))

    def _make_step(self, first: int) -> _Step:
        loader = self._loader
        left = self._steps - first % self._steps if self._steps else ENDLESS
        rows: list[tuple[int, int]] = []
        parts, ends = {}, left < self._joined
        for number in range(first, first + min(self._joined, left)):
            drawn, is_last = loader.draw(*self._locate(number))
            ends |= is_last
            if loader.has_separate_rows:
                parts[number], count = self._alone(number, 0), len(drawn)
            else:
                parts[number] = self._arrays(number)
                count = rows_in(parts[number])
            rows += ((number, row) for row in range(count))
        may_fill = self._evaluates or (ends and self._may_fill)
        entry = self._choose(list(parts.values()), len(rows), may_fill)
        if loader.has_separate_rows:
            return _Step(entry, rows, {})
        return _Step(
            entry, rows, {k: self._fit(x, entry) for k, x in parts.items()}
        )

    def _choose(self, parts: list[Arrays], rows: int, may_fill: bool) -> Entry:
        """Returns the entry that computes the least."""
        is_exact = self._facts.get("is_exact", not self._evaluates)

        def cost(entry: Entry) -> tuple[bool, bool, int]:
            size = sum(math.prod(each.shape) for each in entry.inputs)
            computed = math.ceil(rows / entry.rows) * entry.rows
            changes_loss = entry.rows != rows and is_exact
            return changes_loss, entry.trains, computed * size

        fitting = [
            each
            for each in self._entries
            if all(self._takes(each, shapes_in(x)) for x in parts)
            and (
                each.rows == rows
                or (may_fill and (each.rows > rows or self._evaluates))
            )
        ]
        if fitting:
            return min(fitting, key=cost)
        # This says more if a field is longer than any shape.
        padded(parts[0], self._padding)
        raise UnseenShapeError(
            f"makes a step of {rows} samples from "
            + " and ".join(sorted({fields.describe(x) for x in parts}))
            + f": {UNSEEN}. Compile an --entry of these sizes"
        )

    def _takes(self, entry: Entry, shapes: Shapes) -> bool:
        keys = self._keys[entry.number]
        for each in entry.inputs:
            found = shapes.get(key := keys.get(each.name))
            if found is None:
                fits = each.is_optional
            elif key in self._padding:
                room = self._room_for(key, each.shape)
                fits = all(n <= most for n, most in zip(found, room))  # noqa: B905
            else:
                fits = fields.squeezed(found) == fields.squeezed(each.shape)
            if not fits:
                return False
        return True

    def _room_for(self, key: Any, shape: Sequence[int]) -> Sequence[int]:
        """An input may lack a dimension of size 1 that its field has."""
        longest, sizes = self._padding[key][0], iter(shape)
        if len(longest) == len(shape):
            return shape
        return [1 if n == 1 else next(sizes, n) for n in longest]

    def _fit(self, arrays: Arrays, entry: Entry) -> Arrays:
        keys, padding = self._keys[entry.number], {}
        for each in entry.inputs:
            if (key := keys.get(each.name)) in self._padding:
                _, value, is_left = self._padding[key]
                padding[key] = (
                    tuple(self._room_for(key, each.shape)),
                    value,
                    is_left,
                )
        return padded(arrays, padding)
