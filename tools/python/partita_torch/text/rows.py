# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Lays samples out in rows of a fixed length, and writes these as arrays."""

import contextlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

import numpy as np

from .samples import Sample

# What each array holds for one row, before padding.
Row = Mapping[str, Sequence[int] | int | np.ndarray]

_TYPE = np.dtype("<i8")
_REWRITTEN_BYTES = 1 << 20


def separate_rows(samples: Iterable[Sample]) -> Iterator[Row]:
    """Gives each sample a row of its own."""
    for sample in samples:
        label = {} if sample.label is None else {"labels": sample.label}
        yield {**_with_mask(sample.sequences), **label}


def joined_rows(samples: Iterable[Sample], length: int) -> Iterator[Row]:
    """Joins all samples and cuts them into rows, regardless of their ends."""
    rest: dict[str, list[int]] = {}
    for sample in samples:
        for name, values in sample.sequences.items():
            rest.setdefault(name, []).extend(values)
        full = len(rest["input_ids"]) // length * length
        for at in range(0, full, length):
            yield _with_mask({n: v[at : at + length] for n, v in rest.items()})
        for each in rest.values():
            del each[:full]
    if rest.get("input_ids"):
        yield _with_mask(rest)


def _with_mask(sequences: dict[str, list[int]]) -> Row:
    return sequences | {"attention_mask": [1] * len(sequences["input_ids"])}


class ArrayFile:
    """A .npy file that grows by rows, so that none is kept in memory."""

    def __init__(
        self,
        path: Path,
        length: int | None,
        padding: int,
        like: np.ndarray | None = None,
    ) -> None:
        """A `length` of None makes each row a single number.

        Rows that are arrays have the shape and type of `like`, and no padding.
        """
        self.rows = 0
        self.length = length or 1
        self._like = np.empty(length or (), _TYPE) if like is None else like
        self._padding = padding
        self._file = path.open("w+b")
        self._write_header()
        self._start = self._file.tell()

    def append(self, values: Sequence[int] | int | np.ndarray) -> None:
        if isinstance(values, np.ndarray):
            row = values
        else:
            values = [values] if isinstance(values, int) else values
            row = np.full(self.length, self._padding, _TYPE)
            row[: len(values)] = values
        self._file.write(row.tobytes())
        self.rows += 1

    def renumber(self, numbers: Sequence[int]) -> None:
        """Replaces each value i that is not negative by `numbers[i]`."""
        table = np.array(numbers, _TYPE)
        self._file.seek(self._start)
        while piece := self._file.read(_REWRITTEN_BYTES):
            values = np.frombuffer(piece, _TYPE).copy()
            values[values >= 0] = table[values[values >= 0]]
            self._file.seek(-len(piece), 1)
            self._file.write(values.tobytes())

    def close(self) -> None:
        with contextlib.closing(self._file):
            self._file.seek(0)
            self._write_header()

    def _write_header(self) -> None:
        # NumPy leaves room in the header for the first dimension to grow.
        shape = (self.rows, *self._like.shape)
        header = {
            "descr": self._like.dtype.str,
            "fortran_order": False,
            "shape": shape,
        }
        np.lib.format.write_array_header_1_0(self._file, header)
