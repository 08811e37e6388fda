# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the fields whose length varies between batches, and how to pad them."""

import dataclasses
import itertools
import math
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np

from ..errors import InputError
from ..lines import Routine
from ..text.labels import IGNORE_INDEX
from ..workers import fields
from ..workers.loader_rows import Padding
from ..workers.loaders import SeededLoader
from .batches import FieldPath, fields_in, spell
from .survey import MOST_SCANNED, Shapes, Survey, shapes_of

# This is EntryFlags::kMostEntries.
MOST_SHAPES = 32
# An evaluation with rows of so many times the size gets a shape of its own.
_MUCH_LONGER = 1.5
# So many batches are searched for a row that its collate function has not padded.
_SEARCHED_BATCHES = 64


@dataclasses.dataclass
class Wishes:
    """A mapping names a field by its key in the batch, or by its place."""

    max_length: int | Mapping[Any, int] | None
    pad_values: Mapping[Any, float] | None
    # A run reads at most so many batches of a stream, if this is known.
    steps: int | None
    max_shapes: int | None = None
    # If this is set, it says why no field is padded.
    against_padding: str = ""
    has_replicas: bool = False

    @property
    def most_shapes(self) -> int:
        """By default, replicas have one shape, and one more for a short batch."""
        return self.max_shapes or (1 if self.has_replicas else MOST_SHAPES)

    def __post_init__(self) -> None:
        if self.max_shapes not in (None, *range(1, MOST_SHAPES + 1)):
            raise InputError(
                f"max_shapes is {self.max_shapes!r}, expected 1 to {MOST_SHAPES}"
            )
        given: Any = 1 if self.max_length is None else self.max_length
        for each in given.values() if isinstance(given, Mapping) else [given]:
            if not isinstance(each, int | np.integer) or each < 1:
                raise InputError(
                    f"max_length is {each!r}, expected a positive integer"
                )
        if not isinstance(self.pad_values, Mapping | None):
            raise InputError(
                "pad_values must name fields, as in {'labels': -100}"
            )


def _key_of(path: FieldPath) -> Any:
    return path[-1] if path else 0


