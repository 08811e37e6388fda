# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Hands a script's optimizers and schedulers to a run, and gives them its end."""

import contextlib
import copy
import dataclasses
import functools
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path
from typing import Any

import safetensors.torch

from ..digests import digest_of
from ..errors import InputError
from ..exporting.snapshot import Snapshot, paths_in
from ..lines import Routine
from ..options import TrainOptions
from ..rehearsal.outcome import Tensors
from . import plateau
from .optimizers import Group, check, count_updates, groups_of, is_state
from .runs import Run
from .schedule_table import ScheduleTable
from .schedule_units import may_count_epochs
from .schedulers import Scheduler, on_copies, stepping

TABLE, STATE = "schedule.csv", "optimizer.safetensors"
_MOST_SCHEDULED_STEPS = 10_000_000


def as_list(given: Any) -> list[Any]:
    if given is None:
        return []
    return list(given) if isinstance(given, list | tuple) else [given]


@dataclasses.dataclass
class Position:
    """The objects have seen so much of the run already."""

    step: int = 0
    reductions: int = 0
    # Loss scaling skips some steps. Version 0.3.0 did not note this count.
    updates: int | None = None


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
        self.plateaus = [each.own for each in schedulers if each.is_plateau]
        if self.plateaus and not len(self.plateaus) == len(schedulers) == len(
            self.optimizers
        ):
            raise InputError(
                "ReduceLROnPlateau must be the one scheduler of each optimizer"
            )
        self.groups: list[Group] = []
        self.table = ScheduleTable()
        self.position = Position()
        self._held: list[Callable[[], None]] = []
        self._last = self._per_epoch = 0
        self._eval_every: int | str = "epoch"
        self._plateau_metric = ""

    def parameter_ids(self) -> set[int]:
        groups = (
            group for each in self.optimizers for group in each.param_groups
        )
        return {id(each) for group in groups for each in group["params"]}

    def complete(
        self, options: TrainOptions, kinds: Mapping[str, str], evaluates: bool
    ) -> TrainOptions:
        """Returns `options` with those of the objects that suit any run.

        `kinds` has the group of each option. The objects say all that the options
        of two groups would.
        """
        replaced = ["optimizer", *["schedule"] * bool(self.schedulers)]
        for key in options.flags:
            if kinds.get(key) in replaced:
                raise InputError(
                    f"{key}= and the optimizer or scheduler object exclude each other"
                )
        if options.unfreeze:
            raise InputError(
                "unfreeze= trains parameters that the optimizer lacks; call "
                "requires_grad_() on them, and give them to the optimizer"
            )
        if options.lora:
            raise InputError(
                "lora= adds parameters that the optimizer lacks; add the adapters "
                "to the module first, or give the optimizer by its name"
            )
        if self.plateaus and not evaluates:
            raise InputError(
                "ReduceLROnPlateau follows an evaluation; give eval_data"
            )
        if self.plateaus:
            options |= plateau.flags_of(self.plateaus, options)
            self._eval_every = options.eval_every or "epoch"
            self._plateau_metric = str(options.plateau_metric)
        return options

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

    def find_groups(self, trained: Tensors) -> None:
        """`trained` has the tensors that the program trains, by their names."""
        check(self.optimizers)
        self.groups = groups_of(self.optimizers, trained)
        if not self.groups:
            raise InputError(
                "the optimizer has no parameter that the step trains; make it "
                "from the parameters of this module, and not of a copy"
            )
        for name in trained:
            if set(name) & set("*?"):
                raise InputError(
                    f"the parameter '{name}' cannot get a group of its own, since "
                    "* and ? in a name stand for others too; rename it"
                )

    def belongs_to(self, run: Run) -> bool:
        notes = run.notes.optimizer or {}
        return self.fingerprint() in (notes.get("start"), notes.get("result"))

    def locate_in(self, run: Run) -> dict[str, Any]:
        """Finds how far the objects are in a run, and returns its notes on them.

        A new process has the objects as they were at the start.
        """
        now = self.fingerprint()
        notes: dict[str, Any] = run.notes.optimizer or {"start": now}
        if now != notes["start"] and now[:1] == notes.get("result", [])[:1]:
            self.position = Position(
                notes["step"], notes["reductions"], notes.get("updates")
            )
        elif now[0] != notes["start"][0]:
            raise InputError(
                f"the optimizer is neither as the run '{run.directory}' began nor as "
                "it ended; give restart=True or another run_dir"
            )
        return notes

    def plan(
        self, earlier: Path | None, last: int, per_epoch: int, step: Any
    ) -> list[str]:
        """Fills the table up to step `last`, after the rows in folder `earlier`.

        Returns what the schedulers change of all that the module `step` reaches.
        """
        self._last, self._per_epoch = last, per_epoch
        done, changed = self.position.step, []
        self.table = ScheduleTable()
        if earlier and done:
            self.table = ScheduleTable.read(earlier / TABLE, done)
        # The program reduces the rates that the run began with.
        if not (self.table.steps and (self.plateaus or done >= last)):
            changed = self._run_ahead(step)
        updates = self.position.updates if done else 0
        for each in self.groups if updates is not None else ():
            prior = each.updates_before(updates or 0)
            self.table.fill(f"prior_updates.{each.number}", prior)
        self._check_table()
        return changed

    def _run_ahead(self, step: Any) -> list[str]:
        if self._last > _MOST_SCHEDULED_STEPS and not all(
            x.counts_epochs or x.is_plateau for x in self.schedulers
        ):
            raise InputError(
                f"a scheduler runs ahead for at most {_MOST_SCHEDULED_STEPS} steps, "
                f"and the run has {self._last}; give fewer, or lr_schedule="
            )
        steps = range(self.position.step, self._last)
        start = Snapshot({"": self._module, "step": step})
        versions = {n: _version(x) for n, x in start.tensors().items()}
        with on_copies(self.schedulers, self.optimizers, self._module) as twins:
            for done in stepping(
                twins, self.optimizers, steps, self._per_epoch
            ):
                row = {
                    k: x for y in self.groups for k, x in y.scheduled().items()
                }
                first = done + 1 if self.table.steps else 1
                self.table.add(first, row | {"lr": row["lr.1"]})
            changed = paths_in(start.edits())
        start.restore()
        changed += (
            n for n, x in start.tensors().items() if _version(x) != versions[n]
        )
        # A step cannot read a rate unnoticed, though it may reach the groups.
        return [x for x in changed if not x.endswith("['lr']")]

    def _check_table(self) -> None:
        for name, column in self.table.values.items():
            limit = 1 if name.startswith(("momentum", "beta")) else float("inf")
            for step, value in zip(self.table.steps, column, strict=True):
                if not (0 <= value < limit or name.startswith("prior")):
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
            yield Routine(
                f"schedule  {each.name} after each {unit}: the rate goes from "
                f"{rates[0]:.3g} to {rates[-1]:.3g}, and is at most {max(rates):.3g}"
            )

    def check_intervals(self) -> None:
        """Refuses to step a scheduler after each step if its numbers may be epochs."""
        # Otherwise both intervals give the same settings.
        matters = self._per_epoch > 1 and any(
            min(each) < max(each) for each in self.table.values.values()
        )
        for each in self.schedulers if matters else ():
            is_open = each.is_assumed and not (
                each.counts_epochs or each.is_plateau
            )
            if is_open and may_count_epochs(each.own, self._last, self.table):
                raise InputError(
                    f"{each.name} would act after each step, but its numbers may "
                    'be epochs; pass scheduler_interval="epoch", or "step" if '
                    "the loop steps it after each batch"
                )

    def only_of(self, names: Collection[str]) -> "Optimization":
        """Returns the same translation for some of the parameters."""
        twin = copy.copy(self)
        twin.groups = [copy.copy(each) for each in self.groups]
        for each in twin.groups:
            every = each.parameters.items()
            each.parameters = {n: x for n, x in every if n in names}
        return twin

    def state(self) -> Tensors:
        return {k: x for each in self.groups for k, x in each.state().items()}

    def state_in_place_of(self, old: Tensors) -> Tensors:
        """Returns the state, with zeros for what it has lost of an `old` one."""
        zeros = {n: x.zero_() for n, x in old.items() if is_state(n)}
        return zeros | self.state()

    def write(self, folder: Path, is_new: bool) -> None:
        self.table.write(folder / TABLE)
        if not is_new:
            return
        state = {name: x for name, x in self.state().items() if x.any()}
        notes = plateau.metadata_of(self.plateaus[0]) if self.plateaus else {}
        if state or notes:
            safetensors.torch.save_file(state, folder / STATE, notes)

    def flags(self, folder: Path) -> dict[str, Any]:
        """`folder` has what `write` has written."""
        columns = self.table.columns()
        flags = {
            "optimizer": self.groups[0].flags["optimizer"],
            "group": [
                x.rule(name, columns)
                for x in self.groups
                for name in x.parameters
            ],
            "schedule_table": (folder / TABLE).absolute(),
        }
        if (folder / STATE).exists():
            flags["optimizer_state"] = (folder / STATE).absolute()
        return flags

    def take_state(self, folder: Path, updates: int) -> list[str]:
        """`folder` has the state after so many updates of the run.

        Returns the names of the states that belong to no group.
        """
        tensors = safetensors.torch.load_file(folder / STATE) if updates else {}
        for group in self.groups:
            prior = self.table.values.get(f"prior_updates.{group.number}", [0])
            group.take_state(tensors, int(prior[0]) + updates)
        return list(filter(is_state, tensors))

    def catch_up(
        self,
        folder: Path,
        index: Mapping[str, Any],
        is_within_epoch: bool = False,
        history: Collection[Mapping[str, Any]] = (),
    ) -> None:
        """Leaves the objects as a loop would.

        `index` has the counters of the state in `folder`, as a checkpoint does.
        With `is_within_epoch`, schedulers of epochs wait for `end_epoch`, and
        `history` has the lines of the run's metrics.
        """
        before, step = self.position, index["step"]
        if step != before.step and (
            rest := self.take_state(folder, index["updates"])
        ):
            raise RuntimeError(
                f"'{rest[0]}' of '{folder / STATE}' belongs to no parameter of "
                "the optimizer; this is a fault of Partita, please report it"
            )
        self.position = Position(step, before.reductions, index["updates"])
        # A loop calls a function only when its step begins.
        functions = [x for x in self.schedulers if x.is_function]
        holds = is_within_epoch and step != before.step
        held = [
            each
            for each in self.schedulers
            if holds and each.counts_epochs and not each.is_function
        ]
        self._step(
            self.schedulers, range(before.step, step + 1), functions + held
        )
        rest_of_epoch = range(step - 1, step + 1)
        self._held = [
            functools.partial(self._step, held, rest_of_epoch, [])
        ] * bool(held)
        if self.plateaus and "plateau" in index:
            follow = functools.partial(self._follow_plateaus, index["plateau"])
            if (
                holds
                and self._eval_every == "epoch"
                and not step % self._per_epoch
            ):
                since = self._replay_plateaus(history, before.step)
                self._held.append(functools.partial(follow, since))
            else:
                follow(before.step)

    def end_epoch(self) -> bool:
        """Returns False if no scheduler has waited for this."""
        held, self._held = self._held, []
        for each in held:
            each()
        return bool(held)

    def _replay_plateaus(
        self, history: Collection[Mapping[str, Any]], since: int
    ) -> int:
        """Steps through the evaluations before the latest, which the run's state
        has taken in already. Returns the step of the last of them."""
        for step, value in plateau.values_in(history, self._plateau_metric):
            if since < step < self.position.step:
                self.position.reductions += plateau.step(self.plateaus, value)
                since = step
        return since

    def _follow_plateaus(self, state: dict[str, Any], since: int) -> None:
        is_by_epoch = self._eval_every == "epoch"
        every = self._per_epoch if is_by_epoch else int(self._eval_every)
        for each in self.plateaus:
            each.last_epoch += self.position.step // every - since // every
            plateau.take_state(each, state, self.position.reductions)
        self.position.reductions = state["reductions"]

    def _step(
        self,
        schedulers: list[Scheduler],
        steps: range,
        waiting: list[Scheduler],
    ) -> None:
        # Only the call after the last step has not been tried, and no run needs it.
        with contextlib.suppress(InputError):
            for _ in stepping(
                schedulers, self.optimizers, steps, self._per_epoch, waiting
            ):
                pass

    def notes(self) -> dict[str, Any]:
        """Returns what tells a later call that it has these very objects."""
        return {"result": self.fingerprint()} | vars(self.position)


def _version(tensor: Any) -> int:
    return 0 if tensor.is_inference() else int(tensor._version)
