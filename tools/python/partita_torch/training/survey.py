# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Reads the batches of a DataLoader ahead of a run, to learn their shapes.

All limits are counts, so that the same call always finds the same shapes.
"""

import contextlib
import itertools
import math
from typing import Any

import numpy as np
from torch.utils.data import BatchSampler

from ..workers.loader_rows import Arrays, rows_in
from ..workers.loaders import SeededLoader, unshared
from .batches import FieldPath, fields_in

# A probe takes a few samples from each of several batches.
_PROBED_BATCHES, _PROBED_ROWS, _PROBED_BYTES = 16, 4, 32 << 20
_ROWS_OF_EXTREMES = 64
MOST_SCANNED, SCANNED_BYTES = 100_000, 2 << 30

Shapes = dict[FieldPath, tuple[int, ...]]


def bytes_of(arrays: Arrays) -> int:
    return sum(each.nbytes for each in arrays.values())


def shapes_of(batch: Any) -> Shapes:
    return {path: x.shape[1:] for path, x in fields_in(batch)}


class Survey:
    """Has the shapes of the rows that one loader makes."""

    def __init__(self, loader: SeededLoader, most_steps: int | None) -> None:
        self.loader, self._most_steps = loader, most_steps
        # These are of its own batches, and of batches that are made up.
        self.drawn: list[Shapes] = []
        self.made_up: list[Shapes] = []
        # These are single samples, each with the batch that it makes alone.
        self.probes: list[tuple[Any, Arrays]] = []
        self.shortest = loader.batch(0, 0)
        # These are the rows of each batch in `drawn`, and of all together.
        self.counts: list[int] = []
        self.rows = 0
        self._usual_rows = rows_in(dict(fields_in(self.shortest)))
        # This is True if the size differs in other batches than an epoch's last.
        self.rows_vary = False

    def _note_rows(self, rows: int, is_last: bool) -> None:
        usual = self._usual_rows
        self.rows_vary |= rows > usual or (rows < usual and not is_last)

    def _probe_sampler(self) -> None:
        """A sampler tells the sizes of its batches without reading a sample."""
        loader = self.loader
        if loader.is_stream or not loader.collates:
            return
        if type(loader.loader.batch_sampler) is BatchSampler:
            return
        usual = len(loader.draw(0, 0)[0])
        for step in range(MOST_SCANNED):
            drawn, is_last = loader.draw(0, step)
            self.rows_vary |= len(drawn) > usual or (
                len(drawn) < usual and not is_last
            )
            if is_last or self.rows_vary:
                return

    def _add_probe(self, sample: Any) -> int:
        alone = self.loader.loader.collate_fn(unshared([sample] * 2))
        self.made_up.append(shapes_of(alone))
        self.probes.append((sample, dict(fields_in(alone))))
        return bytes_of(self.probes[-1][1])

    def _probe_batch(self, step: int, most: int) -> int:
        """Returns the bytes that it has read."""
        loader = self.loader
        # The step that needs a bad sample reports it, after a checkpoint.
        with contextlib.suppress(Exception):
            if not loader.collates:
                self.made_up.append(shapes_of(batch := loader.batch(0, step)))
                arrays = dict(fields_in(batch))
                self._note_rows(rows_in(arrays), loader.draw(0, step)[1])
                return bytes_of(arrays)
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
        with contextlib.suppress(Exception):
            self._probe_sampler()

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
                self.drawn.append(shapes_of(batch))
                self.counts.append(rows_in(arrays))
                self.rows += self.counts[-1]
                self._note_rows(self.counts[-1], is_last)
                read += bytes_of(arrays)
                sizes.append(bytes_of(arrays) / rows_in(arrays))
                if sizes[-1] < least:
                    self.shortest, least = batch, sizes[-1]
                seen.update(map(int, drawn) if is_indexed else ())
                if is_last or self.rows >= most or read > SCANNED_BYTES:
                    break
            count = len(loader.loader.dataset) if is_indexed else 0
            unseen = (x for x in range(count) if x not in seen)
            for index in itertools.islice(unseen, max(0, most - self.rows)):
                if read > SCANNED_BYTES:
                    break
                alone = unshared(loader.fetch([index]) * 2)
                batch = loader.loader.collate_fn(alone)
                self.made_up.append(shapes_of(batch))
                read += bytes_of(dict(fields_in(batch)))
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


def _is_padded(alone: np.ndarray, row: np.ndarray) -> bool:
    """False if the collate function has resized or repeated the sample."""
    # Positions count on beyond the sample, and its other fields tell the padding.
    if row.ndim == 1 and np.array_equal(row, np.arange(len(row))):
        return True
    # Tokens that are shifted to the right after padding reach one place further.
    if row.ndim == 1 and row.dtype.kind == "i":
        if len(np.unique(row[len(alone) + 1 :])) == 1:
            return True
    for is_left in False, True:
        added = np.ones(row.shape, bool)
        box = (slice(-n, None) if is_left else slice(n) for n in alone.shape)
        added[tuple(box)] = False
        if len(np.unique(row[added])) == 1:
            return True
    return False
