# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Is the loop that train() replaces, on copies of the script's own objects.

A check finds no fault in code that both of its sides share. So this calls only
the methods of those objects, and knows nothing of their translation.
"""

import contextlib
import copy
import dataclasses
import warnings
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import torch

from ..exporting.snapshot import Snapshot
from .eager import EagerStep, widened
from .fixed_draws import fixed_draws
from .losses import Loss
from .outcome import Outcome, Tensors
from .own_batches import map_tensors


class Schedule(NamedTuple):
    # This is a scheduler or a function, which acts after so many `steps`.
    own: Any
    steps: int
    # It counts in units of so many steps.
    unit: int


class _Rate(float):
    """Shows by its identity whether a function has assigned another rate."""


@dataclasses.dataclass
class Updates:
    """Has the optimizers, the schedulers and the clipping of a loop."""

    optimizers: list[Any]
    schedules: list[Schedule]
    clip_norm: float = 0

    def groups(self) -> list[dict[str, Any]]:
        return [x for each in self.optimizers for x in each.param_groups]

    def parameters(self) -> list[torch.Tensor]:
        return [x for group in self.groups() for x in group["params"]]

    @contextlib.contextmanager
    def on_copies(
        self, copy_of: Callable[[torch.Tensor, torch.Tensor], Any]
    ) -> Iterator[None]:
        """Undoes what the block does to the objects, which keep their identities.

        `copy_of` gets a parameter and a tensor of its state.
        """
        schedulers = [each.own for each in self.schedules]
        objects = [x for x in schedulers if hasattr(x, "step")]
        tables = self.groups() + [vars(x) for x in (*self.optimizers, *objects)]
        before = [dict(each) for each in tables]
        closures = Snapshot({"": schedulers})
        # A scheduler may hold the model too, which needs no further copy.
        kept = *self.optimizers, *objects, *self.groups(), *self.parameters()
        shared = {id(x): x for x in (*kept, *closures.modules.values())}
        try:
            for each in objects:
                vars(each).update(copy.deepcopy(vars(each), shared))
            for group in self.groups():
                group["lr"] = copy.deepcopy(group["lr"])
            for each in self.optimizers:
                each.state = copy.copy(each.state)
                for parameter, state in each.state.items():
                    each.state[parameter] = {
                        key: copy_of(parameter, x) if torch.is_tensor(x) else x
                        for key, x in state.items()
                    }
            yield
        finally:
            closures.restore()
            for table, contents in zip(tables, before, strict=True):
                table.clear()
                table.update(contents)

    def step(self, done: int) -> None:
        """Applies the gradients that the parameters have, after `done` steps."""
        for own, steps, unit in self.schedules:
            if not hasattr(own, "step") and done % steps == 0:
                self._call(own, done // unit)
        if self.clip_norm:
            torch.nn.utils.clip_grad_norm_(self.parameters(), self.clip_norm)
        # Here Muon computes in fp32, as a program does.
        with fixed_draws():
            for each in self.optimizers:
                each.step()
                each.zero_grad()

    def step_schedulers(self, done: int) -> None:
        for own, steps, unit in self.schedules:
            if not hasattr(own, "step") or done % steps:
                continue
            with warnings.catch_warnings(action="ignore"):
                if not hasattr(own, "step_update"):
                    own.step()
                elif own.t_in_epochs:
                    own.step(done // unit)
                else:
                    own.step_update(done // unit)

    def moments(self, names: Tensors) -> dict[tuple[str, str], torch.Tensor]:
        """Returns the state of these parameters, by their names and its keys."""
        return {
            (name, key): torch.as_tensor(value).clone()
            for optimizer in self.optimizers
            for name, each in names.items()
            for key, value in optimizer.state.get(each, {}).items()
            if value is not None
        }

    def _call(self, function: Callable[[int], Any], count: int) -> None:
        """A function's result is the rate, unless it sets the rates itself."""
        groups = self.groups()
        for group in groups:
            if not torch.is_tensor(group["lr"]):
                group["lr"] = _Rate(group["lr"])
        marks = [(x["lr"], getattr(x["lr"], "_version", 0)) for x in groups]
        rate = function(count)
        if rate is not None and all(
            x["lr"] is mark and getattr(mark, "_version", 0) == version
            for x, (mark, version) in zip(groups, marks, strict=True)
        ):
            for group in groups:
                group["lr"] = rate


class OwnBatch(NamedTuple):
    # This is what the script's loop gets from its data, after so many steps.
    value: Any
    done: int
    # A built-in loss finds its labels here.
    fields: Tensors


@dataclasses.dataclass
class Loop(EagerStep):
    """Its batches are `OwnBatch`es. Without optimizers it takes steps of SGD."""

    updates: Updates = dataclasses.field(
        default_factory=lambda: Updates([], [])
    )

    def loss_of(self, loss: Loss, batch: OwnBatch) -> torch.Tensor:
        # The step may write its batch, or take fields out of it.
        own = batch._replace(value=map_tensors(batch.value, widened))
        labels = loss.labels(batch.fields)
        return loss.compute(self.outputs(own), batch.fields | labels)

    def _take_steps(
        self, loss: Loss, batches: Sequence[Any], rate: float
    ) -> Outcome:
        with self.updates.on_copies(lambda _, x: widened(x)):
            outcome = super()._take_steps(loss, batches, rate)
            named = dict(self.root.named_parameters())
            outcome.moments = self.updates.moments(named)
        return outcome

    def _update(self, outcome: Outcome, done: int) -> None:
        if not self.updates.optimizers:
            return super()._update(outcome, done)
        if done:
            self.updates.step_schedulers(done)
        else:
            optimized = set(self.updates.parameters())
            outcome.gradients = {
                name: each.grad.to_dense().clone()
                for name, each in self.root.named_parameters()
                if each in optimized and each.grad is not None
            }
        self.updates.step(done)
        rates = (float(group["lr"]) for group in self.updates.groups())
        outcome.rate = max(outcome.rate, *rates)
