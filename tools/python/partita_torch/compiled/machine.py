# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Measures the devices and links of a process group, for the search.

Each process becomes a node of its own, and all links get the rate of the group's
all-reduce. That is the rate of the slowest link, so a plan never counts on more.
"""

import contextlib
import json
import math
import os
import re
import socket
import time
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import torch

from ..cache_notes import CacheNote
from ..digests import digest_of
from .peers import Peers

_ROUNDS, _TURNS = 5, 8
# A probe grows until it takes this long, which hides the cost of its launch.
_PROBE_SECONDS, _LARGEST_SIDE = 2e-3, 8192
_LINK_PROBE_BYTES = {"cpu": 1 << 21, "cuda": 1 << 25}
# These are the operations in the time that one byte of memory takes to move.
_FLOPS_PER_BYTE = {"cpu": 8, "cuda": 32}
# Runs may differ by these factors in the two rates, the latency and the bandwidth.
_NOISE = 1.4, 1.4, 16, 2


class Machine(NamedTuple):
    # This is a machine file.
    text: str
    bytes_per_second: float
    is_unequal: bool


def _fastest(device: torch.device, work: Callable[[], object]) -> float:
    def seconds() -> float:
        began = time.perf_counter()
        work()
        torch.get_device_module(device).synchronize(device)
        return time.perf_counter() - began

    return min(seconds() for _ in range(_ROUNDS))


def _rounded(value: float) -> float:
    """Equal machines must give equal figures, or no run would find its function."""
    return float(2.0 ** round(math.log2(value)))


def _flops(device: torch.device, dtype: torch.dtype, side: int = 256) -> float:
    matrix = torch.ones(side, side, dtype=dtype, device=device)
    with torch.autocast(device.type, enabled=False):
        seconds = _fastest(device, lambda: matrix @ matrix)
    if seconds < _PROBE_SECONDS and side < _LARGEST_SIDE:
        return _flops(device, dtype, 2 * side)
    return 2 * side**3 / seconds


def _figures_of(device: torch.device) -> list[float]:
    """Returns a number for the kind, the memory, and the rates in 32 and 16 bits."""
    flops = _flops(device, torch.float32)
    if device.type == "cuda":
        gpu = torch.cuda.get_device_properties(device)
        half_flops = _flops(device, torch.float16)
        return [10 * gpu.major + gpu.minor, gpu.total_memory, flops, half_flops]
    processor = re.findall("model name.*", Path("/proc/cpuinfo").read_text())
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return [zlib.crc32(repr(processor[:1]).encode()), memory, flops, flops]


def _relative(rates: tuple[float, ...]) -> list[float]:
    """Rounds so that only a real difference tells two devices apart."""
    return [_rounded(max(rates)) * _rounded(x / max(rates)) for x in rates]


def _steadied(own: list[float], key: object, cache: str | None) -> list[float]:
    """Returns an earlier run's figures if these differ little from them.

    Noise would otherwise change the machine, and the next run would not find
    its function in the cache.
    """
    note = CacheNote(cache, ".processes", digest_of([repr(key)]))
    with contextlib.suppress(ValueError):
        earlier = list(map(float, note.read().split()))
        ratios = [a / b for a, b in zip(earlier, own, strict=True)]
        pairs = zip(ratios, _NOISE, strict=True)
        if all(1 / noise < x < noise for x, noise in pairs):
            return earlier
    note.remember(" ".join(map(repr, own)).encode())
    return own


def measure(peers: Peers, cache: str | None) -> Machine:
    """All processes get the same result."""
    device = peers.device
    size = _LINK_PROBE_BYTES[device.type]
    probe = torch.zeros(size // 4, dtype=torch.float32, device=device)
    # Neighbours that share a core would make each other look slow.
    for turn in range(min(peers.size, _TURNS)):
        peers.all("a measurement", True)
        if peers.rank % _TURNS == turn:
            kind, memory, *rates = _figures_of(device)
    peers.all("a measurement", True)
    own = [
        *rates,
        _fastest(device, lambda: peers.add_up(probe[:1])),
        _fastest(device, lambda: peers.add_up(probe)),
    ]
    place = socket.gethostname(), peers.rank, peers.size, kind, memory
    own = [torch.get_num_threads(), kind, memory, *_steadied(own, place, cache)]
    found = zip(*peers.gather(own, torch.float64), strict=True)
    counts, kinds, memories, flops, half_flops, latencies, transfers = found
    groups: list[dict[str, Any]] = []
    for threads, kind, memory, speed, half_speed in zip(
        counts,
        kinds,
        memories,
        _relative(flops),
        _relative(half_flops),
        strict=True,
    ):
        # Kinds of other names are known to round differently.
        group: dict[str, Any] = {
            "kind": f"cpu {kind:.0f} {speed:.0f}",
            "flops": f"{speed / 1e9} G",
            "bandwidth": f"{speed / _FLOPS_PER_BYTE[device.type]:.0f} B/s",
            "memory": f"{memory:.0f} B",
        }
        if device.type == "cuda":
            group["kind"] = f"gpu {speed:.0f} (sm_{kind:.0f})"
            group["half_flops"] = f"{half_speed / 1e9} G"
        else:
            # With these, the search knows that sending takes the cores' time.
            group["cores"] = group["threads"] = int(threads)
        groups.append(group)
    # A ring's all-reduce takes this many steps, each with a process's share.
    steps = 2 * (peers.size - 1)
    rate = _rounded(steps * size / peers.size / max(transfers))
    latency = _rounded((max(latencies) / steps) ** 0.5) ** 2
    link = {
        "bandwidth": f"{rate:.0f} B/s",
        "latency": f"{1e6 * latency:.3f} us",
    }
    machine = {
        "name": "the process group",
        "groups": groups,
        "links": {"between": link},
    }
    is_unequal = len(set(_relative(half_flops))) > 1
    return Machine(json.dumps(machine), rate, is_unequal)
