# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the fields whose length varies between batches, and how to pad them.

All limits are counts, so that the same call always finds the same lengths.
"""

import contextlib
import dataclasses
import itertools
import math
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np

from ..errors import InputError
from ..text.labels import IGNORE_INDEX
from ..workers import fields
from ..workers.loader_rows import Arrays, Padding, rows_in
from ..workers.loaders import SeededLoader, unshared
from .batches import FieldPath, fields_in, spell

# A probe takes a few samples from each of several batches.
_PROBED_BATCHES, _PROBED_ROWS, _PROBED_BYTES = 16, 4, 32 << 20
_ROWS_OF_EXTREMES = 64
_MOST_SCANNED, _SCANNED_BYTES = 100_000, 2 << 30


@dataclasses.dataclass
class Wishes:
    """A mapping names a field by its key in the batch, or by its place."""

    max_length: int | Mapping[Any, int] | None
    pad_values: Mapping[Any, float] | None
    # A run reads at most so many batches of a stream, if this is known.
    steps: int | None

    def __post_init__(self) -> None:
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


def _bytes_of(arrays: Arrays) -> int:
    return sum(each.nbytes for each in arrays.values())


Shapes = dict[FieldPath, tuple[int, ...]]


def _shapes_of(batch: Any) -> Shapes:
    return {path: x.shape[1:] for path, x in fields_in(batch)}


class _Survey:
    """Has the shapes of the rows that one loader makes."""

    def __init__(self, loader: SeededLoader, most_steps: int | None) -> None:
        self.loader, self._most_steps = loader, most_steps
        # These are of its own batches, and of batches that are made up.
        self.drawn: list[Shapes] = []
        self.made_up: list[Shapes] = []
        # These are single samples, each with the batch that it makes alone.
        self.probes: list[tuple[Any, Arrays]] = []
        self.shortest = loader.batch(0, 0)
        self.rows = 0

    def _add_probe(self, sample: Any) -> int:
        alone = self.loader.loader.collate_fn(unshared([sample] * 2))
        self.made_up.append(_shapes_of(alone))
        self.probes.append((sample, dict(fields_in(alone))))
        return _bytes_of(self.probes[-1][1])

    def _probe_batch(self, step: int, most: int) -> int:
        """Returns the bytes that it has read."""
        loader = self.loader
        # The step that needs a bad sample reports it, after a checkpoint.
        with contextlib.suppress(Exception):
            if not loader.collates:
                self.made_up.append(_shapes_of(batch := loader.batch(0, step)))
                return _bytes_of(dict(fields_in(batch)))
            some = loader.draw(0, step)[0][:most]
            samples = some if loader.is_stream else loader.fetch(some)
            return sum(map(self._add_probe, samples))
        return 0

    def probe(self) -> None:
        """A sample alone shows its length, even if most batches are full."""
        loader, read = self.loader, 0
        reach = (
            _PROBED_BATCHES
            if loader.is_sequential
            else min(loader.length, 4096)
        )
        for step in range(0, reach, math.ceil(reach / _PROBED_BATCHES)):
            if read <= _PROBED_BYTES:
                read += self._probe_batch(step, _PROBED_ROWS)

    def scan(self, most: int) -> None:
        """Reads a pass, and then the samples that only later ones may draw."""
        loader, read = self.loader, 0
        is_indexed = loader.collates and not loader.is_stream
        seen: set[int] = set()
        sizes: list[float] = []
        least = math.inf
        with contextlib.suppress(Exception):
            for step in itertools.islice(itertools.count(), self._most_steps):
                drawn, is_last = loader.draw(0, step)
                arrays = dict(fields_in(batch := loader.batch(0, step)))
                self.drawn.append(_shapes_of(batch))
                self.rows += rows_in(arrays)
                read += _bytes_of(arrays)
                sizes.append(_bytes_of(arrays) / rows_in(arrays))
                if sizes[-1] < least:
                    self.shortest, least = batch, sizes[-1]
                seen.update(map(int, drawn) if is_indexed else ())
                if is_last or self.rows >= most or read > _SCANNED_BYTES:
                    break
            count = len(loader.loader.dataset) if is_indexed else 0
            unseen = (x for x in range(count) if x not in seen)
            for index in itertools.islice(unseen, max(0, most - self.rows)):
                if read > _SCANNED_BYTES:
                    break
                alone = unshared(loader.fetch([index]) * 2)
                batch = loader.loader.collate_fn(alone)
                self.made_up.append(_shapes_of(batch))
                read += _bytes_of(dict(fields_in(batch)))
        # These show how the collate function pads, even if few samples differ.
        for size in {min(sizes), max(sizes)} if sizes else ():
            self._probe_batch(sizes.index(size), _ROWS_OF_EXTREMES)

    def padded_row(
        self, path: FieldPath, probes: list[tuple[Any, Arrays]]
    ) -> tuple[np.ndarray, np.ndarray] | None:
        """Returns a short sample alone, and as it is padded beside a long one."""
        with contextlib.suppress(Exception):
            ordered = sorted(probes, key=lambda probe: probe[1][path].size)
            (short, alone), (long, _) = ordered[0], ordered[-1]
            both = self.loader.loader.collate_fn(unshared([long, short]))
            row = dict(fields_in(both))[path][-1]
            if row.size > alone[path][0].size and _is_padded(
                alone[path][0], row
            ):
                return alone[path][0], row
        return None


class Lengths:
    """The first of `loaders` is that of training."""

    def __init__(self, loaders: list[SeededLoader], wishes: Wishes) -> None:
        self._wishes = wishes
        self._surveys = [
            _Survey(each, wishes.steps if each.is_stream and not i else None)
            for i, each in enumerate(loaders)
        ]
        self._first = _shapes_of(self._surveys[0].shortest)
        self._check_names()
        # Each loader pads with its own values, and all to the same shapes.
        self.paddings: list[dict[FieldPath, Padding]] = [{} for _ in loaders]
        for each in self._surveys:
            each.probe()
        if not wishes.max_length and not any(
            map(self._varying_dims, self._first)
        ):
            return
        is_given = wishes.max_length and not isinstance(
            wishes.max_length, Mapping
        )
        for each in self._surveys:
            each.scan(_MOST_SCANNED // 100 if is_given else _MOST_SCANNED)
        self._choose_padding()

    def shortest(self) -> list[Any]:
        """Returns the shortest batch of each loader."""
        return [each.shortest for each in self._surveys]

    def describe(self) -> Iterator[str]:
        padding, training = self.paddings[0], self._surveys[0]
        if not padding:
            return
        parts = [
            f"{_spell(path)} to {list(shape)} with {fill:g}"
            f"{' in front' * is_left}"
            for path, (shape, fill, is_left) in padding.items()
        ]
        path, (shape, _, _) = next(iter(padding.items()))
        drawn = training.drawn or [self._first]
        mean = np.mean([math.prod(each[path]) for each in drawn])
        yield (
            f"padding   {', '.join(parts)}; in {training.rows} scanned samples, "
            f"this is {max(0, 1 - mean / math.prod(shape)):.0%} of a step, beside "
            "the collate function's own"
        )

    def _check_names(self) -> None:
        known = [_key_of(path) for path in self._first]
        for option in ("max_length", "pad_values"):
            given = getattr(self._wishes, option)
            for key in given if isinstance(given, Mapping) else ():
                if key not in known:
                    raise InputError(
                        f"{option} names {key!r}, and a batch has {known}"
                    )

    def _all_shapes(self) -> list[Shapes]:
        found = (x for each in self._surveys for x in each.drawn + each.made_up)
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
        probes = [x for each in self._surveys for x in each.probes]
        rows = [
            {
                x: each.padded_row(x, each.probes) or each.padded_row(x, probes)
                for x in dims
            }
            for each in self._surveys
        ]
        shapes = {
            path: self._shape_for(path, dims)
            for path in dims
            if self._is_named(path) or any(each[path] for each in rows)
        }
        for survey, padded, padding in zip(
            self._surveys, rows, self.paddings, strict=True
        ):
            for path, row in padded.items():
                if not (row or self._is_named(path)):
                    self._require_shape(
                        survey, path, (self._first | shapes)[path]
                    )
            padding |= self._fills(shapes, padded)

    def _require_shape(
        self, survey: _Survey, path: FieldPath, shape: tuple[int, ...]
    ) -> None:
        """Zeros around an image, say, would be another sample."""
        for each in survey.drawn:
            if each.get(path, shape) != shape:
                name = "dataset" if survey is self._surveys[0] else "eval_data"
                raise InputError(
                    f"{_spell(path)} of {name} has rows of {list(each[path])}, "
                    f"and the step is compiled for {list(shape)}. Its collate "
                    "function does not pad them, so neither does Partita. Give "
                    "all batches one shape; or if the step ignores padding, ask "
                    f"for it by pad_values={{{_key_of(path)!r}: 0}}"
                )

    def _fills(
        self, shapes: Shapes, rows: dict[FieldPath, Any]
    ) -> dict[FieldPath, Padding]:
        # A field that the collate function changes at random shows no side.
        sides = {
            path: x and _is_padded_in_front(*x) for path, x in rows.items()
        }
        first = dict(fields_in(self._surveys[0].shortest))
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
        self, path: FieldPath, dims: dict[FieldPath, list[int]]
    ) -> tuple[int, ...]:
        every = self._all_shapes()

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


def _spell(path: FieldPath) -> str:
    return f"batch{spell(path).removeprefix('sample')}"


def _is_padded(alone: np.ndarray, row: np.ndarray) -> bool:
    """False if the collate function has resized or repeated the sample."""
    # Positions count on beyond the sample, and its other fields tell the padding.
    if row.ndim == 1 and np.array_equal(row, np.arange(len(row))):
        return True
    for is_left in False, True:
        added = np.ones(row.shape, bool)
        box = (slice(-n, None) if is_left else slice(n) for n in alone.shape)
        added[tuple(box)] = False
        if len(np.unique(row[added])) == 1:
            return True
    return False


def _is_padded_in_front(alone: np.ndarray, row: np.ndarray) -> bool | None:
    begins = np.array_equal(row[tuple(slice(n) for n in alone.shape)], alone)
    ends = np.array_equal(
        row[tuple(slice(-n, None) for n in alone.shape)], alone
    )
    return None if begins == ends else ends
