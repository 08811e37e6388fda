# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds data whose reading position `train` cannot keep.

A script's own loop reads its data in order, in one object. `train` reads copies
of that object in worker processes. Two cases then go wrong:

- A map-style data set ignores the index, as in `return next(self.lines)`.
  Workers make samples in any order, so `check_indexing` refuses it.
- A *reader*, an IterableDataset or a sampler, goes on where its last pass
  ended. Only its copies advance, so a second call of `train` reads the same
  samples again, which `check_place` refuses.

Messages call the reading position the data's *place*.
"""

import contextlib
import weakref
from typing import Any

from torch.utils.data import IterableDataset

from ..exporting.snapshot import Snapshot, paths_in
from ..workers.loaders import SeededLoader, is_loader
from ..workers.readers import Reader
from ..workers.seeding import Reseeder, keeping_globals
from .batches import fields_in
from .script import Script

# For each module, the data of its last `train` call in this process: their
# length, and the bytes of their first sample or batch.
_TRAINED_ON: weakref.WeakKeyDictionary[Any, list[Any]] = (
    weakref.WeakKeyDictionary()
)


def _bytes_of(sample: Any) -> list[bytes]:
    return [each.tobytes() for _, each in fields_in(sample)]


def _position_holders(dataset: Any, name: str) -> str | None:
    """Names the attributes in which a data set keeps its reading position.

    Returns up to three paths such as "dataset.cursor", or "an iterator" if no
    attribute is seen to change. Returns None unless the data set ignores its
    index and advances with each read. Samples that differ for another reason,
    such as an unseeded generator, are equally good in any order.
    """
    reseed = Reseeder(dataset)

    def read(source: Any, index: int) -> list[bytes]:
        reseed(0, 0, 0)
        return _bytes_of(source[index])

    before = Snapshot({name: dataset})
    # If two reads of one index agree under the same seed, nothing advances.
    if read(dataset, 0) == read(dataset, 0):
        return None
    # If fresh copies give the same sample for the first and the last index, the
    # index is ignored.
    reader, samples = Reader(dataset, None, is_seeded=True), []
    for index in 0, len(dataset) - 1:
        own = reader.copy()
        with own.bound():
            samples.append(read(own.source, index))
    if samples[0] != samples[1]:
        return None
    return ", ".join(paths_in(before.edits())[:3]) or "an iterator"


def check_indexing(script: Script) -> None:
    """Refuses a map-style data set that ignores its index and reads in order."""
    for name, data in (
        ("dataset", script.dataset),
        ("eval_data", script.eval_data),
    ):
        dataset, place = data.dataset if is_loader(data) else data, None
        if dataset is None or isinstance(dataset, IterableDataset):
            continue
        # Ignore a failing sample here. The run will report it with its index.
        with contextlib.suppress(Exception), keeping_globals():
            place = _position_holders(dataset, name)
        if not place:
            continue
        script.refuse(
            f"{type(dataset).__name__}.__getitem__ ignores its index and keeps "
            f"its place in {place}, but workers make samples in any order. Find "
            "the sample by its index, or yield the samples from an "
            "IterableDataset, which may keep its place"
        )


def remember_data(script: Script) -> None:
    """Notes which data the module was trained on, for `check_place`."""
    _TRAINED_ON[script.module] = script.data.facts()


def check_place(script: Script) -> None:
    """Refuses a call that would reread the samples of the module's last call.

    That happens if a DataLoader's reader continues from pass to pass, and still
    begins with the same batch as in that call.
    """
    data = script.data.datasets["data"]
    if not is_loader(data) or (
        _TRAINED_ON.get(script.module) != script.data.facts()
    ):
        return
    with keeping_globals():
        first, second = map(_bytes_of, SeededLoader(data).begin_twice())
    if first != second:
        script.refuse(
            "the data keep their place between passes, but the last call of "
            "train() has read a copy, so this call begins at the same place. "
            "Train in one call, or move the reader on between the calls"
        )
