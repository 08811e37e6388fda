# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the unfinished run that a call of train() continues."""

import dataclasses
import functools
import os
import weakref
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ..digests import digest_of_weights
from ..driver import Resolved
from ..errors import InputError
from ..options import TrainOptions
from ..privacy import close_inputs, refuse_foreign_run
from ..rehearsal.passes import digest_of_code
from .change_log import ChangeLog
from .export import Export
from .notes import CallFacts, Notes
from .runs import Run, index_of

# This has the seed of each module's last run.
_SEEDS: weakref.WeakKeyDictionary[Any, int] = weakref.WeakKeyDictionary()


def has_run_as_wrapped(module: Any, options: TrainOptions) -> bool:
    """True if a run has exported the wrapper, whose tensors have other names."""
    name = type(module).__name__
    given = options.run_dir
    return any(
        os.path.exists(run.folder_of(run.notes.model) / f"{name}.onnx")
        and (given or not run.is_finished())
        for run in ([Run(Path(given))] if given else Run.own_of(name))
    )


def has_one_shape(run: Run) -> bool:
    return bool(run.notes.call) and not run.notes.has_shapes


@dataclasses.dataclass
class Identity:
    """A call is known by what it computes, and not by where or for how long."""

    export: Export
    # The driver has made `resolved` of the call's `keywords`.
    keywords: Mapping[str, Any]
    resolved: Resolved

    def notes(self) -> Notes:
        notes = Notes.of(self._facts)
        notes.has_shapes = self.export.script.extent.keeps_rest
        return notes

    def find_run(self) -> Run | None:
        """Returns the run that the call names, or an unfinished one of it."""
        export, named = self.export, self.export.options.run_dir
        if named:
            runs = [Run(Path(named))]
        else:
            runs = list(filter(self._has_begun, Run.own_of(export.file.stem)))
            runs = runs or list(
                filter(self._has_begun, Run.all_of(export.file.stem))
            )
        for run in runs:
            if not named:
                refuse_foreign_run(
                    run.directory,
                    f"pass run_dir='{run.directory}' if you trust that account, "
                    "or another run_dir for a run of your own",
                )
            close_inputs(run.directory)
            run.wait_until_idle()
            if named or not run.is_finished():
                self._refuse_other_weights(run)
                return run
        for run in Run.own_of(export.file.stem):
            graphs = run.notes.graph, run.notes.first.get("graph")
            if (
                export.graph in graphs
                and run.last_checkpoint()
                and not run.is_finished()
            ):
                export.script.say(
                    f"note: the unfinished run '{run.directory}' has other "
                    "weights, data or options, so a new one begins; "
                    f"run_dir='{run.directory}' with "
                    f"resume='{run.checkpoint_folder()}' continues it"
                )
        return None

    def vouches_for(self, run: Run) -> bool:
        """True if the run is this call's, though its program may look otherwise.

        That is so after a callback's change, and with another `max_length`. In
        all other cases the program decides.
        """
        notes = run.notes
        log = ChangeLog(run.folder_of(notes.changes))
        is_changed = notes.changes and (log.last_pause() or not log.is_empty())
        may_differ = bool(is_changed) or notes.graph != self.export.graph
        return may_differ and self._is_call_of(run)

    def _refuse_other_weights(self, run: Run) -> None:
        """The program does this, unless a callback has changed the weights."""
        options = self.export.options
        checkpoint = run.last_checkpoint(options.checkpoint)
        if (
            not (checkpoint and run.notes.changes)
            or options.restart
            or options.weights
            or options.named_checkpoints
            or index_of(checkpoint).get("identity", {}).get("model_weights")
            or run.notes.knows(self.export.weights)
        ):
            return
        raise InputError(
            f"the module's weights are neither as the run '{run.directory}' began "
            "nor as it ended; start anew with restart=True or another run_dir, or "
            "continue that run on purpose with "
            f"resume='{run.checkpoint_folder(options.checkpoint)}'"
        )

    def choose_seed(self, run: Run) -> int:
        """A module that is trained again gets another order and other draws."""
        export = self.export
        if export.options.seed is not None:
            return export.options.seed
        if run.notes.call and not export.options.restart:
            return run.notes.seed
        earlier = [x.notes for x in (run, *Run.own_of(export.file.stem))]
        seeds = [x.seed for x in earlier if x.result == export.weights]
        module = export.script.module
        return _SEEDS.get(module, max(seeds, default=-1)) + 1

    def remember_seed(self, seed: int) -> None:
        _SEEDS[self.export.script.module] = seed

    def _is_call_of(self, run: Run) -> bool:
        notes, objects = run.notes, self.export.script.objects
        return notes.match(self._facts) and (
            objects.belongs_to(run) if objects else not notes.optimizer
        )

    def _has_begun(self, run: Run) -> bool:
        return self._is_call_of(run) and not run.is_finished()

    @functools.cached_property
    def _facts(self) -> CallFacts:
        export = self.export
        options, given = export.options.flags, self.resolved.values
        added = {k: x for k, x in options.items() if given.get(k) != x}
        keywords = {**self.keywords, **added}
        for key in given.keys() - options.keys():
            keywords.pop(key, None)
        telling = options.keys() & self.resolved.mathematical
        facts = CallFacts(
            graph=export.graph,
            code=None,
            weights=export.weights,
            lengths=None,
            data=list(export.data.facts()),
            options={key: options[key] for key in telling},
            keywords=keywords,
        )
        if export.data.batch:
            facts.code = digest_of_code(export.recipe.root)
            facts.lengths = repr([x[0] for x in export.data.padding.values()])
        if export.recipe.others:
            facts.weights_without_loss = functools.partial(
                digest_of_weights, export.script.module
            )
        return facts
