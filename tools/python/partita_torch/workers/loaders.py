# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Makes any batch of a DataLoader from the seed, its epoch and its step."""

from __future__ import annotations

import bisect
import collections
import contextlib
import copy
import functools
import itertools
import os
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from .fields import DatasetError, arrays_of
from .readers import CopyError, Reader, ReaderCopy
from .seeding import Reseeder, keeping_globals, seed_globals
from .torch_internals import as_only_worker

# The samplers of these packages begin each pass anew.
_WITHOUT_PLACE = "builtins", "numpy", "torch"
_MOST_KEPT = 1 << 16


def is_loader(thing: object) -> bool:
    torch = sys.modules.get("torch")
    return bool(torch and isinstance(thing, torch.utils.data.DataLoader))


def worker_set_up(loader: Any) -> Callable[[int], object] | None:
    """Returns the worker_init_fn, unless PyTorch would not call it either."""
    has_workers = is_loader(loader) and loader.num_workers > 0
    return loader.worker_init_fn if has_workers else None


def _check(loader: Any, base: type[Any]) -> None:
    if type(loader).__iter__ is not base.__iter__:
        raise DatasetError(
            f"is a {type(loader).__name__}, which has an __iter__ of its own; "
            "give a plain DataLoader, or yield its batches from an "
            "IterableDataset in DataLoader(..., batch_size=None)"
        )
    if any(getattr(x, "num_replicas", 1) > 1 for x in _samplers_of(loader)):
        raise DatasetError(
            "has a sampler for one of several replicas, but its batch is that "
            "of all ranks; use shuffle=True, or num_replicas=1"
        )


def _samplers_of(loader: Any) -> list[Any]:
    inner = getattr(loader.batch_sampler, "sampler", None)
    return [loader.sampler, loader.batch_sampler, inner]


def _package_of(thing: object) -> str:
    return str(type(thing).__module__).partition(".")[0]


def reader_of(loader: Any) -> Reader | None:
    """Returns the part of a loader that may keep its place between passes.

    That is a stream, or the samplers as `_samplers_of` lists them.
    """
    data = sys.modules["torch"].utils.data
    if isinstance(loader.dataset, data.IterableDataset):
        return Reader(
            loader.dataset,
            loader.collate_fn,
            is_seeded=False,
            expects_worker=loader.num_workers > 0,
        )
    samplers = _samplers_of(loader)
    # The epoch of such a sampler is its place, which a reading must not move.
    has_epoch = any(isinstance(x, data.DistributedSampler) for x in samplers)
    if not has_epoch and all(_package_of(x) in _WITHOUT_PLACE for x in samplers):
        return None
    others = [loader.dataset, loader.collate_fn]
    reader = Reader(samplers, others, is_seeded=True)
    # The sampler that joins those of DDP's processes has no place of its own.
    packages = {_package_of(x) for x in reader.objects if isinstance(x, Iterable)}
    if not has_epoch and packages <= {*_WITHOUT_PLACE, "partita_torch"}:
        return None
    try:
        reader.copy()
    except CopyError:
        # A sampler with an open file or a queue is read as it is.
        return None
    return reader


def first_epoch_of(loader: Any, reader: Reader | None) -> int:
    """A script that calls train() for each epoch has told its sampler of that."""
    kind = sys.modules["torch"].utils.data.DistributedSampler
    # The reader has only those samplers that are read as copies.
    copied = {id(each) for each in reader.objects} if reader else set()
    samplers = (x for x in _samplers_of(loader) if id(x) in copied)
    return next((getattr(x, "epoch", 0) for x in samplers if isinstance(x, kind)), 0)


def tell_epoch(things: Iterable[Any], epoch: int) -> None:
    for each in things:
        if hasattr(each, "set_epoch"):
            each.set_epoch(epoch)


def _marking_last(items: Iterable[Any]) -> Iterator[tuple[Any, bool]]:
    held: list[Any] = []
    for item in items:
        if held:
            yield held.pop(), False
        held.append(item)
    if held:
        yield held.pop(), True


class _Cursor:
    """Gives access by number to the items of an iterator that can begin again."""

    def __init__(
        self,
        begin: Callable[[_Cursor], Iterator[Any]],
        reseed: Callable[[int], None],
        kept: int,
    ) -> None:
        self._begin, self._reseed = begin, reseed
        self._items: Iterator[Any] | None = None
        self._count = 0
        self._recent: collections.deque[Any] = collections.deque(maxlen=kept)
        self._failure: Exception | None = None

    def __getitem__(self, number: int) -> Any:
        if self._items is None or number < self._count - len(self._recent):
            self._items, self._count, self._failure = self._begin(self), 0, None
            self._recent.clear()
        while self._count <= number:
            # A generator raises its exception only once.
            if self._failure:
                raise self._failure
            self._reseed(self._count)
            try:
                self._recent.append(next(self._items))
                self._count += 1
            except Exception as error:
                self._failure = error
        return self._recent[number - self._count]

    def finish(self, length: int) -> None:
        """Draws what is left of a sampler's pass, which has this length."""
        number = max(self._count - 1, 0)
        while not self[number][1] and number + 1 < length:
            number += 1


