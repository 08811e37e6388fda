# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The workers, and the slots of shared memory that they fill."""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import functools
import itertools
import mmap
import os
import selectors
from collections.abc import Callable, Sequence
from multiprocessing.connection import Connection
from typing import Any

from .fields import UnseenShapeError
from .loading import Samples, explain
from .processes import Child

# One message names up to so many samples, so that small ones cost little.
_MOST_PER_TASK = 128
# A worker has its next task at hand when it ends one.
_TASKS_PER_WORKER = 2
_BETWEEN_SAMPLES = 255


@dataclasses.dataclass(eq=False)
class Order:
    """A sample that is wanted in shared memory."""

    dataset: int
    number: int
    slot: int = -1
    is_done: bool = False
    is_dropped: bool = False
    error: str = ""
    # The program reports this as the cause, and train() then compiles the shape.
    is_unseen_shape: bool = False


class _Worker:
    def __init__(self, main: Callable[[mmap.mmap, Connection], None]) -> None:
        # This byte tells which sample of its task a worker died on.
        self.progress = mmap.mmap(-1, 1)
        self.progress[0] = _BETWEEN_SAMPLES
        self.child = Child(functools.partial(main, self.progress))
        self.tasks: collections.deque[list[Order]] = collections.deque()
        self.is_dead = False


class Pool:
    """Makes the samples that are ordered, the oldest first."""

    def __init__(
        self,
        datasets: Sequence[Samples],
        memory: int,
        slot_bytes: int,
        selector: selectors.BaseSelector,
        close_inherited: Callable[[], None],
    ) -> None:
        self.datasets = datasets
        self.memory = memory
        self.slot_bytes = slot_bytes
        self.selector = selector
        self.close_inherited = close_inherited
        self.workers: list[_Worker] = []
        self.waiting: collections.deque[list[Order]] = collections.deque()
        self.slots = 0
        self.free: list[int] = []

    def add_worker(self) -> None:
        worker = _Worker(self._work)
        self.workers.append(worker)
        hear = functools.partial(self._hear, worker)
        self.selector.register(worker.child.pipe, selectors.EVENT_READ, hear)

    def end(self) -> None:
        for worker in self.workers:
            worker.child.end()

    def order(self, orders: list[Order]) -> None:
        for chosen, run in itertools.groupby(orders, self._chosen_worker):
            own, sharers = list(run), 1 if chosen else len(self.workers)
            size = min(len(own) // sharers or 1, _MOST_PER_TASK)
            self.waiting += (
                own[i : i + size] for i in range(0, len(own), size)
            )

    def _chosen_worker(self, order: Order) -> _Worker | None:
        index = self.datasets[order.dataset].worker_of(order.number)
        return (
            None if index is None else self.workers[index % len(self.workers)]
        )

    def drop(self, order: Order) -> None:
        """Frees the slot of a sample, as soon as no worker writes to it."""
        order.is_dropped = True
        if order.is_done and order.slot >= 0:
            self.free.append(order.slot)

    def dispatch(self) -> None:
        postponed = []
        while self.waiting:
            worker = min(self.workers, key=lambda each: len(each.tasks))
            if len(worker.tasks) == _TASKS_PER_WORKER:
                break
            task = [x for x in self.waiting.popleft() if not x.is_dropped]
            if not task:
                continue
            worker = self._chosen_worker(task[0]) or worker
            if len(worker.tasks) == _TASKS_PER_WORKER:
                postponed.append(task)
                continue
            self._give_slots(task)
            worker.tasks.append(task)
            if worker.is_dead:
                self._replace(worker)
                continue
            # The end of its pipe tells when a worker has just died.
            with contextlib.suppress(ConnectionError):
                worker.child.pipe.send(
                    [(x.dataset, x.number, x.slot) for x in task]
                )
        self.waiting.extendleft(reversed(postponed))

    def _give_slots(self, task: list[Order]) -> None:
        if (missing := len(task) - len(self.free)) > 0:
            self.free += range(self.slots, self.slots + missing)
            self.slots += missing
            os.ftruncate(self.memory, self.slots * self.slot_bytes)
        for order in task:
            order.slot = self.free.pop()

    def _finish(self, order: Order, error: str) -> None:
        order.is_done, order.error = True, error
        if order.is_dropped:
            self.drop(order)

    def _hear(self, worker: _Worker) -> None:
        try:
            errors = worker.child.pipe.recv()
        except (EOFError, ConnectionError):
            self.selector.unregister(worker.child.pipe)
            worker.is_dead = True
            if worker.tasks:
                self._replace(worker)
            return
        for i, order in enumerate(worker.tasks.popleft()):
            error, order.is_unseen_shape = errors.get(i, ("", False))
            self._finish(order, error)

    def _replace(self, worker: _Worker) -> None:
        """Fails one sample. The steps before it still need all the others."""
        place = worker.progress[0]
        lost = worker.tasks[0].pop(0 if place == _BETWEEN_SAMPLES else place)
        self._finish(
            lost, f"is missing, because its worker {worker.child.end()}"
        )
        for task in reversed(worker.tasks):
            for order in task:
                self.free.append(order.slot)
                order.slot = -1
            self.waiting.appendleft(task)
        self.workers.remove(worker)
        self.add_worker()

    def _work(self, progress: mmap.mmap, pipe: Connection) -> None:
        self.close_inherited()
        for other in self.workers:
            other.child.pipe.close()
        memory: Any = b""
        views: dict[tuple[int, int], Any] = {}
        while True:
            errors = {}
            for i, (dataset, number, slot) in enumerate(pipe.recv()):
                progress[0] = i
                samples, begin = self.datasets[dataset], slot * self.slot_bytes
                try:
                    if begin >= len(memory):
                        memory, views = mmap.mmap(self.memory, 0), {}
                    if (dataset, slot) not in views:
                        views[dataset, slot] = samples.views(memory, begin)
                    samples.write(number, views[dataset, slot])
                except BaseException as error:
                    errors[i] = explain(error), isinstance(error, UnseenShapeError)
            progress[0] = _BETWEEN_SAMPLES
            pipe.send(errors)
