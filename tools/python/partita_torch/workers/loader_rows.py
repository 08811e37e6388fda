# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Serves the rows of a DataLoader's batches as samples, padded to one shape."""

from __future__ import annotations

import contextlib
import functools
import math
from collections.abc import Mapping
from typing import Any

import numpy as np

from . import fields
from .fields import DatasetError, Input, UnseenShapeError
from .loaders import SeededLoader
from .loading import Samples

Arrays = dict[Any, np.ndarray]
# This has the shape of a field's rows, the value that fills them up, and whether
# that goes in front. It is a tuple, so that hosts need no package to unpickle it.
Padding = tuple[tuple[int, ...], float, bool]

UNSEEN = "no shape was compiled for it"
# So many batches stand for a stream without an end.
ENDLESS = 1 << 36
_MOST_COUNTED = 200_000
# Ranks read ahead, and may then ask again for an earlier batch of a stream. Its
# worker keeps about so many numbers.
_KEPT_NUMBERS = 1 << 22


def count_batches(loader: SeededLoader) -> int:
    """Reads one pass of a loader that has no length."""
    for step in range(_MOST_COUNTED):
        if loader.draw(0, step)[1]:
            return step + 1
    raise DatasetError(
        f"has no length, and has not ended after {_MOST_COUNTED} batches. Train "
        "on such a stream by steps, without epochs, and evaluate a finite one"
    )


def part_of(batch: Any, path: tuple[Any, ...]) -> Any:
    for key in path:
        has_items = hasattr(batch, "__getitem__")
        batch = batch[key] if has_items else getattr(batch, key)
    return batch


def check_words(batch: Any, words: Mapping[tuple[Any, ...], str]) -> None:
    """The step has been traced with these texts of the first batch."""
    for path, word in words.items():
        try:
            found = part_of(batch, path)
        except (LookupError, AttributeError):
            found = None
        if not isinstance(found, str) or found != word:
            raise DatasetError(
                f"has {found!r} in batch{''.join(f'[{x!r}]' for x in path)}, "
                f"and batch 0 has {word!r}; the step uses that text, so give "
                "all batches the same, or turn it into a number"
            )


def arrays_in(
    batch: Any, paths: Mapping[Any, tuple[Any, ...]] | None
) -> Arrays:
    if paths is None:
        return fields.arrays_of(batch)
    arrays = {}
    for name, path in paths.items():
        if (array := fields.as_array(part_of(batch, path))) is None:
            raise DatasetError(f"has no numbers in {name!r}, as batch 0 has")
        arrays[name] = array
    return arrays


def rows_in(arrays: Arrays) -> int:
    """A single number, such as the weight of a mixup, belongs to all rows."""
    counts = {len(each) for each in arrays.values() if each.ndim}
    if len(counts) != 1:
        raise DatasetError(
            f"has {fields.describe(dict(list(arrays.items())[:8])) or 'no numbers'}, "
            "expected tensors that all have a row for each sample, as with "
            "batch_first=True"
        )
    return counts.pop()


def padded(arrays: Arrays, padding: Mapping[Any, Padding]) -> Arrays:
    result = dict(arrays)
    for name, (shape, fill, is_left) in padding.items():
        sizes = list(zip(arrays[name].shape[1:], shape))  # noqa: B905
        for size, most in sizes:
            if size > most:
                raise DatasetError(
                    f"has the length {size} in {name!r}, and the step is compiled "
                    f"for {most}; the same call with max_length={size} or more goes on"
                )
        widths = [(m - n, 0) if is_left else (0, m - n) for n, m in sizes]
        result[name] = np.pad(
            arrays[name], [(0, 0), *widths], constant_values=fill
        )
    return result