class SeededLoader:
    """A plain DataLoader, whose every iteration is the next epoch of a run."""

    # If this is False, reading moves a reader in the script's variables on.
    _copies_variables = True
    # This is set in the processes that stand for a DataLoader's workers. Only they
    # call its worker_init_fn, which may change anything in its process.
    is_in_worker = False

    def __init__(self, loader: Any, seed: int = 0) -> None:
        data = sys.modules["torch"].utils.data
        _check(loader, data.DataLoader)
        self.loader, self.seed = loader, seed
        self.is_stream = isinstance(loader.dataset, data.IterableDataset)
        # This is False if the data set gives whole batches.
        self.collates = loader.batch_sampler is not None
        sampler = loader.batch_sampler if self.collates else loader.sampler
        try:
            self.length = len(loader)
        except (TypeError, NotImplementedError):
            self.length = 0
        # Such batches are numbered through all passes over the data.
        self.is_sequential = self.is_stream or not self.length
        self.has_separate_rows = (
            self.collates
            and loader.collate_fn is data.default_collate
            and not self.is_sequential
        )
        # The generators of a stream may decide what was held out of it.
        owned = [] if self.is_stream else [loader.dataset, sampler]
        self._owners = [loader.collate_fn, owned]
        self._reseed = self._reseed_draws = Reseeder(self._owners)
        self._set_up = worker_set_up(loader)
        self._cursor_of = functools.lru_cache(maxsize=2)(self._new_cursor)
        self._epoch = self._next = 0
        # The passes that have been counted end before these batches.
        self._ends = [0]
        # So many of the last batches can be drawn again without a new beginning.
        self.kept = 1 if self.is_stream else 256
        self._reader = reader_of(loader)
        self._first_epoch = first_epoch_of(loader, self._reader)
        # This is the pass that a copy of the sampler has begun last.
        self._latest: tuple[int, _Cursor, ReaderCopy] | None = None
        if self._reader and not self.is_stream:
            # A new beginning would repeat all earlier passes of the sampler.
            self.kept = max(self.kept, min(2 * self.length, _MOST_KEPT))

    def __len__(self) -> int:
        return len(self.loader)

    def __iter__(self) -> Iterator[Any]:
        epoch, is_last = self._epoch, False
        if not self.is_sequential:
            self._epoch, self._next = epoch + 1, 0
        while not is_last:
            step, self._next = self._next, self._next + 1
            is_last = self.draw(epoch, step)[1]
            yield self.batch(epoch, step)

    def _set_up_worker(self) -> None:
        """Calls worker_init_fn before a process reads, as worker 0 of 1.

        Any process may make any sample, so none gets a share of its own. The
        seeds of the run replace those that the function sets.
        """
        if not (self._set_up and self.is_in_worker):
            return
        with keeping_globals(), contextlib.ExitStack() as undo:
            # The function may pin worker 0 to a core, which all would then share.
            undo.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
            seed_globals(self.seed)
            with as_only_worker(self.loader.dataset):
                self._set_up(0)
        self._set_up = None
        # It may have made generators, and assigned variables of a stream.
        self._reseed = Reseeder(self._owners)
        if self.is_stream and self._reader:
            self._reader.look_again()

    def draw(self, epoch: int, step: int) -> tuple[Any, bool]:
        """Returns a batch's indices, or a stream's samples, and if a pass ends."""
        self._set_up_worker()
        return self._cursor_of(epoch)[step]  # type: ignore[no-any-return]

    def begin_twice(self) -> list[Any]:
        """Returns the first draws of two passes over one reader, seeded alike."""
        own = self._reader.copy() if self._reader else None
        return [self._new_cursor(0, own)[0][0] for _ in range(2)]

    def count_pass(self, epoch: int) -> int:
        """A sampler with a budget of tokens may not keep to its length."""
        return next(i for i in itertools.count() if self.draw(epoch, i)[1]) + 1

    def locate(self, number: int, is_uneven: bool = False) -> tuple[int, int]:
        """Returns the epoch and the step of a batch that counts through all."""
        if self.is_sequential:
            return 0, number
        if not is_uneven:
            return divmod(number, self.length)
        while self._ends[-1] <= number:
            count = self.count_pass(len(self._ends) - 1)
            self._ends.append(self._ends[-1] + count)
        epoch = bisect.bisect_right(self._ends, number) - 1
        return epoch, number - self._ends[epoch]

    def may_end_short(self) -> bool:
        """False if the last batch of a pass is known to be as large as the first."""
        loader, sampler = self.loader, self.loader.batch_sampler
        if loader.drop_last or getattr(sampler, "drop_last", False):
            return False
        if self.is_sequential:
            return True
        if not self.collates:
            first, last = (
                [x.shape[:1] for x in arrays_of(self.batch(0, step)).values()]
                for step in (0, self.length - 1)
            )
            return first != last
        if type(sampler) is sys.modules["torch"].utils.data.BatchSampler:
            return bool(len(sampler.sampler) % sampler.batch_size)
        return len(self.draw(0, self.length - 1)[0]) < len(self.draw(0, 0)[0])

    def sample(self, epoch: int, step: int, row: int) -> Any:
        """Makes one sample of a loader that `has_separate_rows`."""
        index = self.draw(epoch, step)[0][row]
        tell_epoch([self.loader.dataset], epoch)
        self._reseed(self.seed, epoch, step << 24 | row)
        return self.loader.dataset[index]

    def samples(self, epoch: int, step: int) -> Any:
        """Returns what the collate function gets."""
        drawn, _ = self.draw(epoch, step)
        if self.has_separate_rows:
            return [self.sample(epoch, step, i) for i in range(len(drawn))]
        self._reseed(self.seed, epoch, step)
        if self.is_stream:
            return unshared(drawn)
        tell_epoch([self.loader.dataset], epoch)
        return self.fetch(drawn)

    def fetch(self, indices: Any) -> Any:
        dataset = self.loader.dataset
        if not self.collates:
            return dataset[indices]
        if getattr(dataset, "__getitems__", None):
            return dataset.__getitems__(indices)
        return [dataset[index] for index in indices]

    def batch(self, epoch: int, step: int) -> Any:
        return self.loader.collate_fn(self.samples(epoch, step))

    def _new_cursor(self, epoch: int, own: ReaderCopy | None = None) -> _Cursor:
        return _Cursor(
            functools.partial(self._begin, epoch, own),
            lambda step: self._reseed_draws(self.seed, epoch, -2 - step),
            self.kept,
        )

    def _begin(
        self, epoch: int, own: ReaderCopy | None, cursor: _Cursor
    ) -> Iterator[tuple[Any, bool]]:
        samplers = _samplers_of(self.loader)
        if not self._reader:
            return self._passes(epoch, None, samplers)
        own = own or self._copy_before(epoch, self._reader)
        if self.is_stream:
            return own.reading(self._passes(epoch, own.source, samplers))
        self._latest = epoch, cursor, own
        return own.reading(self._passes(epoch, None, own.source))

    def _copy_before(self, epoch: int, reader: Reader) -> ReaderCopy:
        """Returns a copy of the reader as the earlier epochs have left it."""
        if self._latest and self._latest[0] < epoch and not self.is_sequential:
            last, cursor, own = self._latest
            cursor.finish(self.length)
        else:
            last, own = -1, reader.copy(self._copies_variables)
        for each in range(last + 1, 0 if self.is_sequential else epoch):
            self._new_cursor(each, own).finish(self.length)
        return own

    def _passes(
        self, first: int, stream: Any, samplers: list[Any]
    ) -> Iterator[tuple[Any, bool]]:
        source = samplers[self.collates] if stream is None else stream
        for epoch in itertools.count(first):
            tell_epoch([stream, *samplers], self._first_epoch + epoch)
            count = 0
            for item in _marking_last(self._one_pass(source)):
                count += 1
                yield item
            if not count:
                raise DatasetError(
                    f"gives no batch in pass {epoch + 1} over its data"
                )
            if not self.is_sequential:
                raise DatasetError(
                    f"does not exist: the sampler has ended after {count} of "
                    f"its {self.length} batches"
                )

    def _one_pass(self, source: Any) -> Iterator[Any]:
        if not self.collates:
            yield from source
        elif not self.is_stream:
            yield from map(list, source)
        else:
            samples, size = iter(source), self.loader.batch_size
            while batch := list(itertools.islice(samples, size)):
                if len(batch) == size or not self.loader.drop_last:
                    yield batch


def unshared(samples: Any) -> Any:
    """A collate function may take keys out of samples that are needed again."""
    if isinstance(samples, list):
        return [copy.copy(x) if hasattr(x, "keys") else x for x in samples]
    return copy.copy(samples) if hasattr(samples, "keys") else samples
