# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Exports the step of a call of train(), rehearses it, and runs or resumes it."""

import contextlib
import dataclasses
import functools
import secrets
import weakref
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from ..driver import Resolved
from ..errors import InputError
from ..lines import Routine
from ..options import TrainOptions
from ..status import Status
from ..targets import attention_options
from . import batch_checks, reader_checks
from .callback_state import CallbackState
from .change_log import ChangeLog, refuse_lost
from .data_loaders import DataLoaders
from .entries import Entries, add_entries
from .export import Export
from .inspection import Inspection
from .launch import Launch
from .notes import CHANGES, Notes
from .preparation import Preparation
from .process import RunError
from .rehearsals import rehearse_step
from .resumption import Identity, has_one_shape
from .runs import Run, index_of
from .script import Script
from .update_rehearsal import rehearse_updates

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
        self._script, self._config = script, keywords.get("config")
        self._identity_of = functools.partial(
            Identity, keywords=keywords, resolved=resolved
        )
        self._preparation = Preparation(
            script, rehearses, contextlib.ExitStack()
        )
        self._notes = Notes()
        # This is true once the call goes on from what a callback has changed.
        self._continues = False
        # This is true once the run is known to be the one that the call means.
        self._is_own_run = bool(script.options.named_checkpoints)
        # The run had done so many steps when it last met an unseen shape.
        self._unseen_after = -1

    def run(self) -> dict[str, Any]:
        script, preparation = self._script, self._preparation
        with preparation.cleanup as cleanup:
            reader_checks.check_indexing(script)
            export, chosen = self._export()
            run = self._identity_of(export).find_run()
            resumed = None if script.options.restart else run
            # A run goes on as it began, unless the call says otherwise.
            is_bound = resumed and has_one_shape(resumed)
            if is_bound and not script.wishes.max_shapes and script.extent.take_one_shape():
                export, chosen = self._export()
            if not resumed:
                reader_checks.check_place(script)
            else:
                self._is_own_run |= self._identity_of(export).vouches_for(resumed)
            is_current = self._has_finished(resumed)
            export = self._prepare(export, resumed)
            run = run or cleanup.enter_context(Run.create(export.file.stem))
            seed = self._notes.seed = self._identity_of(export).choose_seed(run)
            state = self._restore_callbacks(export, run, is_current)
            cleanup.push(lambda error, *_: state.note_end(bool(error)))
            while True:
                entries = add_entries(export, seed, self._steps_done(run))
                with self._offering(export, run, entries) as launch:
                    inspection = Inspection(launch, preparation, state)
                    options = chosen | self._options_of(export, run).flags
                    try:
                        has_ended = launch.start(
                            options | entries.flags, inspection.handlers()
                        )
                    except RunError:
                        if not self._is_unseen_shape(launch.status()):
                            raise
                    else:
                        inspection.commit()
                        if has_ended or not inspection.following:
                            break
                self._continues = self._is_own_run = True
                export = inspection.following or self._export_again(run)
            self._identity_of(export).remember_seed(seed)
            reader_checks.remember_data(script)
            return launch.metrics()

    def _export(self) -> tuple[Export, TrainOptions]:
        """Also returns the options that the script's devices have chosen."""
        script, preparation = self._script, self._preparation
        for line in (*script.data.notes, *script.extent.describe()):
            script.say(line)
        export = preparation.export(script.data)
        chosen, lines = script.placement.choose(script.options)
        chosen |= attention_options({**chosen, **script.options.flags})
        for line in (*export.describe(), *lines):
            script.say(line)
        try:
            preparation.complete(export)
        except batch_checks.PaddingError as error:
            data = script.data
            if not (isinstance(data, DataLoaders) and data.may_forgo_padding()):
                raise
            script.say(f"note: {error.reason}, so each batch keeps its shape")
            script.forgo_padding(error.reason)
            export = preparation.export(script.data)
            preparation.complete(export)
        if not script.sums_samples and batch_checks.check_joining(export):
            script.sums_samples = True
            export = preparation.export(script.data)
            preparation.complete(export)
            parts = export.recipe.parts
            script.say(Routine(f"step      averages the sums of {parts} batches"))
        return export, TrainOptions(chosen)

    def _has_finished(self, run: Run | None) -> bool:
        """True if an earlier call with this module has taken the run to its end."""
        followed = _FOLLOWED.get(self._script.module)
        return bool(run and followed == run.notes.changes and run.is_finished())

    def _restore_callbacks(
        self, export: Export, run: Run, is_current: bool
    ) -> CallbackState:
        name, options = self._notes.changes, self._script.options
        state = CallbackState(export, run, run.folder_of(name))
        checkpoint = run.last_checkpoint(options.checkpoint)
        if checkpoint and name and name == run.notes.changes:
            index = ChangeLog(run.folder_of(name)).as_amended(index_of(checkpoint))
            state.restore(export, index, is_current)
        return state

    def _steps_done(self, run: Run) -> int:
        options = self._script.options
        checkpoint = run.last_checkpoint(options.checkpoint)
        is_new = options.restart and not self._continues
        return index_of(checkpoint)["step"] if checkpoint and not is_new else 0

    def _is_unseen_shape(self, status: Status) -> bool:
        """True if a scan from the checkpoint on may find the batch's shape."""
        if status.cause != "unseen-shape" or status.step <= self._unseen_after:
            return False
        self._unseen_after = status.step
        # A stream has no length, and may end with a short batch.
        return self._script.data.is_irregular or not self._script.data.length()

    def _export_again(self, run: Run) -> Export:
        script, preparation = self._script, self._preparation
        script.say(Routine("shapes    one more, which lay beyond the scan"))
        export = preparation.export(script.reopen_data())
        preparation.complete(export)
        if script.objects:
            preparation.plan(export, run.accepted(), is_changed=False)
        return export

    def _prepare(self, export: Export, run: Run | None) -> Export:
        """Plans and rehearses a new run, or what is left of `run`."""
        script, objects = self._script, self._script.objects
        checkpoint = run and run.last_checkpoint(script.options.checkpoint)
        resumed = run if checkpoint else None
        if objects:
            start = {"start": objects.fingerprint()}
            self._notes.optimizer = (
                objects.locate_in(resumed) if resumed else start
            )
        if run and checkpoint and run.notes.changes:
            export = self._catch_up(export, run, checkpoint)
        elif script.callbacks.by_name():
            self._notes.changes = CHANGES + secrets.token_hex(4)
        _FOLLOWED[script.module] = self._notes.changes
        if objects:
            if self._resumes_another(resumed) and any(
                x.prior_updates for x in objects.groups
            ):
                raise InputError(
                    "resume= brings the optimizer's state; give a new optimizer"
                )
            earlier = resumed.accepted() if resumed else None
            self._preparation.plan(export, earlier, self._continues)
            # A run goes on with the interval that it began with.
            if not resumed or self._resumes_another(resumed):
                objects.check_intervals()
            for line in objects.describe():
                script.say(line)
        is_known = run and run.notes.graph == export.graph
        if self._preparation.rehearses and not is_known:
            batch_checks.check_order(export)
            if objects and not resumed:
                script.say(rehearse_updates(export, objects))
            script.say(rehearse_step(export, None if resumed else objects))
        return export

    def _resumes_another(self, run: Run | None) -> bool:
        """True if `resume` names other checkpoints than those of `run`."""
        options = self._script.options
        if not (named := options.named_checkpoints):
            return False
        own = run and run.checkpoint_folder(options.checkpoint)
        return not own or named.resolve() != own.resolve()

    def _catch_up(self, export: Export, run: Run, checkpoint: Path) -> Export:
        """Repeats in a new process what the run's callbacks have changed."""
        script, notes = self._script, run.notes
        self._notes.changes = notes.changes
        log = ChangeLog(run.folder_to_change(notes.changes))
        log.rewind(index_of(checkpoint))
        if log.is_empty() or _FOLLOWED.get(script.module) == notes.changes:
            return export
        model = run.folder_of(notes.model) / export.file.name
        export.load_weights(model, checkpoint)
        if (lost := log.replay(export)) and script.is_strict:
            refuse_lost(lost, run.directory)
        log.restore_objects(export)
        self._continues = True
        export = self._preparation.export(script.reopen_data())
        self._preparation.complete(export)
        return export

    @contextlib.contextmanager
    def _offering(self, export: Export, run: Run, entries: Entries) -> Iterator[Launch]:
        """Moves the files of an export into the run, with their notes."""
        before = run.notes
        notes = self._notes = dataclasses.replace(
            self._identity_of(export).notes(),
            seed=self._notes.seed,
            optimizer=self._notes.optimizer,
            changes=self._notes.changes,
        )
        if notes.changes and notes.changes == before.changes:
            first = {x: getattr(before, x) for x in ("call", "graph", "start")}
            notes.first = before.first or first
            log = ChangeLog(run.folder_of(notes.changes))
            notes.model_step = log.model_step()
        # A run is known by the weights that it started from, so it keeps its
        # export if the module has nothing newer than the run's own result.
        model = run.folder_of(before.model) / export.file.name
        is_known = self._continues or (
            export.weights == before.result
            and not export.options.restart
        )
        keeps_export = (
            is_known
            and before.graph == export.graph
            and notes.model_step <= before.model_step
            and model.exists()
            # The call replaces the files of further shapes beside the export.
            and not (before.model and model.parent.is_symlink())
        )
        if keeps_export:
            for file in export.scratch.glob(f"{export.file.name}*"):
                file.unlink()
        with run.offering(export.scratch) as folder:
            if keeps_export or self._continues:
                notes.result = export.weights
            if keeps_export:
                notes.model, notes.start = before.model, before.start
            else:
                notes.model, notes.start = folder.name, export.weights
                model = folder / export.file.name
            for file in entries.files:
                (folder / file.name).replace(model.with_name(file.name))
            notes.write(folder)
            yield Launch(export, run, notes, folder, model)

    def _options_of(self, export: Export, run: Run) -> TrainOptions:
        options = export.options.without("run_dir", "validation_split")
        # The script's loop makes no further pass over its data, which may
        # have a state.
        options = options.with_defaults(try_first="off")
        # The command would warn that it cannot write the run's config.
        own = (run.directory / "config.yaml").resolve()
        if self._config and Path(self._config).resolve() == own:
            options |= {"config": own}
        if self._continues:
            options = options.without("restart")
        if self._is_own_run and (self._continues or not options.named_checkpoints):
            saved = run.last_checkpoint(options.checkpoint)
            resume = run.checkpoint_folder(options.checkpoint) if saved else "auto"
            options |= {"resume": str(resume), "if_finished": "note"}
        return options
