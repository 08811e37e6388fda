# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Calls a script's callbacks while the ranks wait, and follows what they change.

If that matters to the ranks, the run pauses. It is launched again with the
script's objects as they are then.
"""

import dataclasses
import functools
from pathlib import Path
from typing import Any

from ..errors import InputError
from ..lines import Routine
from .callback_state import AFTER_METRICS, AFTER_STEP, CallbackState
from .callbacks import Handler, Scorer, ends_run
from .change_log import known_objects
from .changes import Change, Watch, spell
from .datasets import Tensors
from .export import Export
from .launch import Launch
from .preparation import Preparation
from .rehearsals import rehearse_step
from .runs import index_of
from .script import Script


@dataclasses.dataclass
class Inspection:
    """Answers the requests of one launch."""

    launch: Launch
    preparation: Preparation
    state: CallbackState
    # The next launch takes this, if a callback asks for one.
    following: Export | None = None
    _staged_step: int = 0
    _answered_step: int = 0
    # A callback has ended the run after this step.
    _last_step: int | None = None

    def handlers(self) -> dict[str, Handler]:
        """Returns a function for each event."""
        launch = self.launch
        handlers: dict[str, Handler] = {"epoch": self._show, "step": self._show}
        if scorer := launch.export.scorer():
            scorer = dataclasses.replace(scorer, seed=launch.notes.seed)
            handlers["metrics"] = functools.partial(self._score, scorer)
        return handlers

    def _score(
        self, scorer: Scorer, folder: Path, request: dict[str, Any]
    ) -> dict[str, Any]:
        reply = scorer(folder, request)
        # The state of a step that is repeated has been recorded already.
        if (step := request["step"]) > self._answered_step:
            self.state.record(self.launch.export, (step, AFTER_METRICS))
        return reply

    def _reply(self, step: int) -> dict[str, Any]:
        pauses = step == self._staged_step and bool(self.following)
        return {"pause": pauses, "end": step == self._last_step}

    def _show(self, folder: Path, request: dict[str, Any]) -> dict[str, Any]:
        launch, export, step = self.launch, self.launch.export, request["step"]
        script = export.script
        # A run that has lost a host repeats steps, and a loop's callbacks do not.
        if step <= self._answered_step or (
            script.objects and step < script.objects.position.step
        ):
            return self._reply(step)
        shown = export.load_weights(launch.model, folder)
        launch.shown_step, known = step, known_objects(export)
        changes = self._call_back(folder, request, shown)
        change = functools.reduce(Change.extend, changes.values(), Change())
        _check_change(script, change, request["averaged"])
        # Weights that a callback sets before it ends the run are its result.
        ends = step == self._last_step and not change.tensors
        if ends or step == script.extent.last_step():
            change.is_of_model |= change.needs_trace
        elif change.names():
            self._follow(change, request["averaged"])
            if "on_step_end" in changes and self.following and not self._last_step:
                self._check_order(step, changes["on_step_end"], change)
        if change.names():
            launch.log.add(step, change, known)
        self.state.record(self.following or export, (step, AFTER_STEP))
        if change.needs_pause:
            launch.log.stage_pause(
                step, change, self.following or export, folder
            )
            launch.note_state()
            self._staged_step = step
        if self.following:
            again = ", and is compiled again" * change.is_of_model
            script.say(
                Routine(
                    f"changed   {spell(change.names())} after step {step}; "
                    f"the run takes that over{again}"
                )
            )
        self._answered_step = step
        return self._reply(step)

    def commit(self) -> None:
        """Keeps the last change for further launches, once this one has ended."""
        if not self._staged_step:
            return
        checkpoint = self.launch.last_checkpoint()
        if not checkpoint or index_of(checkpoint)["step"] < self._staged_step:
            raise RuntimeError(
                f"the run could not save step {self._staged_step}, after which a "
                "callback has changed it; check the disk"
            )
        self.launch.log.commit_pause(self._staged_step)

    def _call_back(
        self, folder: Path, request: dict[str, Any], shown: Tensors
    ) -> dict[str, Change]:
        """`shown` has the values that the modules have just been given."""
        launch, script = self.launch, self.launch.export.script
        objects, due = script.objects, script.callbacks.due(request)
        changes: dict[str, Change] = {}
        if objects:
            history = launch.metrics()["history"] if objects.plateaus else ()
            objects.catch_up(folder, request, "on_step_end" in due, history)
        launch.note_state()
        has_same_weights = True
        for name, callback in due.items():
            watch = Watch(launch.export, shown if has_same_weights else {})
            try:
                with script.placement.on_devices():
                    ends = ends_run(callback, script.wrapped, launch.metrics())
                changes[name] = watch.change()
            finally:
                has_same_weights &= name in changes and not changes[name].names()
                if objects and objects.end_epoch():
                    launch.note_state(has_same_weights)
            if ends:
                self._last_step = request["step"]
                script.say(
                    Routine(f"ended     by {name} after step {self._last_step}")
                )
                break
        return changes

    def _check_order(self, step: int, early: Change, whole: Change) -> None:
        """A run evaluates before `on_step_end`, and a loop may do so after it."""
        script = self.launch.export.script
        matters = early.tensors or (early.needs_trace and whole.is_of_model)
        if not matters or self.launch.metrics().get("eval_after_step") != step:
            return
        script.refuse(
            f"on_step_end has changed {spell(early.names())} after the "
            f"evaluation of step {step}, which has not seen that. Make the "
            "change at another step or in on_epoch_end"
        )

    def _follow(self, change: Change, is_averaged: bool) -> None:
        """Prepares the next launch, if the change matters to the ranks."""
        old, preparation = self.launch.export, self.preparation
        script = old.script
        data = script.reopen_data() if change.is_of_data else old.data
        if not (change.needs_pause or change.needs_trace):
            return
        export = preparation.export(data)
        change.is_of_model |= export.graph != old.graph
        change.is_of_model |= export.trained.keys() != old.trained.keys()
        if not change.needs_pause:
            for file in export.scratch.iterdir():
                file.unlink()
            return
        _check_change(script, change, is_averaged)
        preparation.complete(export)
        if script.objects:
            preparation.plan(export, self.launch.folder, is_changed=True)
        if preparation.rehearses and export.operators != old.operators:
            script.say(rehearse_step(export, None))
        self.following = export


def _check_change(script: Script, change: Change, is_averaged: bool) -> None:
    objects, obstacle = script.objects, ""
    if script.options.lora and (change.tensors or change.is_of_model):
        obstacle = "with lora=, a callback sees the adapters merged"
    elif is_averaged and (change.tensors or change.flags):
        obstacle = "with ema=, gossip or DiLoCo, a callback sees an average"
    elif is_averaged and change.is_of_optimizer and script.options.ema is None:
        obstacle = "with gossip or DiLoCo, each replica has its own optimizer"
    elif (
        objects
        and objects.plateaus
        and (change.is_of_optimizer or change.flags)
    ):
        obstacle = "the run steps ReduceLROnPlateau itself"
    if obstacle:
        raise InputError(
            f"a callback has changed {spell(change.names())}, which the run "
            f"cannot follow: {obstacle}. Make that change between two calls of "
            "train()"
        )
