# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Connects the ranks of a function through the script's own process group.

So Partita opens no port, and a process that hangs meets the group's timeout.
"""

import ctypes as c
import hashlib
import itertools
import json
import math
import os
import re
import time
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, distributed

from . import c_interface as interface

# The script's own messages are unlikely to have such tags.
_FIRST_TAG = 1 << 28
_PROBE_BYTES, _PROBE_SIDE, _PROBE_ROUNDS = 1 << 21, 512, 5
# A CPU moves about one byte of memory in the time of so many operations.
_FLOPS_PER_BYTE = 8


def _fastest(work: Callable[[], object]) -> float:
    def seconds() -> float:
        began = time.perf_counter()
        work()
        return time.perf_counter() - began

    return min(seconds() for _ in range(_PROBE_ROUNDS))


def _rounded(value: float) -> float:
    """Equal machines must give equal figures, or no run would find its function."""
    return float(2.0 ** round(math.log2(value)))


class Peers:
    """The processes of a group with the backend gloo.

    Attributes:
        messages: The transport that a function is opened with.
        failure: What the transport has last raised.
    """

    def __init__(self, group: distributed.ProcessGroup) -> None:
        self._group = group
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

    def _gather(self, own: Tensor) -> list[Any]:
        parts = [torch.empty_like(own) for _ in range(self.size)]
        distributed.all_gather(parts, own, self._group)
        return [x.tolist() for x in parts]

    def agree(
        self, subject: str, opinion: object, number: int = 0
    ) -> tuple[bool, int]:
        """Returns whether all have the same opinion, and the first one's number."""
        digests = (
            hashlib.sha256(repr(x).encode()).digest()[:7]
            for x in (subject, opinion)
        )
        own = [*(int.from_bytes(x) for x in digests), number]
        found = self._gather(torch.tensor(own, device="cpu"))
        if any(x[0] != own[0] for x in found):
            raise RuntimeError(
                f"this process is at {subject} of a compiled module, and "
                "another is not; all processes of DDP must take the same passes"
            )
        return all(x[1] == own[1] for x in found), found[0][2]

    def add_up(self, tensor: Tensor) -> None:
        distributed.all_reduce(tensor, group=self._group)

    def _seconds_to_pass_on(self, size: int) -> float:
        outgoing, incoming = torch.zeros(
            2, size, dtype=torch.uint8, device="cpu"
        )

        def pass_on() -> None:
            before, after = ((self.rank + x) % self.size for x in (-1, 1))
            receipt = self._group.recv([incoming], before, _FIRST_TAG - 1)
            self._group.send([outgoing], after, _FIRST_TAG - 1).wait()
            receipt.wait()

        def go_round() -> None:
            # One transfer alone may find its data waiting.
            pass_on()
            pass_on()

        return _fastest(go_round) / 2

    def measure(self) -> tuple[str, float, bool]:
        """Returns a machine file, the links' bytes per second, and whether the
        processes differ in speed. All processes get the same."""
        matrix = torch.ones(_PROBE_SIDE, _PROBE_SIDE, device="cpu")
        with torch.autocast("cpu", enabled=False):
            flops = 2 * _PROBE_SIDE**3 / _fastest(lambda: matrix @ matrix)
        processor = re.findall(
            "model name.*", Path("/proc/cpuinfo").read_text()
        )[:1]
        own = [
            flops,
            zlib.crc32(repr(processor).encode()),
            os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"),
            self._seconds_to_pass_on(1),
            self._seconds_to_pass_on(_PROBE_BYTES),
        ]
        found = self._gather(
            torch.tensor(own, dtype=torch.float64, device="cpu")
        )
        speeds, kinds, memories, latencies, transfers = zip(*found, strict=True)
        speeds = tuple(
            _rounded(max(speeds)) * _rounded(x / max(speeds)) for x in speeds
        )
        rate = _rounded(_PROBE_BYTES / max(transfers))
        # Kinds of other names are known to round differently.
        groups = [
            {
                "kind": f"cpu {kind:.0f} {x:.0f}",
                "flops": f"{x / 1e9} G",
                "bandwidth": f"{x / _FLOPS_PER_BYTE:.0f} B/s",
                "memory": f"{min(memories):.0f} B",
            }
            for x, kind in zip(speeds, kinds, strict=True)
        ]
        latency = _rounded(max(latencies) ** 0.5) ** 2
        link = {
            "bandwidth": f"{rate:.0f} B/s",
            "latency": f"{1e6 * latency:.3f} us",
        }
        machine = {
            "name": "the process group",
            "groups": groups,
            "links": {"between": link},
        }
        return json.dumps(machine), rate, len(set(speeds)) > 1
