# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Follows a few blocks of a launch through its machine code for an H100."""

import math
import re
from collections import defaultdict
from typing import NamedTuple

import numpy as np
from sass_code import INSTRUCTION_BYTES, Instruction, Kernel
from sass_lanes import ONE, Lanes, Words, following

MULTIPROCESSORS, CLOCK, ISSUED_PER_CYCLE = 132, 1.98e9, 4
# This is the share of the memory's bandwidth that the simulator credits.
BANDWIDTH = 0.92 * 3.35e12
# The latencies are those of gh200.txt in github.com/RRZE-HPC/gpu-benches.
L1_CYCLES, L2_CYCLES, MEMORY_CYCLES, L2_BYTES = 32, 280, 680, 25e6
WARP, SECTOR, REGION_BITS, SAMPLED_BLOCKS = 32, 32, 40, 7
_IDLE = {"NOP", "BSSY", "BSYNC", "BREAK", "BMOV", "WARPSYNC", "YIELD", "STS"}
# Threads in a subroutine go first, and those that have ended never.
_CALLED, _ENDED = 1 << 24, 1 << 23


class Region(NamedTuple):
    """An operand or a workspace, whose 32-bit words repeat `content`."""

    size: int
    content: Words = np.array([ONE])


class Launch(NamedTuple):
    name: str
    grid: tuple[int, ...]
    block: tuple[int, ...]
    arguments: tuple[bytes, ...]


class Counts(NamedTuple):
    """An instruction of a warp counts 32 times, however many threads do it."""

    instructions: float
    moved_bytes: float
    # Each of these alone is a lower bound of the kernel's seconds.
    bounds: dict[str, float]


