# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains a torch.nn.Module on a Dataset with one call."""

import dataclasses
import os
import re
import weakref
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import safetensors.torch
import torch

from .. import command
from ..digests import digest_of, digest_of_graph, digest_of_weights
from ..errors import InputError
from ..exporting.writes import named_state
from ..rehearsal.eager import EagerStep
from ..rehearsal.passes import Pass, digest_of_code
from ..rehearsal.procedure import Rehearsal
from ..staging import scratch_in
from ..workers import fields
from . import datasets, step_export
from .binding import Loss
from .runs import Run, read_metrics, write_notes
from .step import Recipe

# A call with other values of these continues an interrupted one all the same.
_NOT_OF_THE_CALL = ("epochs", "steps", "workers", "quiet")
# This has the seed of each module's last run.
_SEEDS: weakref.WeakKeyDictionary[Any, int] = weakref.WeakKeyDictionary()


def train(
    module: torch.nn.Module,
    dataset: Any,
    loss: Loss | None = None,
    eval_data: Any = None,
    *,
    step: Callable[..., Any] | None = None,
    keep_modes: bool = False,
    rehearse: bool = True,
    **options: Any,
) -> dict[str, Any]:
    """Trains `module` with `partita train`, and loads the result into it.

    With `keep_best`, `best_metric` or `early_stopping`, that is the best step.

    After an interruption the module has the weights so far, and the same call
    resumes the run. After a finished run, a call starts a new one from the
    module's weights, unless `run_dir` names the old one.

    Args:
        module: It is exported as `export` does it.
        dataset: A map-style data set. A sample is a tuple of the arguments of
            `forward` and then the target, or a dict of these. With `step`, it is
            any nesting of tuples, lists, dicts and dataclasses.
        loss: A name that `--loss` takes, or a function of the module's output and
            the target. It returns the loss, or a dict with "loss" and metrics.
            Default: "cross_entropy".
        eval_data: A data set like the first.
        step: In place of `loss`, a function of the module and the batch, or of the
            batch alone. It returns what a loss function does.
        keep_modes: True skips `module.train()`.
        rehearse: False skips the comparison with eager PyTorch before a new run.
        options: The flags of `partita train`, with underscores: `batch=2`,
            `no_shuffle=True`, `hosts=["a", "b"]`. `strict=False` only warns of
            what a graph cannot keep, such as NumPy's draws.

    Returns:
        The last value of each metric, such as "loss" and "eval_dice", all lines
        of the metrics file as "history", and the "run_dir".

    Raises:
        InputError: The module, the data or an option cannot be used, or the
            compiled step is not PyTorch's.
        RuntimeError: The run has failed; the module is unchanged.
    """
    if step is not None and not callable(step):
        raise TypeError(f"step={step!r} is no function; did you mean 'steps'?")
    if step is not None and loss is not None:
        raise InputError(
            "step and loss exclude each other; the step has a loss"
        )
    data = {"data": dataset, "eval_data": eval_data}
    data = {key: each for key, each in data.items() if each is not None}
    options = {key: each for key, each in options.items() if each is not None}
    if share := options.pop("validation_split", None):
        if eval_data is not None:
            raise InputError(
                "validation_split and eval_data exclude each other"
            )
        data = datasets.split(dataset, float(share))
    if loss is None:
        loss = "output:loss" if step else "cross_entropy"
    options["loss"] = loss if isinstance(loss, str) else "output:loss"
    if "config" not in options:
        options.setdefault("batch", 1)
    command.check_options(options, evaluates="eval_data" in data)
    recipe = Recipe(module, datasets.first_sample(data), loss, step)

    # Files move from here to the run directory, so both are on one file system.
    with scratch_in(Path(options.get("run_dir", "."))) as scratch:
        call = _Call(recipe, data, options, keep_modes, scratch)
        call.export()
        run = call.find_run()
        if rehearse and not (run and call.resumes(run)):
            call.rehearse()
        with nullcontext(run) if run else Run.create(call.model.stem) as run:
            call.train(run)
    metrics = Path(options.get("metrics", run.directory / "metrics.jsonl"))
    return read_metrics(metrics) | {"run_dir": os.fspath(run.directory)}


