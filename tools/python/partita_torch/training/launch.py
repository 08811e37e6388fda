# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Hands an export to a run, and gives the script's objects what the run has."""

import dataclasses
import functools
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ..digests import digest_of_weights
from ..options import TrainOptions
from ..status import Status
from .callbacks import Handler, Listener
from .change_log import ChangeLog
from .export import Export
from .metrics_file import MetricsFile
from .notes import DATASETS, Notes
from .process import RunError, Terminated, run_training
from .runs import Run, index_of


@dataclasses.dataclass
class Launch:
    """Is one start of `partita train`."""

    export: Export
    run: Run
    notes: Notes
    # This has the inputs and the notes. The model may be that of an earlier launch.
    folder: Path
    model: Path
    # The modules have the weights of this step, as its callbacks have left them.
    shown_step: int = 0

    @property
    def log(self) -> ChangeLog:
        return ChangeLog(self.run.folder_of(self.notes.changes))

    def start(
        self, options: TrainOptions, handlers: Mapping[str, Handler]
    ) -> bool:
        """Returns False if one of the `handlers` of its requests has paused it."""
        export, seed = self.export, self.notes.seed
        words = [self.model, "--run-dir", self.run.directory, f"--seed={seed}"]
        for key in export.data.datasets:
            flag = key.replace("_", "-")
            words.append(f"--{flag}={self.folder / DATASETS}:{key}")
        listener = Listener(self.folder / "callbacks", handlers)
        options |= self._own_flags(listener)
        answer = listener.answer if options.callback_dir else None

        try:
            has_ended = run_training(words, options, answer)
        except (KeyboardInterrupt, Terminated, RunError) as error:
            if isinstance(error, RunError) and not listener.failure:
                raise
            if self.status().saved_step is not None:
                self._take_result()
            if not listener.failure:
                raise
        finally:
            listener.close()
        if listener.failure:
            raise listener.failure
        if has_ended:
            self._take_result()
        return has_ended

    def status(self) -> Status:
        """Returns how this launch has ended, as far as its program has told."""
        # After a start that it has refused, a run has its earlier status again.
        if self.run.accepted() != self.folder:
            return Status()
        return Status.read(
            self._output(self.export.options.status, "status.json")
        )

    def _output(self, given: str | None, default: str) -> Path:
        return Path(given) if given else self.run.directory / default

    def _own_flags(self, listener: Listener) -> dict[str, Any]:
        script = self.export.script
        flags = script.callbacks.flags(bool(script.objects))
        if flags:
            flags["callback_dir"] = str(listener.folder)
        if script.objects:
            flags |= script.objects.flags(self.folder) | script.extent.flags()
        if self.notes.changes and (pause := self.log.last_pause()):
            flags["amend"] = pause
        return flags

    def last_checkpoint(self) -> Path | None:
        return self.run.last_checkpoint(self.export.options.checkpoint)

    def _take_result(self) -> None:
        objects, checkpoint = self.export.script.objects, self.last_checkpoint()
        index = index_of(checkpoint) if checkpoint else {}
        # A run that has lost a host may end behind what a callback has seen.
        if objects and index.get("step", 0) < objects.position.step:
            return
        # What the last callback has done to the weights stays, as after a loop.
        if not index.get("step") == self.shown_step > 0 or "best" in index:
            self.export.load_weights(self.model, self.run.directory)
        if checkpoint and objects:
            objects.catch_up(checkpoint, index)
        self.note_state()

    def note_state(self, has_same_weights: bool = False) -> None:
        """Lets the same call find the run again, with the objects as they are."""
        notes, objects = self.notes, self.export.script.objects
        if not has_same_weights:
            notes.result = digest_of_weights(self.export.recipe.root)
        if objects:
            notes.optimizer = (notes.optimizer or {}) | objects.notes()
        notes.write(self.folder)

    def metrics(self) -> dict[str, Any]:
        return self._metrics.read() | {"run_dir": os.fspath(self.run.directory)}

    @functools.cached_property
    def _metrics(self) -> MetricsFile:
        return MetricsFile(
            self._output(self.export.options.metrics, "metrics.jsonl")
        )