class Walk:
    def __init__(
        self, kernel: Kernel, launch: Launch, regions: dict[int, Region]
    ) -> None:
        self.kernel, self.regions = kernel, regions
        self.blocks, threads = math.prod(launch.grid), math.prod(launch.block)
        self.sampled = min(self.blocks, SAMPLED_BLOCKS)
        self.threads = -(-threads // WARP) * WARP
        sample, thread = np.divmod(
            np.arange(self.sampled * self.threads), self.threads
        )
        block = (2 * sample + 1) * self.blocks // (2 * self.sampled)
        special = {"SR_LANEID": thread % WARP}
        for name, index, sizes in (
            ("TID", thread, launch.block),
            ("CTAID", block, launch.grid),
        ):
            for i, axis in enumerate("XYZ"):
                special[f"SR_{name}.{axis}"] = (
                    index // math.prod(sizes[:i]) % sizes[i]
                )
        constants = np.array(launch.block + launch.grid, np.uint32).tobytes()
        for at, argument in zip(
            kernel.argument_offsets, launch.arguments, strict=True
        ):
            constants = constants.ljust(at, b"\0") + argument
        self.lanes = Lanes(constants, special)
        self.next = np.where(thread < threads, 0, _ENDED)
        self.cycles = np.zeros(len(thread) // WARP, np.int64)
        self.arrivals: dict[str, Words] = {}
        self.sectors: dict[tuple[str, int], set[int]] = defaultdict(set)

    def run(self) -> Counts:
        issued = 0
        with np.errstate(all="ignore"):
            # Threads that lag go first, so that a warp joins after a branch.
            while (lowest := self.next.min()) < _ENDED:
                each = self.kernel.code[lowest % _CALLED]
                here = self.next == lowest
                warps = here.reshape(-1, WARP).any(1)
                issued += int(warps.sum())
                self.cycles += warps
                self.next += here
                self.lanes.active = here & (self.lanes.get(each.guard) != 0)
                if each.name not in _IDLE and self.lanes.active.any():
                    self._await(each, warps)
                    self._execute(each)
                elif each.name == "STS":
                    self._await(each, warps)
        return self._extrapolate(issued)

    def _await(self, each: Instruction, warps: Words) -> None:
        for name in each.registers:
            if name in self.arrivals:
                self.cycles = np.maximum(
                    self.cycles, self.arrivals[name] * warps
                )

    def _execute(self, each: Instruction) -> None:
        lanes = self.lanes
        if each.name in ("BRA", "CALL", "RET", "EXIT"):
            self._jump(each)
        elif each.name == "BAR":
            blocks = self.cycles.reshape(self.sampled, -1)
            blocks[:] = blocks.max(1, keepdims=True)
        elif each.name in ("LDG", "STG", "LD", "ST", "LDS"):
            self._access(each)
        else:
            lanes.compute(each)

    def _jump(self, each: Instruction) -> None:
        taken, level = self.lanes.active, self.next - self.next % _CALLED
        if "DIV" in each.flags:
            return
        for operand in each.operands:
            if "P" in operand:
                taken = taken & (self.lanes.get(operand) != 0)
        if each.name == "EXIT":
            self.next[taken] = _ENDED
            return
        address = self.lanes.get(each.operands[0 if each.name == "RET" else -1])
        level += {"BRA": 0, "CALL": -_CALLED, "RET": _CALLED}[each.name]
        self.next = np.where(
            taken, level + address // INSTRUCTION_BYTES, self.next
        )

    def _access(self, each: Instruction) -> None:
        size = (
            int(
                (
                    re.findall(r"\.[US]?(\d+)", "." + ".".join(each.flags))
                    or [32]
                )[0]
            )
            // 8
        )
        loads, latency = each.name[0] == "L", L1_CYCLES
        content, offsets = Region(0).content, np.int64(0)
        if each.name != "LDS":
            register, shift = re.findall(
                r"\[(R\d+)\.64\+?(.*)\]", each.operands[loads]
            )[0]
            addresses = self.lanes.pair(register) + int(shift or "0", 16)
            offsets = addresses % (1 << REGION_BITS)
            used = addresses[self.lanes.active]
            for number in np.unique(used >> REGION_BITS).tolist():
                region = self.regions.get(number, Region(0))
                inside = used[used >> REGION_BITS == number] % (
                    1 << REGION_BITS
                )
                # This would show a wrong instruction of the walk itself.
                if inside.max() + size > region.size or (inside % size).any():
                    raise IndexError(f"{each} lies outside its tensor")
                seen = self.sectors[each.name[0], number]
                before, content = len(seen), region.content
                seen.update((inside // SECTOR).tolist())
                if len(seen) > before:
                    latency = (
                        L2_CYCLES if region.size < L2_BYTES else MEMORY_CYCLES
                    )
        for i in range(-(-size // 4) if loads else 0):
            target = following(each.operands[0], i)
            word = content[(offsets // 4 + i) % len(content)]
            self.lanes.put(target, word % (1 << 8 * min(size, 4)))
            self.arrivals[target] = self.cycles + latency

    def _extrapolate(self, issued: int) -> Counts:
        scale = self.blocks / self.sampled
        # What several blocks read comes from the cache after the first.
        moved = sum(
            min(len(sectors) * SECTOR * scale, self.regions[number].size)
            for (_, number), sectors in self.sectors.items()
        )
        resident = min(
            32,
            2048 // self.threads,
            65536 // (-(-self.kernel.registers // 8) * 8 * self.threads),
            (228 << 10) // (self.kernel.shared_bytes + 1024),
        )
        waves = max(1, self.blocks / (resident * MULTIPROCESSORS))
        rate = min(self.blocks, MULTIPROCESSORS) * ISSUED_PER_CYCLE * CLOCK
        of_block = self.cycles.reshape(self.sampled, -1).max(1).mean()
        bounds = {
            "memory": moved / BANDWIDTH,
            "issue": issued * scale / rate,
            "latency": waves * of_block / CLOCK,
        }
        return Counts(issued * scale * WARP, moved, bounds)