@dataclasses.dataclass
class _Call:
    recipe: Recipe
    data: dict[str, Any]
    options: dict[str, Any]
    keep_modes: bool
    scratch: Path

    def __post_init__(self) -> None:
        name = re.sub(r"\W", "", type(self.recipe.module).__name__)
        self.model = self.scratch / f"{name}.onnx"
        self._batch = self._given("batch") or 1
        self._graph = self._weights = ""
        self._omissions: list[str] = []

    def export(self) -> None:
        recipe, options = self.recipe, self.options
        samples = datasets.reader(self.data["data"], recipe.paths)
        arguments = recipe, self._batch, samples, self.keep_modes, self.model
        result = step_export.export_step(*arguments)
        if step_export.has_soft_targets(recipe, result.model):
            recipe.loss = step_export.soft_cross_entropy(options)
            options["loss"] = recipe.loss_flag
            result = step_export.export_step(*arguments)
        result.report(strict=options.get("strict", True))
        step_export.warn_of_unused_fields(recipe, result.model)
        for line in step_export.describe_step(recipe, result.model):
            self._say(line)
        flat, options["array"] = datasets.for_workers(
            self.data, recipe.sample, recipe.paths
        )
        datasets.write_pickle(flat, self.scratch / "datasets.pkl")
        self._omissions = result.omissions
        self._graph = digest_of_graph(self.model, recipe.root)
        self._weights = digest_of_weights(recipe.root)

    def find_run(self) -> Run | None:
        """Returns the run that the call names, or an unfinished one of it."""
        if "run_dir" in self.options:
            return Run(Path(self.options["run_dir"]))
        for run in Run.all_of(self.model.stem):
            notes, graph, weights = run.notes, self._graph, self._weights
            # Version 0.2.0 took the tensors of a loss for a part of the graph.
            if "seed" not in notes and self.recipe.others:
                graph = notes.get("graph", "")
                weights = digest_of_weights(self.recipe.module)
            if (
                notes.get("call") == self._digest(graph)
                and weights in (notes.get("start"), notes.get("result"))
                and not run.is_finished()
            ):
                return run
        return None

    def resumes(self, run: Run) -> bool:
        is_same = run.notes.get("graph") == self._graph
        return is_same and not self.options.get("restart")

    def rehearse(self) -> None:
        recipe, root = self.recipe, self.recipe.root
        eager = EagerStep(
            root,
            lambda x: step_export.select_outputs(
                root(*map(x.get, recipe.inputs))
            ),
        )
        rehearsal = Rehearsal(
            self.model,
            recipe.loss_flag,
            self._batch,
            datasets.reader(self.data["data"], recipe.paths),
            lambda: eager,
            "Pass rehearse=False to train all the same.",
        )
        trained = [each.requires_grad for each in root.parameters()]
        facts = repr([recipe.loss_flag, self._batch, trained, self._omissions])
        cache = self.options.get("cache_dir")
        earlier = Pass(cache, self._graph, digest_of_code(root), facts)
        with step_export.in_training(recipe, self.keep_modes):
            line = rehearsal.run(earlier)
        self._say(line)

    def train(self, run: Run) -> None:
        before, seed = run.notes, self._choose_seed(run)
        notes = {"call": self._digest(self._graph), "graph": self._graph}
        # A run is known by the weights that it started from, so it keeps its
        # export if the module has nothing newer than the run's own result.
        kept = run.folder_of(before.get("model", "")) / self.model.name
        is_known = self._weights == before.get("result")
        keeps_export = self.resumes(run) and is_known and kept.exists()
        if keeps_export:
            for file in self.scratch.glob(f"{self.model.name}*"):
                file.unlink()
        options = {k: x for k, x in self.options.items() if k != "run_dir"}
        with run.offering(self.scratch) as folder:
            own = {"model": folder.name, "start": self._weights}
            noted = (before if keeps_export else own) | notes | {"seed": seed}
            write_notes(folder, noted)
            model = kept if keeps_export else folder / self.model.name
            words = [model, "--run-dir", run.directory, f"--seed={seed}"]
            for key in self.data:
                flag = key.replace("_", "-")
                words.append(f"--{flag}={folder}/datasets.pkl:{key}")

            def take_result() -> None:
                _load(self.recipe, model, run)
                result = digest_of_weights(self.recipe.root)
                write_notes(folder, noted | {"result": result})
                _SEEDS[self.recipe.module] = seed

            saved = Path(options.get("save", run.directory / "weights"))
            saved_before = _time_of_weights(saved)
            try:
                command.run_training(words, options)
            except KeyboardInterrupt:
                if _time_of_weights(saved) != saved_before:
                    take_result()
                raise
            take_result()

    def _choose_seed(self, run: Run) -> int:
        """A module that is trained again gets another order and other draws."""
        if (given := self._given("seed")) is not None:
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

    def _given(self, key: str) -> int | None:
        """Returns a number from the options, or else from their config file."""
        if key in self.options:
            return int(self.options[key])
        config = Path(self.options.get("config", os.devnull))
        entry = rf"""(?m)(?:^|[{{,])\s*["']?{key}["']?\s*:\s*["']?(\d+)"""
        found = re.search(entry, config.read_text("utf-8-sig", "replace"))
        return int(found[1]) if found else None

    def _digest(self, graph: str) -> str:
        options = (
            x for x in self.options.items() if x[0] not in _NOT_OF_THE_CALL
        )
        arrays = fields.arrays_of(self.recipe.sample).values()
        facts = graph, repr(sorted(options)), str(len(self.data["data"]))
        return digest_of([*facts, *(each.tobytes() for each in arrays)])

    def _say(self, line: str) -> None:
        is_routine = line.startswith(("step", "rehearsed"))
        if not (is_routine and self.options.get("quiet")):
            print(line, flush=True)


def _time_of_weights(folder: Path) -> int | None:
    file = folder / "parameters.safetensors"
    return file.stat().st_mtime_ns if file.exists() else None


def _load(recipe: Recipe, model: Path, run: Run) -> None:
    with scratch_in(run.directory) as folder:
        command.export_state(model, run.directory, folder / "state.safetensors")
        trained = safetensors.torch.load_file(folder / "state.safetensors")
        # A state dict would lack the written buffers that are not persistent.
        with torch.no_grad():
            for name, each in named_state(recipe.root).items():
                if name in trained:
                    each.copy_(trained[name])
