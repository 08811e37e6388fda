# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Exports the step of a call of train(), rehearses it, and runs or resumes it.

If a callback changes what the ranks have, the run pauses, and is launched again
with the script's objects as they are then.
"""

import contextlib
import dataclasses
import functools
import os
import secrets
import warnings
import weakref
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ..digests import digest_of_weights
from ..driver import Resolved
from ..errors import InputError
from ..staging import scratch_in
from . import batch_checks
from .callbacks import Handler, Listener
from .change_log import PARAMETERS, ChangeLog, known_objects, refuse_lost
from .changes import Change, Watch, spell
from .datasets import Datasets
from .export import DATASETS, Export
from .process import Terminated, run_training
from .rehearsals import rehearse_step
from .resumption import Identity
from .runs import CHANGES, Notes, Run, index_of, read_metrics
from .script import Script
from .update_rehearsal import check_groups, rehearse_updates

# A module has seen the changes in the folder of this name, in this process.
_FOLLOWED: weakref.WeakKeyDictionary[Any, str] = weakref.WeakKeyDictionary()


class Call:
    def __init__(
        self,
        script: Script,
        keywords: Mapping[str, Any],
        resolved: Resolved,
        rehearses: bool,
    ) -> None:
        self._script, self._rehearses = script, rehearses
        self._identity_of = functools.partial(
            Identity, keywords=keywords, resolved=resolved
        )
        self._cleanup = contextlib.ExitStack()
        # These are the options that follow from the script's devices.
        self._chosen: dict[str, Any] = {}
        self._notes = Notes()
        # This is true once the call goes on from what a callback has changed.
        self._continues = False
        # The next launch takes this, if a callback asks for one.
        self._next: Export | None = None
        # The modules have the weights of this step, and a pause is staged for that.
        self._shown_step = self._staged_step = 0

    def run(self) -> dict[str, Any]:
        script = self._script
        with self._cleanup:
            for line in (*script.data.notes, *script.extent.describe()):
                script.say(line)
            export = self._export(script.data)
            self._chosen, lines = script.placement.choose(
                script.options, export.model, script.callbacks.see_state
            )
            for line in (*export.describe(), *lines):
                script.say(line)
            self._bind(export)
            found = self._identity_of(export).find_run()
            export = self._prepare(export, found)
            with (
                contextlib.nullcontext(found)
                if found
                else Run.create(export.file.stem)
            ) as run:
                self._notes.seed = self._identity_of(export).choose_seed(run)
                while following := self._train(export, run):
                    export, self._continues = following, True
        return self._metrics_of(run)

    def _export(self, data: Datasets) -> Export:
        # Files move from here to the run directory, so both are on one file system.
        folder = Path(self._script.options.get("run_dir", "."))
        scratch = self._cleanup.enter_context(scratch_in(folder))
        return Export(self._script, data, scratch)

    def _bind(self, export: Export) -> None:
        """Tests what needs no rehearsal, and gives each trained tensor its group."""
        export.scorer()
        export.write_data()
        if objects := self._script.objects:
            objects.find_groups(export.trained)
            check_groups(export, objects)
        batch_checks.check_division(export)
        if line := batch_checks.check_padding(export):
            self._script.say(line)

    # ---- Before the first launch ----------------------------------------------

    def _prepare(self, export: Export, run: Run | None) -> Export:
        script, objects = self._script, self._script.objects
        options = script.options
        if options.get("restart"):
            run = None
        checkpoint = run and run.last_checkpoint(options.get("checkpoint"))
        if objects and run and checkpoint:
            self._notes.optimizer = objects.locate_in(run)
        elif objects:
            self._notes.optimizer = {"start": objects.fingerprint()}
        if run and checkpoint and run.notes.changes:
            export = self._catch_up(export, run, checkpoint)
        elif script.callbacks.see_state:
            self._notes.changes = CHANGES + secrets.token_hex(4)
        _FOLLOWED[script.module] = self._notes.changes
        if objects:
            if options.get("resume", "auto") != "auto" and any(
                x.prior_updates for x in objects.groups
            ):
                raise InputError(
                    "resume= brings the optimizer's state; give a new optimizer"
                )
            self._plan(export, run if checkpoint else None)
            for line in objects.describe():
                script.say(line)
        if not (run and run.notes.graph == export.graph):
            batch_checks.check_joining(export)
            if self._rehearses:
                batch_checks.check_order(export)
                if objects and not checkpoint:
                    script.say(rehearse_updates(export, objects))
                script.say(
                    rehearse_step(export, None if checkpoint else objects)
                )
        return export

    def _plan(self, export: Export, run: Run | None) -> None:
        """Writes the schedule of a new run, or of the rest of `run`."""
        script, objects = self._script, self._script.objects
        assert objects
        # No run goes back behind a pause, at which the groups may have changed.
        is_past = self._continues and not objects.plateaus
        changed = objects.plan(
            run.accepted() if run and not is_past else None,
            script.extent.last_step(),
            script.extent.per_epoch,
            export.recipe.root,
        )
        if changed:
            fault = (
                f"the scheduler changes {spell(changed)}, which a compiled step "
                "would not follow; give the step function a parameter `step`, "
                "or change it in a callback"
            )
            if script.is_strict:
                raise InputError(f"{fault}, or pass strict=False")
            warnings.warn(fault, stacklevel=2)
        objects.write(export.scratch, is_new=not run)

    def _catch_up(self, export: Export, run: Run, checkpoint: Path) -> Export:
        """Repeats in a new process what the run's callbacks have changed."""
        script, notes = self._script, run.notes
        self._notes.changes = notes.changes
        log = self._log_of(run)
        log.rewind(index_of(checkpoint))
        if log.is_empty() or _FOLLOWED.get(script.module) == notes.changes:
            return export
        model = run.folder_of(notes.model) / export.file.name
        export.load_weights(model, checkpoint)
        if lost := log.replay(export):
            if script.is_strict:
                refuse_lost(lost, run.directory)
        log.restore_objects(export)
        self._continues = True
        export = self._export(script.open_data())
        self._bind(export)
        return export

    # ---- One launch -----------------------------------------------------------

    def _log_of(self, run: Run) -> ChangeLog:
        return ChangeLog(run.folder_of(self._notes.changes))

    def _train(self, export: Export, run: Run) -> Export | None:
        """Returns the export of the next launch, if a callback needs one."""
        before, own = run.notes, self._identity_of(export).notes()
        notes = self._notes = dataclasses.replace(
            own,
            seed=self._notes.seed,
            optimizer=self._notes.optimizer,
            changes=self._notes.changes,
        )
        is_same_run = notes.changes and notes.changes == before.changes
        model_step = self._log_of(run).model_step() if is_same_run else 0
        if is_same_run:
            first = {x: getattr(before, x) for x in ("call", "graph", "start")}
            notes.first = before.first or first
        # A run is known by the weights that it started from, so it keeps its
        # export if the module has nothing newer than the run's own result.
        model = run.folder_of(before.model) / export.file.name
        keeps_export = (
            before.graph == export.graph
            and model_step <= before.model_step
            and model.exists()
            and (
                self._continues
                or (
                    export.weights == before.result
                    and not export.options.get("restart")
                )
            )
        )
        if keeps_export:
            for file in export.scratch.glob(f"{export.file.name}*"):
                file.unlink()
        with run.offering(export.scratch) as folder:
            notes.result = export.weights
            if keeps_export:
                notes.model, notes.start = before.model, before.start
            else:
                notes.model, notes.start = folder.name, export.weights
                model = folder / export.file.name
            notes.model_step = model_step
            notes.write(folder)
            launch = _Launch(export, run, folder, model)
            return None if self._launch(launch) else self._next

    def _options_of(self, launch: "_Launch") -> dict[str, Any]:
        script = self._script
        options = self._chosen | launch.export.options
        dropped = ["run_dir", "validation_split"]
        if script.objects:
            options |= script.objects.options(launch.folder)
            options |= script.extent.as_options()
        if own := script.callbacks.options(bool(script.objects)):
            options |= own | {"callback_dir": launch.callbacks.absolute()}
        if self._notes.changes and (
            pause := self._log_of(launch.run).last_pause()
        ):
            options["amend"] = pause
        if self._continues:
            dropped += ["restart", "resume"]
            options["if_finished"] = "note"
        return {k: x for k, x in options.items() if k not in dropped}

    def _launch(self, launch: "_Launch") -> bool:
        """Returns False if a callback has paused the run."""
        export, run, seed = launch.export, launch.run, self._notes.seed or 0
        words = [launch.model, "--run-dir", run.directory, f"--seed={seed}"]
        for key in export.data.datasets:
            flag = key.replace("_", "-")
            words.append(f"--{flag}={launch.folder / DATASETS}:{key}")
        options = self._options_of(launch)
        show = functools.partial(self._show_state, launch)
        handlers: dict[str, Handler] = {"epoch": show, "step": show}
        if scorer := export.scorer():
            handlers["metrics"] = dataclasses.replace(scorer, seed=seed)
        listener = Listener(launch.callbacks, handlers)
        answer = listener.answer if "callback_dir" in options else None

        saved = Path(options.get("save", run.directory / "weights"))
        saved_before, self._next = _time_of_weights(saved), None
        self._staged_step = 0
        try:
            has_ended = run_training(words, options, answer)
        except (KeyboardInterrupt, Terminated, RuntimeError) as error:
            if isinstance(error, RuntimeError) and not listener.failure:
                raise
            if _time_of_weights(saved) != saved_before:
                self._take_result(launch, goes_on=True)
            if not listener.failure:
                raise
        finally:
            listener.close()
        if listener.failure:
            raise listener.failure
        if self._staged_step:
            checkpoint = run.last_checkpoint(options.get("checkpoint"))
            if (
                not checkpoint
                or index_of(checkpoint)["step"] < self._staged_step
            ):
                raise RuntimeError(
                    f"the run could not save step {self._staged_step}, after which "
                    "a callback has changed it; check the disk"
                )
            self._log_of(run).commit_pause(self._staged_step)
        if has_ended:
            self._take_result(launch, goes_on=False)
        return has_ended

    def _take_weights(self, launch: "_Launch", source: Path | None) -> None:
        """Without a `source`, the modules have them already."""
        if source:
            launch.export.load_weights(launch.model, source)
        self._notes.result = digest_of_weights(launch.export.recipe.root)
        self._notes.write(launch.folder)

    def _take_objects(
        self, folder: Path, index: Mapping[str, Any], goes_on: bool
    ) -> None:
        if objects := self._script.objects:
            notes = objects.catch_up(folder, index, goes_on)
            self._notes.optimizer = (self._notes.optimizer or {}) | notes

    def _take_result(self, launch: "_Launch", goes_on: bool) -> None:
        options = self._script.options
        checkpoint = launch.run.last_checkpoint(options.get("checkpoint"))
        index = index_of(checkpoint) if checkpoint else {}
        # What the last callback has done to the weights stays, as after a loop.
        is_shown = index.get("step") == self._shown_step > 0
        is_kept = is_shown and "best" not in index
        self._take_weights(launch, None if is_kept else launch.run.directory)
        if checkpoint:
            self._take_objects(checkpoint, index, goes_on)
            self._notes.write(launch.folder)
        self._identity_of(launch.export).remember_seed(self._notes.seed or 0)

    def _metrics_of(self, run: Run) -> dict[str, Any]:
        default = run.directory / "metrics.jsonl"
        metrics = Path(self._script.options.get("metrics", default))
        return read_metrics(metrics) | {"run_dir": os.fspath(run.directory)}

    # ---- While the ranks wait -------------------------------------------------

    def _show_state(
        self, launch: "_Launch", folder: Path, request: dict[str, Any]
    ) -> dict[str, Any]:
        """Calls the script's callbacks, and returns the reply to the run."""
        script, export, step = self._script, launch.export, request["step"]
        self._take_objects(folder, request, goes_on=True)
        self._take_weights(launch, folder)
        self._shown_step = step
        watch, known = Watch(export), known_objects(export)
        with script.placement.on_devices():
            for callback in script.callbacks.due(request).values():
                callback(script.wrapped, self._metrics_of(launch.run))
        change = watch.change()
        if not change.names():
            return {}
        is_last = step == script.extent.last_step()
        if is_last:
            change.is_of_model |= bool(change.edits["step"])
        else:
            self._follow(launch, change, request["averaged"])
        log = self._log_of(launch.run)
        log.add(step, change, known)
        if change.needs_pause:
            log.stage_pause(step, change, self._next or export, folder)
            self._staged_step = step
            self._take_objects(folder, request, goes_on=True)
            self._take_weights(launch, None)
        if self._next:
            again = ", and is compiled again" * change.is_of_model
            script.say(
                f"changed   {spell(change.names())} after step {step}; the run "
                f"takes that over{again}"
            )
        return {"pause": bool(self._next)}

    def _follow(
        self, launch: "_Launch", change: Change, is_averaged: bool
    ) -> None:
        """Prepares the next launch, if the change matters to the ranks."""
        script, old = self._script, launch.export
        _check_change(script, change, is_averaged)
        if not (change.needs_pause or change.edits["step"]):
            return
        data = script.open_data() if change.is_of_data else old.data
        if change.is_of_data and not script.extent.fits(data):
            raise InputError(
                "a callback has changed the length of the data or the size of "
                "their batches; do that between two calls of train()"
            )
        export = self._export(data)
        change.is_of_model |= export.graph != old.graph
        if not change.needs_pause:
            for file in export.scratch.iterdir():
                file.unlink()
            return
        _check_change(script, change, is_averaged)
        self._bind(export)
        self._continues = True
        if script.objects:
            self._plan(export, launch.run)
        if self._rehearses and export.operators != old.operators:
            script.say(rehearse_step(export, None))
        self._next = export


@dataclasses.dataclass
class _Launch:
    export: Export
    run: Run
    # This has the inputs and the notes of the launch.
    folder: Path
    model: Path

    @property
    def callbacks(self) -> Path:
        return self.folder / "callbacks"


def _check_change(script: Script, change: Change, is_averaged: bool) -> None:
    objects, obstacle = script.objects, ""
    if "lora" in script.options and (change.tensors or change.is_of_model):
        obstacle = "with lora=, a callback sees the adapters merged"
    elif is_averaged and (change.tensors or change.flags):
        obstacle = "with ema=, gossip or DiLoCo, a callback sees an average"
    elif is_averaged and change.is_of_optimizer and "ema" not in script.options:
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


def _time_of_weights(folder: Path) -> int | None:
    file = folder / PARAMETERS
    return file.stat().st_mtime_ns if file.exists() else None
