# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Exports the step of a call of train(), and tells what it is made of."""

import contextlib
import functools
import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import onnx_ir as ir
import torch

from ..errors import InputError
from ..exporting.interface import example_arguments, named_outputs
from ..exporting.pipeline.modes import enter_training
from ..exporting.snapshot import untouched
from ..exporting.onnx.stored_state import leave_out, make_writes_persistent, save
from ..exporting.pipeline.tracer import (
    Tensors,
    Tracer,
    UnownedTensorError,
    traceable,
)
from ..exporting.pipeline.translation import Translation, translate
from ..exporting.placeholders import require_weights
from ..lines import Routine
from ..options import TrainOptions
from .batches import as_tensor
from .step import Recipe

select_outputs = functools.partial(named_outputs, names=None)


def refuse_meta(module: torch.nn.Module) -> None:
    require_weights(
        module,
        "train()",
        "load them with load_state_dict(..., assign=True), or write the module "
        "with export() and run partita train with --weights or --init",
    )


def enter_modes(recipe: Recipe, keep_modes: bool) -> None:
    """Other modules keep their modes. What the optimizers have is trained, and
    without these all but the other modules' layers in eval mode."""
    if not keep_modes:
        enter_training(recipe.wrapped, recipe.module)
    for each in _idle_parameters(recipe):
        each.requires_grad = False


def _idle_parameters(recipe: Recipe) -> set[torch.Tensor]:
    if recipe.optimized is not None:
        every = recipe.root.parameters()
        return {x for x in every if id(x) not in recipe.optimized}
    layers = (x for other in recipe.others.values() for x in other.modules())
    idle = {
        each
        for layer in layers
        for each in layer.parameters(recurse=False)
        if each.requires_grad and not layer.training
    }
    return idle - set(recipe.module.parameters())


def export_step(
    recipe: Recipe,
    batch: int,
    samples: Callable[[range], Tensors],
    keep_modes: bool,
    file: Path,
    is_further: bool = False,
) -> Translation:
    """Lets `recipe` adopt the further modules that the trace comes across.

    A further shape takes its sizes from `samples`, and is saved without weights.
    """
    if is_further:
        examples = [samples(range(batch))[name] for name in recipe.inputs]
    else:
        examples = [
            as_tensor(array.dtype.type(0)).expand(batch, *array.shape)
            for array in map(recipe.field, recipe.inputs)
        ]

    @functools.cache
    def first_batch() -> list[torch.Tensor]:
        fields = samples(range(batch))
        return [fields[name] for name in recipe.inputs]

    root, is_dynamic = recipe.root, True
    while True:
        refuse_meta(root)
        unowned = recipe.find_unowned()
        try:
            with untouched(root), contextlib.ExitStack() as stack:
                enter_modes(recipe, keep_modes)
                stack.enter_context(traceable(root))
                args, _ = example_arguments(root, examples, is_dynamic)
                tracer = Tracer(
                    root,
                    args,
                    {},
                    first_batch,
                    select_outputs,
                    is_dynamic,
                    unowned,
                )
                result = translate(tracer, list(recipe.inputs))
                make_writes_persistent(result.model)
                if is_further:
                    weights = root.named_parameters(remove_duplicate=False)
                    leave_out(result.model, dict(weights))
                save(result.model, file)
                return result
        except UnownedTensorError as error:
            recipe.adopt(*unowned[id(error.tensor)])
        except InputError:
            if recipe.learn():
                continue
            # The step may need to know the size of its batch.
            if not is_dynamic:
                raise
            is_dynamic = False


def trained_parameters(recipe: Recipe, model: ir.Model) -> Tensors:
    """Returns the parameters that the graph reads and does not freeze.

    A tied one is read under any of its names, and a program knows it by the first.
    """
    frozen = set(json.loads(model.metadata_props["partita.frozen"]))
    read = {name for name, x in model.graph.initializers.items() if x.uses()}
    every = dict(recipe.root.named_parameters(remove_duplicate=False))
    trained = {every[name] for name in every.keys() & (read - frozen)}
    return {n: x for n, x in recipe.root.named_parameters() if x in trained}


def has_soft_targets(recipe: Recipe, model: ir.Model) -> bool:
    """True if the built-in cross-entropy would be given probabilities."""
    if recipe.loss_flag != "cross_entropy":
        return False
    labels, shape = recipe.field("labels"), model.graph.outputs[0].shape or ()
    is_float = labels is not None and labels.dtype.kind == "f"
    return is_float and labels.shape == tuple(shape[1:]) and shape[1:2] != (1,)


def soft_cross_entropy(options: TrainOptions) -> Any:
    """Returns that loss as a function, with the settings of `options`."""
    axis = 1 if options.class_axis is None else options.class_axis
    smoothing = float(options.label_smoothing or 0)

    def loss(output: Any, target: torch.Tensor) -> Any:
        logits = next(iter(select_outputs(output).values())).movedim(axis, 1)
        # An evaluation may have class numbers where training mixes them.
        if target.is_floating_point():
            target = target.movedim(axis, 1)
        return torch.nn.functional.cross_entropy(
            logits, target, label_smoothing=smoothing
        )

    return loss


def describe_step(recipe: Recipe, model: ir.Model) -> Iterator[str]:
    """Yields a line for each choice that the user has not spelled out."""
    if not recipe.function:
        binding = recipe.binding.describe(recipe.module, recipe.loss)
        yield Routine(f"step      {binding}")
    frozen = set(json.loads(model.metadata_props["partita.frozen"]))
    idle = _idle_parameters(recipe)
    for name, other in recipe.others.items():
        if dict(other.named_parameters(name)).keys() - frozen:
            yield f"trains    '{name}' too, wherever it gets a gradient"
        if recipe.optimized is None and not idle.isdisjoint(other.parameters()):
            yield f"note: the layers of '{name}' in eval mode are not trained"
