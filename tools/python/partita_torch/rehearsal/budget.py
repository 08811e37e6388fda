# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Chooses a batch that the rehearsal can afford."""

import contextlib
import math
import re
from pathlib import Path

import onnx_ir as ir

from .outcome import SkippedError
from .program import Program

# These are seconds of a step on a nominal core of 100 GFLOP/s. Above the first
# the batch shrinks, and above the second the rehearsal is skipped.
_EASY_SECONDS, _MOST_SECONDS = 4, 30
_MOST_SAMPLES = 256
# PyTorch keeps more activations than a program, and the results of both sides.
_MEMORY_FACTOR = 4


def free_memory() -> float:
    found = re.search(
        r"MemAvailable:\s*(\d+)", Path("/proc/meminfo").read_text()
    )
    free = 1024 * int(found[1]) if found else 0
    with contextlib.suppress(OSError, ValueError):
        free = min(free, int(Path("/sys/fs/cgroup/memory.max").read_text()))
    return free


def choose_batch(graph: ir.Graph, program: Program, wanted: int) -> int:
    """Returns `wanted` or a divisor of it."""
    memory = free_memory() / _MEMORY_FACTOR
    # Even planning takes a while for a model that is far too large.
    seconds, needed = 0.0, 0.0
    for each in (*graph.initializers.values(), *graph.inputs):
        if each.shape is not None and each.shape.is_static():
            needed += 4 * math.prod(each.shape.numpy())
    shape = graph.inputs[0].shape
    if shape and isinstance(fixed := shape[0], int):
        sizes = [fixed]
    else:
        most = min(wanted, _MOST_SAMPLES)
        sizes = [n for n in range(most, 0, -1) if wanted % n == 0]
    is_hopeless = needed > memory
    while sizes and not is_hopeless:
        batch, *sizes = sizes
        seconds, needed = program.simulate(batch)
        # One sample would not show what a step does across samples.
        easier = [n for n in sizes if n > 1]
        if needed <= memory and seconds <= (
            _EASY_SECONDS if easier else _MOST_SECONDS
        ):
            return batch
        share = min(_EASY_SECONDS / seconds, memory / needed)
        sizes = [n for n in sizes if n <= max([share * batch, *easier[-1:], 1])]
    if needed > memory:
        raise SkippedError(
            f"a step needs {needed / 1e9:.3g} GB or more, and the budget is a "
            f"quarter of this host's free memory, {memory / 1e9:.3g} GB"
        )
    raise SkippedError(
        f"a step would take one core {seconds:.0f} s, and the budget is "
        f"{_MOST_SECONDS} s"
    )
