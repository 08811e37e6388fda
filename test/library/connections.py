# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Connects handles of one rank each, on threads that stand for processes."""

import ctypes as c
import itertools
import queue
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from binding import Library
from partita_torch.compiled.c_interface import (
    BEGIN,
    MESSAGES,
    NCCL,
    WAIT,
    Messages,
)

T = TypeVar("T")


class Mail:
    """The caller's transport. A rank that waits too long gets an error."""

    def __init__(self, patience: float = 60) -> None:
        self.patience = patience
        self.boxes: dict[tuple[int, int, int], queue.Queue[bytes]] = {}
        self.posted: dict[tuple[int, int, int], list[int]] = {}
        self.receives: dict[int, tuple[tuple[int, int, int], int, int]] = {}
        self.numbers = itertools.count(1)

    def box(self, key: tuple[int, int, int]) -> queue.Queue[bytes]:
        return self.boxes.setdefault(key, queue.Queue())

    def wait(self, _: object, request: int | None) -> int:
        # Receives are matched in the order in which they were begun.
        while request in self.receives:
            key = self.receives[request][0]
            _, data, size = self.receives.pop(self.posted[key].pop(0))
            try:
                message = self.box(key).get(timeout=self.patience)
            except queue.Empty:
                return 110
            if len(message) != size:
                return 90
            c.memmove(data, message, size)
        return 0

    def messages(self, rank: int) -> Messages:
        def send(
            _: object, peer: int, tag: int, data: int, size: int, __: object
        ) -> int:
            self.box((rank, peer, tag)).put(c.string_at(data, size))
            return 0

        def receive(
            _: object, peer: int, tag: int, data: int, size: int, request: Any
        ) -> int:
            request[0] = number = next(self.numbers)
            self.receives[number] = (peer, rank, tag), data, size
            self.posted.setdefault((peer, rank, tag), []).append(number)
            return 0

        return Messages(None, BEGIN(send), BEGIN(receive), WAIT(self.wait))


def on_each_rank(
    library: Library,
    connection: str,
    body: Callable[[dict[str, Any]], T],
    mail: Mail | None = None,
) -> list[T]:
    """Calls `body` with each rank's options for "messages" or "nccl"."""
    mail = mail or Mail()
    identifier = library.nccl_id() if connection == "nccl" else None

    def run(rank: int) -> T:
        options = {"rank": rank, "gpus": (c.c_int * 1)(rank)}
        if identifier:
            return body(options | {"connection": NCCL, "nccl_id": identifier})
        messages = c.pointer(mail.messages(rank))
        return body(options | {"connection": MESSAGES, "messages": messages})

    with ThreadPoolExecutor(library.ranks) as threads:
        return list(threads.map(run, range(library.ranks)))
