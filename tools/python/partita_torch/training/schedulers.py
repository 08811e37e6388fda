# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Steps a script's schedulers as its loop would, ahead of the run and after it."""

import contextlib
import copy
import dataclasses
import functools
import math
import operator
import warnings
from collections.abc import Container, Iterator
from typing import Any

import torch
from torch.optim.lr_scheduler import ReduceLROnPlateau

from ..errors import InputError, summary
from ..exporting.snapshot import Snapshot
from .unreadable import Unreadable


@dataclasses.dataclass(eq=False)
class Scheduler:
    # This is an object of PyTorch or of timm, or a function of the steps done.
    own: Any
    interval: str
    # It acts after so many steps or epochs.
    frequency: int = 1
    # If this is set, the script has not said what the interval is.
    is_assumed: bool = False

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
            _call(self.own, count, _groups_of(optimizers))
        elif not hasattr(self.own, "step_update"):
            self.own.step()
        elif self.counts_epochs:
            self.own.step(count)
        else:
            self.own.step_update(count)


def _call(function: Any, count: int, groups: list[dict[str, Any]]) -> None:
    """A function that sets the rates itself returns one only for a log."""
    # Each rate is a new object, since it may be assigned its own value again.
    for group in groups:
        if not torch.is_tensor(group["lr"]):
            group["lr"] = float(repr(float(group["lr"])))
    before = [each["lr"] for each in groups]
    versions = [getattr(each, "_version", 0) for each in before]
    rate = function(count)
    after = [each["lr"] for each in groups]
    is_untouched = all(map(operator.is_, before, after)) and versions == [
        getattr(each, "_version", 0) for each in after
    ]
    for group in groups if rate is not None and is_untouched else ():
        group["lr"] = rate


def _groups_of(optimizers: list[Any]) -> list[dict[str, Any]]:
    return [group for each in optimizers for group in each.param_groups]


def stepping(
    schedulers: list[Scheduler],
    optimizers: list[Any],
    steps: range,
    per_epoch: int,
    waiting: Container[Scheduler] = (),
) -> Iterator[int]:
    """Yields the first of `steps`, which count those done, and each later one at
    which a scheduler has acted. The groups then have the next step's settings.

    A loop calls an object after a step, and a function before the next one.
    The schedulers that are `waiting` leave out their call at the last of `steps`.
    """
    active = [each for each in schedulers if not each.is_plateau]
    units = [per_epoch if each.counts_epochs else 1 for each in active]
    stride = math.gcd(*units) or max(steps.stop, 1)
    following = range((steps.start // stride + 1) * stride, steps.stop, stride)
    for done in (x for part in ([steps.start], following) for x in part):
        for each, unit in zip(active, units, strict=True):
            is_due = done % (unit * each.frequency) == 0
            if done == steps.start:
                is_due &= each.is_function
            if is_due and not (done == steps[-1] and each in waiting):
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
    # A copy of a function would share the variables that it changes.
    variables = Snapshot({"": [x.own for x in schedulers if x.is_function]})
    try:
        # A scheduler writes a rate that is a tensor in place.
        for each in groups:
            each["lr"] = copy.deepcopy(each["lr"])
        yield copy.deepcopy(schedulers, shared)
    finally:
        variables.restore()
        for group, settings in zip(groups, before, strict=True):
            group.clear()
            group.update(settings)


@contextlib.contextmanager
def hidden_from_step(
    schedulers: list[Scheduler], optimizers: list[Any]
) -> Iterator[None]:
    """A step that reads what a scheduler changes would keep its first value."""

    def explain(what: str) -> str:
        return (
            f"the step reads {what}, which changes while a compiled step runs; "
            "give the step function a parameter `step` or `epoch`, which gets "
            "the count"
        )

    groups = _groups_of(optimizers) if schedulers else []
    entries = [(each, "lr", "the optimizer's lr") for each in groups]
    for each in schedulers:
        members = {} if each.is_function else vars(each.own)
        # Of another class, any number may be the one that counts.
        is_known = "last_epoch" in members
        for key, value in members.items():
            is_count = key in ("last_epoch", "_step_count", "_last_lr")
            if is_count if is_known else type(value) in (int, float):
                entries.append((members, key, f"the scheduler's {key}"))
    with contextlib.ExitStack() as undo:
        for table, key, what in entries:
            undo.callback(table.__setitem__, key, table[key])
            table[key] = Unreadable(functools.partial(explain, what))
        yield
