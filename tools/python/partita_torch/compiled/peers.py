# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Connects the ranks of a function through the script's own process group.

So Partita opens no port, and a process that hangs meets the group's timeout.
CPUs send their data by the group's `send` and `recv`. GPUs get a communicator of
NCCL, whose identifier the group passes on.

The processes also exchange a few numbers before each pass. Those of GPUs go
through the group's store, since the host would have to wait for a collective.
"""

import contextlib
import ctypes as c
import hashlib
import itertools
import json
import secrets
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any

import torch
from torch import Tensor, distributed

from . import c_interface as interface

# The script's own messages are unlikely to have such tags.
_FIRST_TAG = 1 << 28
# The sum of such numbers over all processes fits into 63 bits.
NUMBER_BITS = 40


def _hashed(value: object) -> int:
    digest = hashlib.sha256(repr(value).encode()).digest()
    return int.from_bytes(digest[: NUMBER_BITS // 8])


class Peers:
    """The processes of a group. All of them call the same methods in turn.

    Attributes:
        messages: The transport that a function for CPUs is opened with.
        failure: What the transport has last raised.
    """

    def __init__(
        self, group: distributed.ProcessGroup, device: torch.device
    ) -> None:
        self._group, self.device = group, device
        self.rank: int = group.rank()
        self.size: int = group.size()
        self.failure: BaseException | None = None
        self._requests: dict[int, Any] = {}
        self._numbers = itertools.count(1)
        self.messages = interface.Messages(
            send=interface.BEGIN(self._guarded(self._beginning(group.send))),
            receive=interface.BEGIN(self._guarded(self._beginning(group.recv))),
            wait=interface.WAIT(
                self._guarded(lambda x: self._requests.pop(x).wait())
            ),
        )
        # torchrun's store outlives a restart, so each start has keys of its own.
        self._prefix = f"partita/{self.of_first(secrets.token_bytes(8)).hex()}"
        self._rounds = itertools.count()

    def _guarded(self, work: Callable[..., object]) -> Callable[..., int]:
        """No exception can pass through the C interface."""

        def call(_context: Any, *arguments: Any) -> int:
            try:
                work(*arguments)
            except BaseException as error:
                self.failure = error
                return 1
            return 0

        return call

    def _beginning(self, transfer: Callable[..., Any]) -> Callable[..., None]:
        def begin(
            peer: int, tag: int, data: int, size: int, request: Any
        ) -> None:
            memory = torch.frombuffer(
                (c.c_byte * size).from_address(data), dtype=torch.uint8
            )
            request[0] = number = next(self._numbers)
            self._requests[number] = transfer([memory], peer, _FIRST_TAG + tag)

        return begin

    def add_up(self, tensor: Tensor) -> Tensor:
        distributed.all_reduce(tensor, group=self._group)
        return tensor

    def gather(self, own: Sequence[Any], dtype: torch.dtype) -> list[list[Any]]:
        """Returns the numbers of each process. The host waits for its device."""
        given = torch.tensor(own, dtype=dtype, device=self.device)
        parts = [torch.empty_like(given) for _ in range(self.size)]
        distributed.all_gather(parts, given, self._group)
        return [x.tolist() for x in parts]

    def of_first(self, own: bytes) -> bytes:
        return bytes(self.gather(list(own), torch.uint8)[0])

    def _totals(self, own: list[int]) -> list[int]:
        if self.device.type == "cpu":
            return [*map(sum, zip(*self.gather(own, torch.int64), strict=True))]
        # The last process to arrive adds for all, so the store's load is linear.
        store, number = self._group.get_group_store(), next(self._rounds)
        key, last_key = (f"{self._prefix}/{x}" for x in (number, number - 1))
        store.set(f"{key}/{self.rank}", json.dumps(own))
        if store.add(f"{key}/count", 1) == self.size:
            parts = store.multi_get([f"{key}/{x}" for x in range(self.size)])
            totals = map(sum, zip(*map(json.loads, parts), strict=True))
            store.set(key, json.dumps([*totals]))
            store.delete_key(last_key)
            store.delete_key(f"{last_key}/count")
        store.delete_key(f"{last_key}/{self.rank}")
        return list(json.loads(store.get(key)))

    def agree(
        self, subject: str, opinion: object, number: int = 0
    ) -> tuple[bool, int]:
        """Returns whether all have the same opinion, and the sum of the numbers."""
        own = [_hashed(subject), _hashed(opinion), number]
        totals = self._totals(own)
        if totals[0] != own[0] * self.size:
            raise RuntimeError(
                f"this process is at {subject} of a compiled module, and "
                "another is not; all processes must take the same passes"
            )
        return totals[1] == own[1] * self.size, totals[2]

    def all(self, subject: str, holds: bool) -> bool:
        return self.agree(subject, None, holds)[1] == self.size

    def union(
        self, subject: str, own: Collection[int], limit: int
    ) -> frozenset[int]:
        """Joins sets of numbers below `limit`. One round will do for equal ones."""
        if self.agree(subject, sorted(own))[0]:
            return frozenset(own)
        counts = self._totals([int(i in own) for i in range(limit)])
        return frozenset(i for i, count in enumerate(counts) if count)

    @contextlib.contextmanager
    def together(self, subject: str, kind: type[Exception]) -> Iterator[None]:
        """If the block raises such an error in one process, it does so in all."""
        try:
            yield
        except kind:
            self.all(subject, False)
            raise
        if not self.all(subject, True):
            raise kind(f"{subject} has failed in another process")
