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


class Lengths:
    """The first of `loaders` is that of training."""

    def __init__(self, loaders: list[SeededLoader], wishes: Wishes) -> None:
        self._training, self._wishes = loaders[0], wishes
        self.shortest = dict(fields_in(self._training.batch(0, 0)))
        self._first = {path: x.shape[1:] for path, x in self.shortest.items()}
        self._check_names()
        # These are the shapes of the rows in each batch that was looked at.
        self._shapes: list[dict[FieldPath, tuple[int, ...]]] = []
        self._of_training = [self._first]
        # These are single samples, each with the batch that it makes alone.
        self._probes: list[tuple[Any, Arrays]] = []
        self.padding: dict[FieldPath, Padding] = {}
        self._scanned = 0
        for loader in loaders:
            self._probe(loader)
        if not wishes.max_length and not any(
            map(self._varying_dims, self._first)
        ):
            return
        is_given = wishes.max_length and not isinstance(
            wishes.max_length, Mapping
        )
        for loader in loaders:
            self._scan(
                loader, _MOST_SCANNED // 100 if is_given else _MOST_SCANNED
            )
        self._choose_padding()

    def describe(self) -> Iterator[str]:
        if not self.padding:
            return
        parts = [
            f"batch{spell(path).removeprefix('sample')} to {list(shape)} with "
            f"{fill:g}{' in front' * is_left}"
            for path, (shape, fill, is_left) in self.padding.items()
        ]
        path, (shape, _, _) = next(iter(self.padding.items()))
        mean = np.mean([math.prod(each[path]) for each in self._of_training])
        yield (
            f"padding   {', '.join(parts)}; in {self._scanned} scanned samples, this "
            f"is {max(0, 1 - mean / math.prod(shape)):.0%} of a step, beside the "
            "collate function's own"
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

    def _note(self, batch: Any) -> Arrays:
        arrays = dict(fields_in(batch))
        shapes = {path: x.shape[1:] for path, x in arrays.items()}
        self._shapes.append(self._first | shapes)
        return arrays

    def _varying_dims(self, path: FieldPath) -> list[int]:
        sizes = zip(*(each[path] for each in self._shapes), strict=False)
        return [dim for dim, each in enumerate(sizes) if len(set(each)) > 1]

    def _probe(self, loader: SeededLoader) -> None:
        """A sample alone shows its length, even if most batches are full."""
        reach = (
            _PROBED_BATCHES
            if loader.is_sequential
            else min(loader.length, 4096)
        )
        read = 0
        for step in range(0, reach, math.ceil(reach / _PROBED_BATCHES)):
            if read > _PROBED_BYTES:
                return
            # The step that needs a bad sample reports it, after a checkpoint.
            with contextlib.suppress(Exception):
                if not loader.collates:
                    read += _bytes_of(self._note(loader.batch(0, step)))
                    continue
                some = loader.draw(0, step)[0][:_PROBED_ROWS]
                for each in some if loader.is_stream else loader.fetch(some):
                    alone = self._note(
                        loader.loader.collate_fn(unshared([each] * 2))
                    )
                    read += _bytes_of(alone)
                    if loader is self._training:
                        self._probes.append((each, alone))

    def _batches(self, loader: SeededLoader) -> Iterator[Any]:
        """Yields a pass, and then the samples that only later ones may draw."""
        seen: set[Any] = set()
        is_indexed = loader.collates and not loader.is_stream
        ends_early = loader.is_stream and loader is self._training
        for step in itertools.islice(
            itertools.count(), self._wishes.steps if ends_early else None
        ):
            drawn, is_last = loader.draw(0, step)
            yield loader.batch(0, step)
            if is_indexed:
                seen.update(map(int, drawn))
            if is_last:
                break
        for index in range(len(loader.loader.dataset)) if is_indexed else ():
            if index not in seen:
                yield loader.loader.collate_fn(
                    unshared(loader.fetch([index]) * 2)
                )

    def _scan(self, loader: SeededLoader, most: int) -> None:
        rows = read = 0
        with contextlib.suppress(Exception):
            for step, batch in enumerate(self._batches(loader)):
                arrays = self._note(batch)
                rows, read = rows + rows_in(arrays), read + _bytes_of(arrays)
                if loader is self._training and step < (
                    loader.length or math.inf
                ):
                    self._scanned = rows
                    self._of_training[step:] = self._shapes[-1:]
                    self.shortest = min(
                        self.shortest,
                        arrays,
                        key=lambda x: _bytes_of(x) / rows_in(x),
                    )
                if rows >= most or read > _SCANNED_BYTES:
                    return

    def _choose_padding(self) -> None:
        dims = {
            x: found for x in self._first if (found := self._varying_dims(x))
        }
        if not dims:
            lengths = {path: x[0] for path, x in self._first.items() if x}
            dims = {
                x: [0]
                for x, n in lengths.items()
                if n == next(iter(lengths.values()))
            }
        rows = {path: self._padded_row(path) for path in dims}
        # A field that the collate function changes at random shows no side.
        sides = {
            path: x and _is_padded_in_front(*x) for path, x in rows.items()
        }
        for path, row in rows.items():
            is_left = (
                any(sides.values())
                if sides[path] is None
                else bool(sides[path])
            )
            is_label = fields.names_target(_key_of(path)) and "mask" not in str(
                path
            )
            fill = IGNORE_INDEX * (
                is_label and self.shortest[path].dtype.kind == "i"
            )
            if row:
                fill = row[1].flat[0 if is_left else -1].item()
            given = self._wishes.pad_values or {}
            self.padding[path] = (
                self._shape_for(path, dims),
                given.get(_key_of(path), fill),
                is_left,
            )

    def _padded_row(
        self, path: FieldPath
    ) -> tuple[np.ndarray, np.ndarray] | None:
        """Returns a short sample alone, and as it is collated with a long one."""
        ordered = sorted(self._probes, key=lambda probe: probe[1][path].size)
        with contextlib.suppress(Exception):
            (short, alone), (long, _) = ordered[0], ordered[-1]
            both = self._training.loader.collate_fn(unshared([long, short]))
            row = dict(fields_in(both))[path][-1]
            if row.size > alone[path][0].size:
                return alone[path][0], row
        return None

    def _shape_for(
        self, path: FieldPath, dims: dict[FieldPath, list[int]]
    ) -> tuple[int, ...]:
        def sizes(field: FieldPath, dim: int) -> np.ndarray:
            return np.array([each[field][dim] for each in self._shapes])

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


def _is_padded_in_front(alone: np.ndarray, row: np.ndarray) -> bool | None:
    begins = np.array_equal(row[tuple(slice(n) for n in alone.shape)], alone)
    ends = np.array_equal(
        row[tuple(slice(-n, None) for n in alone.shape)], alone
    )
    return None if begins == ends else ends
