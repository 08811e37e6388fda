# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the unfinished run that a call of train() continues."""

import dataclasses
import weakref
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ..digests import digest_of, digest_of_weights
from ..driver import Resolved
from ..rehearsal.passes import digest_of_code
from .export import Export
from .runs import Notes, Run

# Up to version 0.3.0, all options but these told one call from another.
_NOT_OF_OLD_CALLS = "epochs", "steps", "workers", "quiet", "validation_split"
# This has the seed of each module's last run.
_SEEDS: weakref.WeakKeyDictionary[Any, int] = weakref.WeakKeyDictionary()


def has_run_as_wrapped(module: Any, options: Mapping[str, Any]) -> bool:
    """Up to version 0.3.0, a run had the names that a wrapper gives its tensors."""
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
        export = self.export
        notes = Notes(self._digests(export.graph)[0], export.graph)
        notes.has_shapes = export.script.extent.keeps_rest
        if export.data.batch:
            lengths = [x[0] for x in export.data.padding.values()]
            notes.lengths = repr(lengths)
            notes.code = self._digests(digest_of_code(export.recipe.root))[0]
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
            return run.notes.seed or 0
        earlier = [x.notes for x in (run, *Run.all_of(export.file.stem))]
        seeds = [x.seed or 0 for x in earlier if x.result == export.weights]
        module = export.script.module
        return _SEEDS.get(module, max(seeds, default=-1)) + 1

    def remember_seed(self, seed: int) -> None:
        _SEEDS[self.export.script.module] = seed

    def _has_begun(self, run: Run) -> bool:
        export, notes, own = self.export, run.notes, self.notes()
        graph, weights = export.graph, export.weights
        # Version 0.2.0 took the tensors of a loss for a part of the graph.
        if notes.seed is None and export.recipe.others:
            graph = notes.graph
            weights = digest_of_weights(export.script.module)
        # Another max_length changes the graph, but not what it trains.
        if notes.lengths != own.lengths and own.code:
            code = digest_of_code(export.recipe.root)
            is_same = notes.code in self._digests(code)
        else:
            is_same = notes.call in self._digests(graph)
        objects = export.script.objects
        return (
            (is_same or own.call == notes.first.get("call"))
            and weights in (notes.start, notes.result, notes.first.get("start"))
            and (objects.belongs_to(run) if objects else not notes.optimizer)
            and not run.is_finished()
        )

    def _digests(self, graph: str) -> list[str]:
        """Returns the digest of the call, and the one that 0.3.0 gave it."""
        options, given = self.export.options, self.resolved.values
        telling = options.keys() & self.resolved.mathematical
        added = {k: x for k, x in options.items() if given.get(k) != x}
        old = {**self.keywords, **added}
        for key in given.keys() - options.keys():
            old.pop(key, None)
        facts = self.export.data.facts()
        return [
            digest_of([graph, repr(sorted(each)), *facts])
            for each in (
                [(key, str(options[key])) for key in telling],
                [x for x in old.items() if x[0] not in _NOT_OF_OLD_CALLS],
            )
        ]
