# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tells whether the numbers of a scheduler may be epochs.

PyTorch's schedulers only count their calls, and the loop that called them is
gone. A short trial keeps the numbers of the full run, so `T_max=200` may be
epochs although the trial has three. It is taken for steps only if the run has
just 200 steps.
"""

import bisect
import contextlib
import inspect
from collections.abc import Iterator
from typing import Any

from .schedule_table import ScheduleTable

_SPANS = "T_max", "T_0", "step_size", "total_iters"
_MOST_EPOCHS = 1000
# Nobody means to spend half of a run at a smaller share of the highest rate.
_LEAST_SHARE = 0.01


def may_count_epochs(scheduler: Any, steps: int, table: ScheduleTable) -> bool:
    """The run has so many `steps`, and this `table` if it counts those."""
    rates = table.values["lr"]
    middle = bisect.bisect(table.steps, steps // 2 + 1) - 1
    if max(rates[middle:]) < _LEAST_SHARE * max(rates):
        return True
    ends = [0]
    for part, begin in _parts(scheduler, 0):
        if any(map(_takes_epoch, getattr(part, "lr_lambdas", ()))):
            return True
        spans = [getattr(part, name, 0) for name in _SPANS]
        ends.append(begin + max(*spans, *getattr(part, "milestones", ())))
    return 0 < max(ends) <= _MOST_EPOCHS and max(ends) not in (steps - 1, steps)


def _parts(scheduler: Any, begin: int) -> Iterator[tuple[Any, int]]:
    """Yields what a SequentialLR or ChainedScheduler holds, and where it begins."""
    yield scheduler, begin
    switches = [0, *getattr(scheduler, "_milestones", ())]
    for index, part in enumerate(getattr(scheduler, "_schedulers", ())):
        yield from _parts(part, begin + switches[min(index, len(switches) - 1)])


def _takes_epoch(function: Any) -> bool:
    # Some functions of C have no signature.
    with contextlib.suppress(ValueError):
        return "epoch" in next(iter(inspect.signature(function).parameters), "")
    return False