class LoaderRows(Samples):
    """`given` is a DataLoader, or has one with the `paths` of its fields, their
    `padding`, its `words` and the `steps` of an epoch, as train() has found them.

    A short batch is served with copies of its rows. The program learns how many
    there are and keeps them out of the loss, unless train() says `may_fill`.
    """

    def __init__(
        self, given: Any, seed: int, inputs: list[Input], evaluates: bool
    ) -> None:
        super().__init__((), seed, inputs)
        facts = {"loader": given} if hasattr(given, "dataset") else vars(given)
        self._loader = SeededLoader(facts["loader"], seed)
        self._paths, self._padding = (
            facts.get("paths"),
            facts.get("padding", {}),
        )
        self._words = facts.get("words", {})
        self._facts = facts
        self._steps: int = facts.get("steps") or self._loader.length
        self._evaluates = evaluates
        self._batch_of = functools.lru_cache(maxsize=4)(self._make_batch)
        self.is_sequential = self._loader.is_sequential
        # train() reads batches for itself before it has decided this.
        self._may_fill: bool = facts.get("may_fill", "paths" in facts)
        self._rows = self._missing = 0
        self._is_mapping = True
        self._shapes: dict[Any, tuple[int, ...]] = {}

    def count_copies(self) -> None:
        """Goes on as a run of an earlier release has begun."""
        self._may_fill = self._facts.get("may_fill", True)

    def measure(self) -> dict[str, Any]:
        loader, steps = self._loader, self._steps
        first = loader.batch(0, 0)
        arrays = self._flatten(first)
        rows = last = rows_in(arrays)
        if self._evaluates and loader.is_sequential:
            steps = count_batches(loader)
        if self._evaluates:
            last = rows_in(arrays_in(loader.batch(0, steps - 1), self._paths))
        return {
            "_rows": rows,
            "_steps": steps,
            "_missing": self._count_missing(rows),
            "_shapes": {name: x.shape[1:] for name, x in arrays.items()},
            "_is_mapping": self._paths is not None
            or isinstance(first, Mapping),
            "length": ((steps or ENDLESS) - 1) * rows + last,
        }

    def _count_missing(self, rows: int) -> int:
        """Returns the rows that the last batch of an epoch lacks."""
        if self._evaluates or self._may_fill or self.is_sequential:
            return 0
        # The step that needs a bad sample reports it, after a checkpoint.
        with contextlib.suppress(Exception):
            if self._loader.may_end_short():
                last = self._loader.batch(0, self._steps - 1)
                return max(rows - rows_in(arrays_in(last, self._paths)), 0)
        return 0

    def adopt(self, attributes: dict[str, Any]) -> None:
        super().adopt(attributes)
        if self._loader.is_stream:
            numbers = self._rows * sum(map(math.prod, self._shapes.values()))
            self._loader.kept = min(max(16, _KEPT_NUMBERS // numbers), 4096)

    def describe(self) -> dict[str, Any]:
        is_joint = not (self._loader.has_separate_rows or self.is_sequential)
        return {
            "batch_rows": self._rows,
            "joint_rows": self._rows if is_joint else 1,
            "missing_rows": self._missing,
            "is_endless": not self._steps,
        }

    def notes(self) -> list[str]:
        if self._evaluates or not (self._may_fill and self._is_filled_up()):
            return []
        ends = "may end" if self.is_sequential else "ends"
        return [
            f"{ends} a pass with a short batch, which is filled up with "
            "copies of its own samples, and these count in the loss"
            + "; drop_last=True avoids that" * self._loader.collates
        ]

    def _is_filled_up(self) -> bool:
        return self._loader.may_end_short()

    def worker_of(self, number: int) -> int | None:
        if self._loader.has_separate_rows:
            return None
        return 0 if self.is_sequential else number // self._rows

    def stride(self) -> int:
        """A sampler has to draw all earlier batches to reach a later one."""
        return 1

    def get(self, number: int) -> Any:
        epoch, place = (
            (0, number) if self.is_sequential else divmod(number, self.length)
        )
        step, row = divmod(place, self._rows)
        if self._loader.has_separate_rows:
            drawn, is_last = self._loader.draw(epoch, step)
            self._check_size(len(drawn), is_last)
            sample = self._loader.sample(epoch, step, row % len(drawn))
            arrays = self._flatten(self._loader.loader.collate_fn([sample]))
        else:
            arrays = self._batch_of(epoch, step)
        return self._row_of(arrays, row)

    def _row_of(self, arrays: Arrays, row: int) -> Any:
        found = {k: x[row % len(x)] if x.ndim else x for k, x in arrays.items()}
        return (
            found
            if self._is_mapping
            else [*map(found.get, range(max(found) + 1))]
        )

    def _flatten(self, batch: Any) -> Arrays:
        check_words(batch, self._words)
        arrays = padded(arrays_in(batch, self._paths), self._padding)
        for name, shape in self._shapes.items() if self._paths else ():
            if arrays[name].shape[1:] != shape:
                raise UnseenShapeError(
                    f"has rows of {list(arrays[name].shape[1:])} in {name!r}, and batch 0 of "
                    f"{list(shape)}: {UNSEEN}. Give them one shape, or if the step ignores "
                    "padding, the same call with max_length= pads them and goes on"
                )
        return arrays

    def _make_batch(self, epoch: int, step: int) -> Arrays:
        arrays = self._flatten(self._loader.batch(epoch, step))
        self._check_size(rows_in(arrays), self._loader.draw(epoch, step)[1])
        return arrays

    def _check_size(self, rows: int, is_last: bool) -> None:
        is_foreseen = (
            self._evaluates or self._may_fill or rows == self._rows - self._missing
        )
        if rows > self._rows or (rows < self._rows and not (is_last and is_foreseen)):
            raise UnseenShapeError(
                f"has {rows} samples, and batch 0 has {self._rows}: {UNSEEN}. "
                "Give all one size, as drop_last=True does, or compile an --entry "
                "for each"
            )
