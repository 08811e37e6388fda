# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Hands a script's optimizers and schedulers to a run, and gives them its end."""

import contextlib
import json
import warnings
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import safetensors.torch

from ..digests import digest_of
from ..errors import InputError
from . import plateau
from .optimizers import Group, check, count_updates, groups_of
from .runs import Run
from .schedule_table import ScheduleTable
from .schedulers import Scheduler, on_copies, stepping

TABLE, STATE = "schedule.csv", "optimizer.safetensors"
# The objects say all that these options would.
_OF_OPTIMIZERS = (
    "lr group weight_decay momentum nesterov beta1 beta2 eps alpha centered rho "
    "lr_decay initial_accumulator_value no_nesterov update_rms ns_steps ns_a ns_b "
    "ns_c ns_eps beta2_decay eps1 eps2 clip_threshold schedule_table optimizer_state"
).split()
_OF_SCHEDULERS = "lr_schedule", "warmup", "min_lr", "lr_gamma", "schedule_steps"
_MOST_SCHEDULED_STEPS = 10_000_000


def as_list(given: Any) -> list[Any]:
    if given is None:
        return []
    return list(given) if isinstance(given, list | tuple) else [given]


class Optimization:
    def __init__(
        self, module: Any, optimizers: list[Any], schedulers: list[Scheduler]
    ) -> None:
        self._module, self.schedulers = module, schedulers
        owners = [
            x.own.optimizer for x in schedulers if hasattr(x.own, "optimizer")
        ]
        self.optimizers = optimizers or list(dict.fromkeys(owners))
        if not self.optimizers or not set(owners) <= set(self.optimizers):
            raise InputError(
                "a scheduler needs its own optimizer object as optimizer="
            )
        check(self.optimizers)
        self._plateaus = [each.own for each in schedulers if each.is_plateau]
        if self._plateaus and not len(self._plateaus) == len(schedulers) == len(
            self.optimizers
        ):
            raise InputError(
                "ReduceLROnPlateau must be the one scheduler of each optimizer"
            )
        self.groups: list[Group] = []
        self.table = ScheduleTable()
        # The objects have seen so many steps of the run already.
        self._done = self._reductions = 0
        self._last = self._per_epoch = 0

    def parameter_ids(self) -> set[int]:
        groups = (
            group for each in self.optimizers for group in each.param_groups
        )
        return {id(each) for group in groups for each in group["params"]}

    def complete(self, options: dict[str, Any], evaluates: bool) -> None:
        """Adds the options that do not depend on the run."""
        for key in (*_OF_OPTIMIZERS, *_OF_SCHEDULERS * bool(self.schedulers)):
            if key in options:
                raise InputError(
                    f"{key}= and the optimizer or scheduler object exclude each other"
                )
        if "lora" in options:
            raise InputError(
                "lora= adds parameters that the optimizer lacks; add the adapters "
                "to the module first, or give the optimizer by its name"
            )
        if self._plateaus and not evaluates:
            raise InputError(
                "ReduceLROnPlateau follows an evaluation; give eval_data"
            )
        if self._plateaus:
            options |= plateau.options_of(self._plateaus, options)

    def fingerprint(self) -> list[str]:
        """Returns digests of how far the objects have come, and of their settings."""
        ages = [
            count_updates(optimizer, each)
            for optimizer in self.optimizers
            for group in optimizer.param_groups
            for each in group["params"]
        ]
        ages += [getattr(x.own, "last_epoch", 0) for x in self.schedulers]
        settings: list[Any] = [
            (x.flags, x.scheduled(), list(x.parameters)) for x in self.groups
        ]
        for each in self.schedulers:
            members = getattr(each.own, "__dict__", {}).items()
            numbers = [x for x in members if isinstance(x[1], int | float)]
            settings.append((each.name, each.interval, numbers))
        return [digest_of([repr(ages)]), digest_of([repr(settings)])]

    def find_groups(self, names: Mapping[int, str]) -> None:
        self.groups = groups_of(self.optimizers, names)
        if not self.groups:
            raise InputError(
                "the optimizer has no parameter that the step trains; make it "
                "from the parameters of this module, and not of a copy"
            )

    def belongs_to(self, run: Run) -> bool:
        notes = run.notes.get("optimizer", {})
        return self.fingerprint() in (notes.get("start"), notes.get("result"))

    def plan(
        self, resumed: Run | None, last: int, per_epoch: int
    ) -> dict[str, Any]:
        """Fills the table up to step `last`, and returns the call's notes."""
        self._last, self._per_epoch = last, per_epoch
        notes = (
            self._continue(resumed)
            if resumed
            else {"start": self.fingerprint()}
        )
        # The program reduces the rates that the run began with.
        if self._done and (self._plateaus or self._done >= last):
            return notes
        if last > _MOST_SCHEDULED_STEPS and not all(
            x.counts_epochs or x.is_plateau for x in self.schedulers
        ):
            raise InputError(
                f"a scheduler runs ahead for at most {_MOST_SCHEDULED_STEPS} steps, "
                f"and the run has {last}; give fewer, or lr_schedule="
            )
        with self.running_ahead() as changes:
            for done in changes:
                row = {
                    k: x
                    for each in self.groups
                    for k, x in each.scheduled().items()
                }
                if not done:
                    row |= {
                        f"prior_updates.{x.number}": x.prior_updates
                        for x in self.groups
                    }
                self.table.add(done + 1, row | {"lr": row["lr.1"]})
        self._check_table()
        return notes

    @contextlib.contextmanager
    def running_ahead(self) -> Iterator[Iterator[int]]:
        with on_copies(
            self.schedulers, self.optimizers, self._module
        ) as copies:
            yield stepping(
                copies,
                self.optimizers,
                range(self._done, self._last),
                self._per_epoch,
            )

    def _continue(self, run: Run) -> dict[str, Any]:
        """A new process has the objects as they were at the start of the run."""
        now = self.fingerprint()
        notes: dict[str, Any] = run.notes.get("optimizer", {"start": now})
        if now != notes["start"] and now[:1] == notes.get("result", [])[:1]:
            self._done, self._reductions = notes["step"], notes["reductions"]
            self.table = ScheduleTable.read(run.accepted() / TABLE, self._done)
        elif now[0] != notes["start"][0]:
            raise InputError(
                f"the optimizer is neither as the run '{run.directory}' began nor as "
                "it ended; give restart=True or another run_dir"
            )
        return notes

    def _check_table(self) -> None:
        for name, column in self.table.values.items():
            limit = 1 if name.startswith(("momentum", "beta")) else float("inf")
            for step, value in zip(self.table.steps, column, strict=True):
                if not 0 <= value < limit:
                    what, _, number = name.partition(".")
                    raise InputError(
                        f"{what} of group {number or 1} is {value} in step {step}"
                    )
        for group in self.groups:
            momenta = self.table.values.get(f"momentum.{group.number}", ())
            if (
                any(momenta)
                and not all(momenta)
                and group.flags["optimizer"] != "muon"
            ):
                raise InputError(
                    "the momentum is 0 in some steps, in which PyTorch would skip "
                    "its buffer; let the schedule stay above 0"
                )

    def describe(self) -> Iterator[str]:
        rates = self.table.values["lr"]
        for each in self.schedulers:
            if each.is_plateau:
                continue
            unit = "epoch" if each.counts_epochs else "step"
            yield (
                f"schedule  {each.name} after each {unit}: the rate goes from "
                f"{rates[0]:.3g} to {rates[-1]:.3g}, and is at most {max(rates):.3g}"
            )
            if unit == "step" and self._is_meant_for_epochs(each.own):
                warnings.warn(
                    f"{each.name} acts after each step, but its numbers fit the "
                    "epochs; give scheduler_interval='epoch' if it is meant for these",
                    stacklevel=4,
                )

    def _is_meant_for_epochs(self, scheduler: Any) -> bool:
        spans = [
            getattr(scheduler, x, 0) for x in ("T_max", "T_0", "step_size")
        ]
        span = max(*spans, *getattr(scheduler, "milestones", ()))
        rates = self.table.values["lr"]
        vanishes = hasattr(scheduler, "gamma") and rates[-1] < 1e-8 * max(rates)
        return vanishes or (
            self._per_epoch > 1 and 0 < span <= self._last // self._per_epoch
        )

    def write(self, folder: Path, is_new: bool) -> None:
        self.table.write(folder / TABLE)
        if not is_new:
            return
        state = {
            k: x for group in self.groups for k, x in group.state().items()
        }
        notes = plateau.metadata_of(self._plateaus[0]) if self._plateaus else {}
        if state or notes:
            safetensors.torch.save_file(state, folder / STATE, notes)

    def options(self, folder: Path) -> dict[str, Any]:
        """`folder` has what `write` has written."""
        columns = self.table.columns()
        options = {
            "optimizer": self.groups[0].flags["optimizer"],
            "group": [
                x.rule(name, columns)
                for x in self.groups
                for name in x.parameters
            ],
            "schedule_table": (folder / TABLE).absolute(),
        }
        if (folder / STATE).exists():
            options["optimizer_state"] = (folder / STATE).absolute()
        return options

    def take_result(self, checkpoint: Path) -> dict[str, Any]:
        """Leaves the objects as a loop would, and returns further notes."""
        index = json.loads((checkpoint / "index.json").read_text())
        tensors = safetensors.torch.load_file(checkpoint / STATE)
        for group in self.groups if index["updates"] else ():
            prior = self.table.values.get(f"prior_updates.{group.number}", [0])
            group.take_state(tensors, int(prior[0]) + index["updates"])
        steps = range(self._done, index["step"] + 1)
        # Only the call after the last step has not been tried, and no run needs it.
        with contextlib.suppress(InputError):
            for _ in stepping(
                self.schedulers, self.optimizers, steps, self._per_epoch
            ):
                pass
        state = index.get("plateau", {})
        for each in self._plateaus if state else ():
            plateau.take_state(each, state, self._reductions)
        return {
            "result": self.fingerprint(),
            "step": index["step"],
            "reductions": state.get("reductions", 0),
        }
