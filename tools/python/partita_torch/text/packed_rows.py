# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Packs whole samples into rows, keeping only their lengths in memory."""

import array
import collections
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

import numpy as np
import numpy.typing as npt

from ..errors import NotPackable
from .labels import IGNORE_INDEX
from .preferences import PAIRS, sides_of
from .rows import Row
from .samples import Sample

# Each position of padding is a sample of one token, which attends to itself.
PADDING = {"position_ids": 0, "sample_lengths": 1}

_TASKS = ("causal-lm", "masked-lm", "token-classification")
# A program has a slot for each pair of a row; see PreferenceLoss.cpp.
_MOST_PAIRS, _SHORTEST_PAIR = 64, 4
_Integers = npt.NDArray[np.int64]


def require_packable(task: str | None) -> None:
    """Refuses a task that does not have one label for each input token."""
    if task and task not in _TASKS:
        raise NotPackable(
            f"--pack-samples is for the tasks {', '.join(_TASKS)}, which have "
            f"a label for each input token, and the task is {task}; drop the "
            "flag, or pass another --task"
        )


def best_fit(lengths: _Integers, capacity: int) -> _Integers:
    """Gives each sample, the longest first, the fullest row that has room."""
    row_of = np.empty_like(lengths)
    rows_by_room: dict[int, array.array[int]] = collections.defaultdict(
        lambda: array.array("q")
    )
    rooms = 0  # Bit n is set while a row has room for exactly n tokens.
    rows = 0
    for sample in np.argsort(-lengths, kind="stable"):
        length = int(lengths[sample])
        if fitting := rooms >> length:
            room = length + (fitting & -fitting).bit_length() - 1
            row = rows_by_room[room].pop()
            if not rows_by_room[room]:
                rooms ^= 1 << room
        else:
            room, row, rows = capacity, rows, rows + 1
        row_of[sample] = row
        rows_by_room[room - length].append(row)
        rooms |= 1 << (room - length)
    return row_of


def packed_rows(
    samples: Iterable[Sample], length: int, folder: Path, *, is_causal: bool
) -> Iterator[Row]:
    """Yields the rows in the order of their first samples.

    The samples, of at most `length` tokens each, wait in a file in `folder`.
    """
    with tempfile.TemporaryFile(dir=folder) as spool:
        names: list[str] = []
        offsets = array.array("q", [0])
        for sample in samples:
            names = list(sample.sequences)
            if count := len(sample.sequences["input_ids"]):
                values = np.array([*sample.sequences.values()], np.int64)
                spool.write(values.tobytes())
                offsets.append(offsets[-1] + count)
        lengths = np.diff(offsets)
        token_bytes = 8 * len(names)
        least = max(_SHORTEST_PAIR, -(-length // _MOST_PAIRS))
        rooms = np.maximum(lengths, least) if PAIRS in names else lengths
        for members in _members(best_fit(np.minimum(rooms, length), length)):
            row: dict[str, list[int]] = {n: [] for n in (*names, *PADDING)}
            for slot, member in enumerate(members):
                spool.seek(offsets[member] * token_bytes)
                stored = np.frombuffer(
                    spool.read(lengths[member] * token_bytes), np.int64
                ).reshape(len(names), -1)
                sample = Sample(dict(zip(names, stored.tolist(), strict=True)))
                for side in sides_of(sample):
                    _append(row, side, slot, is_causal)
            yield row


def _append(
    row: dict[str, list[int]], sample: Sample, slot: int, is_causal: bool
) -> None:
    count = len(sample.sequences["input_ids"])
    for name, values in sample.sequences.items():
        row[name] += [x + 2 * slot for x in values] if name == PAIRS else values
    # The last token of one sample must not predict the next one.
    if is_causal and "labels" in row:
        row["labels"][-count] = IGNORE_INDEX
    row["position_ids"] += range(count)
    row["sample_lengths"] += [count] * count


def _members(row_of: _Integers) -> Iterator[_Integers]:
    """Yields the samples of each row."""
    by_row = np.argsort(row_of, kind="stable")
    sizes = np.bincount(row_of)
    starts = np.cumsum(sizes) - sizes
    for row in np.argsort(by_row[starts]):
        yield by_row[starts[row] : starts[row] + sizes[row]]
