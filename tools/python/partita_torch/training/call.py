# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Exports the step of a call of train(), rehearses it, and runs or resumes it."""

import dataclasses
import functools
import json
import os
import re
import weakref
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import onnx_ir as ir
import safetensors.torch
import torch

from .. import driver
from ..digests import digest_of, digest_of_graph, digest_of_weights
from ..errors import InputError
from ..exporting.onnx.stored_state import writes_of
from ..exporting.tracing.writes import named_state
from ..rehearsal.eager import EagerStep
from ..rehearsal.passes import Pass, digest_of_code
from ..rehearsal.procedure import Rehearsal, rehearse
from ..rehearsal.updates import compare_updates
from ..staging import scratch_in
from ..text.labels import IGNORE_INDEX
from . import step_export
from .callbacks import Listener, Scorer
from .datasets import Datasets, write_pickle
from .extent import Extent, given_number
from .optimization import Optimization
from .runs import Run, read_metrics, write_notes
from .step import Recipe

# A call with other values of these continues an interrupted one all the same.
_NOT_OF_THE_CALL = ("epochs", "steps", "workers", "quiet")
# This has the seed of each module's last run.
_SEEDS: weakref.WeakKeyDictionary[Any, int] = weakref.WeakKeyDictionary()


@dataclasses.dataclass
class Call:
    recipe: Recipe
    data: Datasets
    options: dict[str, Any]
    extent: Extent
    keep_modes: bool
    scratch: Path
    optimization: Optimization | None
    compute_metrics: Callable[[Any], Any] | None
    on_epoch_end: Callable[[Any, dict[str, Any]], object] | None

    def __post_init__(self) -> None:
        name = re.sub(r"\W", "", type(self.recipe.module).__name__)
        self.model = self.scratch / f"{name}.onnx"
        self._graph = self._weights = ""
        self._omissions: list[str] = []
        self._notes: dict[str, Any] = {}
        self._scorer: Scorer | None = None

    def run(self, rehearses: bool) -> dict[str, Any]:
        self._export()
        run = self._find_run()
        is_new = not (run and self._resumes(run))
        if self.optimization:
            self._plan_updates(self.optimization, run, rehearses)
        if rehearses and is_new:
            self._rehearse()
        with nullcontext(run) if run else Run.create(self.model.stem) as run:
            self._train(run)
        return self._metrics_of(run)

    def _export(self) -> None:
        recipe, options = self.recipe, self.options
        for line in self.data.notes:
            self._say(line)
        samples = self.data.reader(recipe.paths)
        arguments = (
            recipe,
            self.extent.batch,
            samples,
            self.keep_modes,
            self.model,
        )
        result = step_export.export_step(*arguments)
        if step_export.has_soft_targets(recipe, result.model):
            recipe.loss = step_export.soft_cross_entropy(options)
            options["loss"] = recipe.loss_flag
            result = step_export.export_step(*arguments)
        result.report(strict=options.get("strict", True))
        step_export.warn_of_unused_fields(recipe, result.model)
        for line in step_export.describe_step(recipe, result.model):
            self._say(line)
        self._bind_objects(result.model)
        flat, options["array"] = self.data.for_workers(recipe.paths)
        write_pickle(flat, self.scratch / "datasets.pkl")
        self._omissions = result.omissions
        self._graph = digest_of_graph(self.model, recipe.root)
        self._weights = digest_of_weights(recipe.root)
        self._notes = {"call": self._digest(self._graph), "graph": self._graph}
        if self.data.batch:
            lengths = [shape for shape, _, _ in self.data.padding.values()]
            self._notes["lengths"] = repr(lengths)
            self._notes["code"] = self._digest(digest_of_code(recipe.root))

    def _bind_objects(self, model: ir.Model) -> None:
        if self.optimization:
            frozen = set(json.loads(model.metadata_props["partita.frozen"]))
            read = {
                name for name, x in model.graph.initializers.items() if x.uses()
            }
            every = self.recipe.root.named_parameters()
            self.optimization.find_groups(
                {
                    id(x): name
                    for name, x in every
                    if name in read and name not in frozen
                }
            )
        if self.compute_metrics:
            written = writes_of(model)
            outputs = [
                str(x.name)
                for x in model.graph.outputs
                if x.shape and x.name not in written
            ]
            self._scorer = Scorer(
                self.compute_metrics, self.recipe, self.data, outputs
            )

    def _find_run(self) -> Run | None:
        """Returns the run that the call names, or an unfinished one of it."""
        if "run_dir" in self.options:
            return Run(Path(self.options["run_dir"]))
        return next(filter(self._has_begun, Run.all_of(self.model.stem)), None)

    def _has_begun(self, run: Run) -> bool:
        notes, graph, weights = run.notes, self._graph, self._weights
        # Version 0.2.0 took the tensors of a loss for a part of the graph.
        if "seed" not in notes and self.recipe.others:
            graph = notes.get("graph", "")
            weights = digest_of_weights(self.recipe.module)
        # Another max_length changes the graph, but not what it trains.
        is_padded_anew = notes.get("lengths") != self._notes.get("lengths")
        own = self._notes.get("code") if is_padded_anew else self._digest(graph)
        objects = self.optimization
        return (
            notes.get("code" if is_padded_anew else "call") == own
            and weights in (notes.get("start"), notes.get("result"))
            and (
                objects.belongs_to(run) if objects else "optimizer" not in notes
            )
            and not run.is_finished()
        )

    def _resumes(self, run: Run) -> bool:
        is_same = run.notes.get("graph") == self._graph
        return is_same and not self.options.get("restart")

    def _plan_updates(
        self, objects: Optimization, run: Run | None, rehearses: bool
    ) -> None:
        options, last = self.options, self.extent.last_step()
        if not (
            run and run.last_checkpoint(options.get("checkpoint"))
        ) or options.get("restart"):
            run = None
        if options.get("resume", "auto") != "auto" and any(
            x.prior_updates for x in objects.groups
        ):
            raise InputError(
                "resume= brings the optimizer's state; give a new optimizer"
            )
        self._notes["optimizer"] = objects.plan(
            run, last, self.extent.per_epoch
        )
        objects.write(self.scratch, is_new=not run)
        for line in objects.describe():
            self._say(line)
        rules = (x.rule("", objects.table.columns()) for x in objects.groups)
        earlier = Pass(options.get("cache_dir"), *rules)
        if rehearses and not run and not earlier.is_known():
            compare = functools.partial(compare_updates, objects, last)
            self._say(rehearse(compare, self.scratch, earlier))

    def _rehearse(self) -> None:
        recipe, root = self.recipe, self.recipe.root
        eager = EagerStep(
            root,
            lambda x: step_export.select_outputs(
                root(*map(x.get, recipe.inputs))
            ),
        )
        padding = self.data.padding_example(recipe.paths)
        if (ignored := self.options.get("ignore_index")) is not None:
            for each in padding or ():
                labels = each.get("labels", next(iter(each.values())))
                each["labels"] = labels.where(
                    labels != int(ignored), IGNORE_INDEX
                )
        rehearsal = Rehearsal(
            self.model,
            recipe.loss_flag,
            self.extent.batch,
            self.data.reader(recipe.paths),
            lambda: eager,
            "Pass rehearse=False to train all the same.",
            padding,
        )
        with step_export.in_training(recipe, self.keep_modes):
            trained = [each.requires_grad for each in root.parameters()]
            facts = (
                recipe.loss_flag,
                self.extent.batch,
                trained,
                self._omissions,
                self.data.padding,
                ignored,
            )
            cache = self.options.get("cache_dir")
            earlier = Pass(
                cache, self._graph, digest_of_code(root), repr(facts)
            )
            line = rehearsal.run(earlier)
        self._say(line)

    def _train(self, run: Run) -> None:
        before, seed = run.notes, self._choose_seed(run)
        # A run is known by the weights that it started from, so it keeps its
        # export if the module has nothing newer than the run's own result.
        kept = run.folder_of(before.get("model", "")) / self.model.name
        is_known = self._weights == before.get("result")
        keeps_export = self._resumes(run) and is_known and kept.exists()
        if keeps_export:
            for file in self.scratch.glob(f"{self.model.name}*"):
                file.unlink()
        with run.offering(self.scratch) as folder:
            own = {"model": folder.name, "start": self._weights}
            self._notes = (
                (before if keeps_export else own) | self._notes | {"seed": seed}
            )
            write_notes(folder, self._notes)
            self.model = kept if keeps_export else folder / self.model.name
            self._launch(run, folder)

    def _launch(self, run: Run, folder: Path) -> None:
        """`folder` has the inputs and the notes of this call."""
        words = [
            self.model,
            "--run-dir",
            run.directory,
            f"--seed={self._notes['seed']}",
        ]
        for key in self.data.datasets:
            words.append(
                f"--{key.replace('_', '-')}={folder}/datasets.pkl:{key}"
            )
        options = {k: x for k, x in self.options.items() if k != "run_dir"}
        if self.optimization:
            options |= (
                self.optimization.options(folder) | self.extent.as_options()
            )
        handlers: dict[str, Callable[[Path], Any]] = {}
        if self._scorer:
            handlers["metrics"] = dataclasses.replace(
                self._scorer, seed=self._notes["seed"]
            )
        if self.on_epoch_end:
            handlers["epoch"] = functools.partial(self._end_epoch, run, folder)
        listener = Listener(folder / "callbacks", handlers)
        if handlers:
            options |= listener.options()

        saved = Path(options.get("save", run.directory / "weights"))
        saved_before = _time_of_weights(saved)
        try:
            driver.run_training(
                words, options, listener.answer if handlers else None
            )
        except (KeyboardInterrupt, RuntimeError) as error:
            if isinstance(error, RuntimeError) and not listener.failure:
                raise
            if _time_of_weights(saved) != saved_before:
                self._take_result(run, folder)
            if not listener.failure:
                raise
        finally:
            listener.close()
        if listener.failure:
            raise listener.failure
        self._take_result(run, folder)

    def _take_weights(self, source: Path, folder: Path) -> None:
        _load(self.recipe, self.model, source)
        self._notes["result"] = digest_of_weights(self.recipe.root)
        write_notes(folder, self._notes)

    def _take_result(self, run: Run, folder: Path) -> None:
        checkpoint = run.last_checkpoint(self.options.get("checkpoint"))
        if self.optimization and checkpoint:
            self._notes["optimizer"] |= self.optimization.take_result(
                checkpoint
            )
        self._take_weights(run.directory, folder)
        _SEEDS[self.recipe.module] = self._notes["seed"]

    def _end_epoch(self, run: Run, folder: Path, weights: Path) -> None:
        assert self.on_epoch_end
        self._take_weights(weights, folder)
        root, objects = self.recipe.root, self.optimization

        def what_is_trained() -> Any:
            flags = [each.requires_grad for each in root.parameters()]
            return (
                digest_of(root.parameters()),
                flags,
                objects and objects.fingerprint(),
            )

        before = what_is_trained()
        self.on_epoch_end(self.recipe.module, self._metrics_of(run))
        if what_is_trained() != before:
            raise InputError(
                "on_epoch_end has changed the parameters, the optimizer or the "
                "scheduler, which the run would not follow; make such a change "
                "between two calls of train()"
            )

    def _metrics_of(self, run: Run) -> dict[str, Any]:
        metrics = Path(
            self.options.get("metrics", run.directory / "metrics.jsonl")
        )
        return read_metrics(metrics) | {"run_dir": os.fspath(run.directory)}

    def _choose_seed(self, run: Run) -> int:
        """A module that is trained again gets another order and other draws."""
        if (given := given_number(self.options, "seed")) is not None:
            return given
        if run.notes and not self.options.get("restart"):
            return int(run.notes.get("seed", 0))
        earlier = [each.notes for each in (run, *Run.all_of(self.model.stem))]
        seeds = [
            x.get("seed", 0)
            for x in earlier
            if x.get("result") == self._weights
        ]
        return int(_SEEDS.get(self.recipe.module, max(seeds, default=-1))) + 1

    def _digest(self, graph: str) -> str:
        options = (
            x for x in self.options.items() if x[0] not in _NOT_OF_THE_CALL
        )
        return digest_of([graph, repr(sorted(options)), *self.data.facts()])

    def _say(self, line: str) -> None:
        is_routine = line.startswith(
            ("step", "rehearsed", "schedule", "padding")
        )
        if not (is_routine and self.options.get("quiet")):
            print(line, flush=True)


def _time_of_weights(folder: Path) -> int | None:
    file = folder / "parameters.safetensors"
    return file.stat().st_mtime_ns if file.exists() else None


def _load(recipe: Recipe, model: Path, source: Path) -> None:
    with scratch_in(source) as folder:
        driver.export_state(model, source, folder / "state.safetensors")
        trained = safetensors.torch.load_file(folder / "state.safetensors")
        # A state dict would lack the written buffers that are not persistent.
        with torch.no_grad():
            for name, each in named_state(recipe.root).items():
                if name in trained:
                    each.copy_(trained[name])
