# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the unfinished run that a call of train() continues."""

import dataclasses
import functools
import weakref
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ..digests import digest_of_weights
from ..driver import Resolved
from ..rehearsal.passes import digest_of_code
from .export import Export
from .notes import CallFacts, Notes
from .runs import Run

# This has the seed of each module's last run.
_SEEDS: weakref.WeakKeyDictionary[Any, int] = weakref.WeakKeyDictionary()


def has_run_as_wrapped(module: Any, options: Mapping[str, Any]) -> bool:
    """True if a run has exported the wrapper, whose tensors have other names."""
    name = type(module).__name__
    given = options.get("run_dir")
    return any(
        (run.folder_of(run.notes.model) / f"{name}.onnx").exists()
        and (given or not run.is_finished())
        for run in ([Run(Path(given))] if given else Run.all_of(name))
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
        export = self.export
        if "run_dir" in export.options:
            runs = [Run(Path(export.options["run_dir"]))]
        else:
            runs = list(filter(self._has_begun, Run.all_of(export.file.stem)))
        for run in runs:
            run.wait_until_idle()
            if "run_dir" in export.options or not run.is_finished():
                return run
        for run in Run.all_of(export.file.stem):
            graphs = run.notes.graph, run.notes.first.get("graph")
            if (
                export.graph in graphs
                and run.last_checkpoint()
                and not run.is_finished()
            ):
                export.script.say(
                    f"note: the unfinished run '{run.directory}' has other "
                    "weights, data or options, so a new one begins; "
                    f"run_dir='{run.directory}' resumes it"
                )
        return None

    def choose_seed(self, run: Run) -> int:
        """A module that is trained again gets another order and other draws."""
        export = self.export
        if "seed" in export.options:
            return int(export.options["seed"])
        if run.notes.call and not export.options.get("restart"):
            return run.notes.seed
        earlier = [x.notes for x in (run, *Run.all_of(export.file.stem))]
        seeds = [x.seed for x in earlier if x.result == export.weights]
        module = export.script.module
        return _SEEDS.get(module, max(seeds, default=-1)) + 1

    def remember_seed(self, seed: int) -> None:
        _SEEDS[self.export.script.module] = seed

    def _has_begun(self, run: Run) -> bool:
        notes, objects = run.notes, self.export.script.objects
        return (
            notes.match(self._facts)
            and (objects.belongs_to(run) if objects else not notes.optimizer)
            and not run.is_finished()
        )

    @functools.cached_property
    def _facts(self) -> CallFacts:
        export = self.export
        options, given = export.options, self.resolved.values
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