class Lengths:
    """The first of `loaders` is that of training."""

    def __init__(self, loaders: list[SeededLoader], wishes: Wishes) -> None:
        self._wishes = wishes
        self.surveys = [
            Survey(each, wishes.steps if each.is_stream and not i else None)
            for i, each in enumerate(loaders)
        ]
        self._first = shapes_of(self.surveys[0].shortest)
        self._check_names()
        # Each loader pads with its own values, up to these shapes.
        self.paddings: list[dict[FieldPath, Padding]] = [{} for _ in loaders]
        for each in self.surveys:
            each.probe()
        if not (
            wishes.max_length
            or any(map(self._varying_dims, self._first))
            or any(each.rows_vary for each in self.surveys)
        ):
            return
        is_given = wishes.max_length and not isinstance(
            wishes.max_length, Mapping
        )
        for each in self.surveys:
            each.scan(MOST_SCANNED // 100 if is_given else MOST_SCANNED)
        if not wishes.against_padding:
            self._choose_padding()

    def longest_rows(self, place: int) -> list[tuple[Any, int]]:
        """Returns batches of one loader, each with the number of a row.

        A short row has the collate function's padding beside it already. The
        longest row of a batch gets its first from the run, and so may change
        where no other does. Each padded field has such a row here.
        """
        survey, padding = self.surveys[place], self.paddings[place]
        steps = range(min(len(survey.drawn), _SEARCHED_BATCHES))
        later = (survey.loader.batch(0, step) for step in steps)
        best: dict[FieldPath, tuple[int, Any, int]] = {}
        for batch in itertools.chain([survey.shortest], later):
            arrays = dict(fields_in(batch))
            for path, (shape, fill, is_left) in padding.items():
                gaps = _gaps(arrays[path], shape, fill, is_left)
                if gaps.size and gaps.min() < best.get(path, [math.inf])[0]:
                    best[path] = int(gaps.min()), batch, int(gaps.argmin())
            if len(best) == len(padding) and not any(x[0] for x in best.values()):
                break
        rows = {(id(batch), row): (batch, row) for _, batch, row in best.values()}
        return list(rows.values())

    def describe(self) -> Iterator[str]:
        parts = [
            f"{spell_field(path)} up to {list(shape)} with {fill:g}"
            f"{' in front' * is_left}"
            for path, (shape, fill, is_left) in self.paddings[0].items()
        ]
        if parts:
            yield Routine(f"padding   {', '.join(parts)}")

    def _check_names(self) -> None:
        known = [_key_of(path) for path in self._first]
        for option in ("max_length", "pad_values"):
            given = getattr(self._wishes, option)
            for key in given if isinstance(given, Mapping) else ():
                if key not in known:
                    raise InputError(
                        f"{option} names {key!r}, and a batch has {known}"
                    )

    def _all_shapes(self, loaders: int | None = None) -> list[Shapes]:
        surveys = self.surveys[:loaders]
        found = (x for each in surveys for x in each.drawn + each.made_up)
        return [self._first, *(self._first | each for each in found)]

    def _varying_dims(self, path: FieldPath) -> list[int]:
        sizes = zip(*(each[path] for each in self._all_shapes()), strict=False)
        return [dim for dim, each in enumerate(sizes) if len(set(each)) > 1]

    def _is_named(self, path: FieldPath) -> bool:
        lengths, values = self._wishes.max_length, self._wishes.pad_values
        if lengths and not isinstance(lengths, Mapping):
            return True
        return _key_of(path) in {**(lengths or {}), **(values or {})}

    def _choose_padding(self) -> None:
        dims = {
            x: found for x in self._first if (found := self._varying_dims(x))
        }
        given = self._wishes.max_length
        if not dims and isinstance(given, Mapping):
            named = (x for x in self._first if _key_of(x) in given)
            dims = {x: [0] for x in named if self._first[x]}
        elif not dims:
            lengths = {path: x[0] for path, x in self._first.items() if x}
            dims = {
                x: [0]
                for x, n in lengths.items()
                if n == next(iter(lengths.values()))
            }
        probes = [x for each in self.surveys for x in each.probes]
        rows = [
            {
                x: each.padded_row(x, each.probes) or each.padded_row(x, probes)
                for x in dims
            }
            for each in self.surveys
        ]
        shapes = {
            path: self._shape_for(path, dims)
            for path in dims
            if self._is_named(path) or any(each[path] for each in rows)
        }
        for padded, padding in zip(rows, self.paddings, strict=True):
            padding |= self._fills(shapes, padded)
        own = {path: self._shape_for(path, dims, loaders=1) for path in shapes}
        if self._wishes.most_shapes != 1 and (
            size_of(shapes) > _MUCH_LONGER * size_of(own)
        ):
            self.paddings[0] = self._fills(own, rows[0])

    def _fills(
        self, shapes: Shapes, rows: dict[FieldPath, Any]
    ) -> dict[FieldPath, Padding]:
        # A field that the collate function changes at random shows no side.
        sides = {
            path: x and _is_padded_in_front(*x) for path, x in rows.items()
        }
        first = dict(fields_in(self.surveys[0].shortest))
        found = {}
        for path, shape in shapes.items():
            side, key = sides[path], _key_of(path)
            is_left = any(sides.values()) if side is None else bool(side)
            is_label = fields.names_target(key) and "mask" not in str(path)
            fill = IGNORE_INDEX * (is_label and first[path].dtype.kind == "i")
            if row := rows[path]:
                fill = row[1].flat[0 if is_left else -1].item()
            given = self._wishes.pad_values or {}
            found[path] = shape, given.get(key, fill), is_left
        return found

    def _shape_for(
        self,
        path: FieldPath,
        dims: dict[FieldPath, list[int]],
        loaders: int | None = None,
    ) -> tuple[int, ...]:
        every = self._all_shapes(loaders)

        def sizes(field: FieldPath, dim: int) -> np.ndarray:
            return np.array([each[field][dim] for each in every])

        shape, given = list(self._first[path]), self._wishes.max_length
        for dim in dims[path]:
            own = sizes(path, dim)
            if isinstance(given, Mapping) or not given:
                size = (given or {}).get(_key_of(path), own.max())
            else:
                # Shifted tokens stay shorter than the longest field by as much.
                gaps = (
                    set(sizes(x, each[0]) - own) for x, each in dims.items()
                )
                size = given - max([0, *(min(x) for x in gaps if len(x) == 1)])
            if size < shape[dim]:
                raise InputError(
                    f"max_length is {given}, but the first batch has the length "
                    f"{shape[dim]} in {spell(path)}; give {own.max()} or more"
                )
            shape[dim] = int(size)
        return tuple(shape)


def size_of(shapes: Shapes) -> int:
    return sum(map(math.prod, shapes.values()))


def spell_field(path: FieldPath) -> str:
    return f"batch{spell(path).removeprefix('sample')}"


def _gaps(
    rows: np.ndarray, shape: tuple[int, ...], fill: float, is_left: bool
) -> np.ndarray:
    """Counts for each row the padding between its data and what a run adds.

    The result is empty if the rows have this shape already.
    """
    counts = []
    for dim, (size, most) in enumerate(zip(rows.shape[1:], shape, strict=False), 1):
        if 0 < size < most:
            is_fill = np.moveaxis(rows == fill, dim, 1)
            is_fill = is_fill.reshape(len(rows), size, -1).all(2)
            from_edge = is_fill if is_left else is_fill[:, ::-1]
            counts.append(from_edge.cumprod(1).sum(1))
    return np.min(counts, axis=0) if counts else np.zeros(0)


def _is_padded_in_front(alone: np.ndarray, row: np.ndarray) -> bool | None:
    begins = np.array_equal(row[tuple(slice(n) for n in alone.shape)], alone)
    ends = np.array_equal(
        row[tuple(slice(-n, None) for n in alone.shape)], alone
    )
    return None if begins == ends else ends
