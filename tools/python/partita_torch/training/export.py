# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Writes the step and the data of a script, as they are now, for a run."""

import contextlib
import json
import re
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path

import numpy as np
import safetensors.torch
import torch

from .. import driver
from ..digests import digest_of, digest_of_graph, digest_of_weights
from ..errors import InputError
from ..exporting.cache.store import keeping_translations
from ..exporting.onnx.stored_state import writes_of
from ..exporting.pipeline.translation import TRAINING_ONLY, Translation
from ..exporting.tracing.writes import named_state
from ..staging import scratch_in
from ..workers.loaders import worker_set_up
from ..workers.seeding import keeping_globals
from ..workers.startup import first_moments
from . import step_export
from .batches import FieldPath, fields_in
from .callbacks import Scorer
from .datasets import Datasets, Tensors, write_pickle
from .notes import DATASETS
from .padding import spell_field
from .schedulers import hidden_from_step
from .script import Script
from .step import Recipe


class Export:
    """Its files lie in `scratch` until a run takes them."""

    def __init__(self, script: Script, data: Datasets, scratch: Path) -> None:
        self.script, self.data, self.scratch = script, data, scratch
        self.recipe = recipe = Recipe(
            script.module,
            data.sample,
            script.loss,
            script.step,
            script.progress,
            script.wrapped,
        )
        recipe.shared, recipe.constant_words = set(data.shared), data.words
        recipe.follows_regions = script.placement.follows_regions(script.options)
        if script.sums_samples:
            recipe.parts = script.replicas * script.accumulated
            recipe.eval_parts = script.eval_replicas
        if script.objects:
            recipe.optimized = script.objects.parameter_ids()
        self.options = options = script.options
        name = re.sub(r"\W", "", type(script.module).__name__)
        self.file = scratch / f"{name}.onnx"
        result = self._trace()
        # If set, class numbers in place of the labels get the built-in loss.
        self._mixes_classes = False
        if step_export.has_soft_targets(recipe, result.model):
            axis, smoothing = options.class_axis, options.label_smoothing
            self._mixes_classes = axis is None and smoothing is None
            recipe.loss = step_export.soft_cross_entropy(options)
            self.options = options.without("class_axis", "label_smoothing")
            self.options |= {"loss": recipe.loss_flag}
            result = self._trace()
        self.model, self.omissions = result.model, result.omissions
        self.eval_fault = result.eval_fault
        # Evaluation may take another trace, so `add_entries` judges eval mode.
        self._accepted = result.check(strict=script.is_strict, evaluates=False)
        self.trained = step_export.trained_parameters(recipe, self.model)
        self._flat, arrays = data.for_workers(recipe.paths, recipe.words)
        self.options |= {"array": arrays}
        self.graph = digest_of_graph(self.file, recipe.root)
        self.weights = digest_of_weights(recipe.root)
        # Unlike `graph`, this stays the same if only a constant changes.
        self.operators = digest_of(x.op_type for x in self.model.graph)

    def _trace(self) -> Translation:
        samples = self.data.reader(self.recipe.paths)
        return self._export(self.script.extent.batch, samples, self.file)

    def trace_shape(
        self, batch: Tensors, file: Path, trains: bool
    ) -> tuple[Translation, bool]:
        """Writes the step for another shape, and returns it.

        Also says whether it leaves the loss to --loss cross_entropy, which tells
        the accuracy too.

        An entry that only evaluates has a training step all the same, which
        never runs but lays out the state. If the step cannot train on such a
        batch, its training mode gets rows of the training data instead.
        """
        recipe = self.recipe
        rows, loss = len(next(iter(batch.values()))), recipe.loss
        has_classes = self._mixes_classes and batch["labels"].ndim == 1
        recipe.loss = "cross_entropy" if has_classes else loss
        attempts = [{}] if trains else self._stand_ins_for(batch)
        try:
            # The first trace has given all warnings.
            with warnings.catch_warnings(action="ignore"):
                while True:
                    recipe.stand_ins = attempts.pop(0)
                    try:
                        result = self._export(rows, lambda _: batch, file)
                        break
                    except InputError:
                        if not attempts:
                            raise
                result.check(strict=self.script.is_strict, evaluates=False)
            if recipe.stand_ins and result.eval_fault:
                raise InputError(result.eval_fault)
        finally:
            recipe.loss, recipe.stand_ins = loss, {}
        return result, has_classes

    def _stand_ins_for(self, batch: Tensors) -> list[Tensors]:
        """Returns the choices to try, of which the first replaces the least."""
        first = self.data.reader(self.recipe.paths)(range(1))
        rows = {name: first[name][0] for name in self.recipe.inputs}
        of_other_kind = {
            name: x
            for name, x in rows.items()
            if (x.dtype, x.ndim + 1) != (batch[name].dtype, batch[name].ndim)
        }
        of_other_size = of_other_kind | {
            name: x for name, x in rows.items() if x.shape != batch[name].shape[1:]
        }
        choices: list[Tensors] = [{}, of_other_kind, of_other_size]
        return list({len(each): each for each in choices}.values())

    def check_evaluated_fields(self) -> None:
        """Both modes are one graph, and so take the same fields."""
        found = self.data.first_evaluated()
        used = [x for x in self.used_fields() if x in self.recipe.inputs.values()]
        if found and (lacking := [x for x in used if x not in found]):
            raise InputError(
                f"eval_data lacks {spell_field(lacking[0])}, which the step uses "
                "in training. Give its batches the same fields; the step may "
                "ignore some in eval mode, and their types and shapes may differ"
            )
        further = found.keys() - dict(fields_in(self.recipe.sample)).keys()
        lacks_eval_mode = self.eval_fault and "loss" in json.loads(
            self.model.metadata_props[TRAINING_ONLY]
        )
        if further and lacks_eval_mode and self.script.is_strict:
            raise InputError(
                "the step fails in eval mode on the fields of the training data, "
                f"and only eval_data has {min(map(spell_field, further))}. Give "
                "the training data that field too, which the step may ignore; "
                "strict=False evaluates the step as it trains"
            )

    def has_other_types_in_evaluation(self) -> bool:
        """True if the inputs of the export are no match for those of eval_data."""
        found, used = self.data.first_evaluated(), self.used_fields()
        types = [
            (found[path].dtype, self.recipe.field(name).dtype)
            for name, path in self.recipe.inputs.items()
            if path in found and path in used
        ]
        # To keep to one shape, workers convert what loses nothing by that.
        if self.script.wishes.most_shapes == 1 and not self.eval_fault:
            return not all(np.can_cast(*each, "same_kind") for each in types)
        return any(evaluated.kind != own.kind for evaluated, own in types)

    def _export(
        self, rows: int, samples: Callable[[range], Tensors], file: Path
    ) -> Translation:
        script, objects = self.script, self.script.objects
        with (
            keeping_translations(script.options.cache_dir),
            hidden_from_step(objects.schedulers, objects.optimizers)
            if objects
            else contextlib.nullcontext(),
        ):
            return step_export.export_step(
                self.recipe,
                rows,
                samples,
                script.keep_modes,
                file,
                is_further=file != self.file,
            )

    def used_fields(self) -> list[FieldPath]:
        """A built-in loss reads its labels outside of the graph."""
        recipe = self.recipe
        idle = {x.name for x in self.model.graph.inputs if not x.uses()}
        idle -= {x.name for x in self.model.graph.outputs}
        return [path for name, path in recipe.paths.items() if name not in idle]

    def describe(self) -> Iterator[str]:
        yield from self._accepted
        yield from step_export.describe_step(self.recipe, self.model)
        if self.recipe.loss_flag.startswith("output:"):
            return
        known = writes_of(self.model)
        scalars = (x for x in self.model.graph.outputs if x.shape == ())
        if metrics := [str(x.name) for x in scalars if x.name not in known]:
            yield (
                f"note: only evaluations report the step's {', '.join(metrics)}, "
                f"as in eval_{metrics[0]}; return them from step= to log them in "
                "training too"
            )

    def write_data(self) -> None:
        moments = {}
        if self.script.is_strict and not self.options.own_data:
            for key, each in self._flat.items():
                # Only workers call that function, which may change the samples.
                if worker_set_up(self.data.datasets[key]):
                    continue
                # The run reports a bad sample, and data that do not repeat.
                with contextlib.suppress(Exception), keeping_globals():
                    if (found := first_moments(each)) == first_moments(each):
                        moments[f"moments of {key}"] = found
        with (self.scratch / DATASETS).open("wb") as file:
            write_pickle(self._flat | moments, file)

    def scorer(self) -> Scorer | None:
        if not (compute := self.script.callbacks.compute_metrics):
            return None
        written = writes_of(self.model)
        outputs = [
            str(x.name)
            for x in self.model.graph.outputs
            if x.shape and x.name not in written
        ]
        return Scorer(compute, self.recipe, self.data, outputs)

    def load_weights(self, model: Path, source: Path) -> Tensors:
        """Gives the script's modules the weights of a run of `model`.

        Returns these weights, which share no memory with the modules.
        """
        with scratch_in(model.parent) as folder:
            driver.export_state(model, source, folder / "state.safetensors")
            trained = safetensors.torch.load_file(folder / "state.safetensors")
            # A state dict would lack the written buffers that are not persistent.
            state = named_state(self.recipe.root)
            with torch.no_grad():
                for name in state.keys() - self.recipe.counter_names():
                    if name in trained:
                        state[name].copy_(trained[name])
        return trained
