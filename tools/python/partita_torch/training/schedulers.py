# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Steps a script's schedulers as its loop would, ahead of the run and after it."""

import contextlib
import copy
import dataclasses
import math
import warnings
from collections.abc import Iterator
from typing import Any

from torch.optim.lr_scheduler import ReduceLROnPlateau

from ..errors import InputError, summary


@dataclasses.dataclass
class Scheduler:
    # This is an object of PyTorch or of timm, or a function of the steps done.
    own: Any
    interval: str
    # It acts after so many steps or epochs.
    frequency: int = 1

    def __post_init__(self) -> None:
        if self.interval not in ("step", "epoch"):
            raise InputError(
                f"scheduler_interval is {self.interval!r}, expected 'step' or 'epoch'"
            )
        if self.is_function and not callable(self.own):
            raise InputError(
                f"the scheduler {self.own!r} has no step(), and is no function; "
                "lr_schedule= takes the name of a schedule"
            )
        if "plateau" in self.name.lower() and not (
            self.is_plateau or self.is_function
        ):
            raise InputError(
                f"{self.name} is not supported; use PyTorch's ReduceLROnPlateau"
            )

    @property
    def name(self) -> str:
        return str(getattr(self.own, "__name__", type(self.own).__name__))

    @property
    def is_function(self) -> bool:
        return not hasattr(self.own, "step")

    @property
    def is_plateau(self) -> bool:
        return getattr(type(self.own), "step", None) is ReduceLROnPlateau.step

    @property
    def counts_epochs(self) -> bool:
        """A scheduler of timm knows this itself."""
        return bool(getattr(self.own, "t_in_epochs", self.interval == "epoch"))

    def advance(self, count: int, optimizers: list[Any]) -> None:
        """Does what a loop does once `count` steps or epochs are done."""
        if self.is_function:
            if (rate := self.own(count)) is not None:
                for group in _groups_of(optimizers):
                    group["lr"] = rate
        elif not hasattr(self.own, "step_update"):
            self.own.step()
        elif self.counts_epochs:
            self.own.step(count)
        else:
            self.own.step_update(count)


def _groups_of(optimizers: list[Any]) -> list[dict[str, Any]]:
    return [group for each in optimizers for group in each.param_groups]


def stepping(
    schedulers: list[Scheduler],
    optimizers: list[Any],
    steps: range,
    per_epoch: int,
) -> Iterator[int]:
    """Yields the first of `steps`, which count those done, and each later one at
    which a scheduler has acted. The groups then have the next step's settings."""
    active = [each for each in schedulers if not each.is_plateau]
    units = [per_epoch if each.counts_epochs else 1 for each in active]
    stride = math.gcd(*units) or max(steps.stop, 1)
    following = range((steps.start // stride + 1) * stride, steps.stop, stride)
    for done in (x for part in ([steps.start], following) for x in part):
        for each, unit in zip(active, units, strict=True):
            is_due = done % (unit * each.frequency) == 0
            if each.is_function if done == steps.start else is_due:
                try:
                    # PyTorch would miss the optimizer's own steps.
                    with warnings.catch_warnings(action="ignore"):
                        each.advance(done // unit, optimizers)
                except Exception as error:
                    raise InputError(
                        f"the scheduler {each.name} fails after step {done}: {summary(error)}"
                    ) from error
        yield done


@contextlib.contextmanager
def on_copies(
    schedulers: list[Scheduler], optimizers: list[Any], module: Any
) -> Iterator[list[Scheduler]]:
    """The copies act on the real groups, as a function must, until the block ends."""
    groups = _groups_of(optimizers)
    shared = {id(each): each for each in (*optimizers, *groups, module)}
    before = [dict(each) for each in groups]
    try:
        # A scheduler writes a rate that is a tensor in place.
        for each in groups:
            each["lr"] = copy.deepcopy(each["lr"])
        yield copy.deepcopy(schedulers, shared)
    finally:
        for group, settings in zip(groups, before, strict=True):
            group.clear()
            group.update(settings)
