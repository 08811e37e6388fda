# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gives both sides of a rehearsal the same loss.

That is the step's own, or one of --loss in its plain form. Without labels, the
outputs are compared with fixed random targets.
"""

import dataclasses
import functools
import json
import math
from collections.abc import Callable
from typing import Any

import onnx_ir as ir
import torch
from torch.nn import functional as F

from ..exporting.onnx.stored_state import writes_of
from ..exporting.pipeline.translation import TRAINING_ONLY
from ..text.labels import IGNORE_INDEX
from .editing import Editor
from .fixed_draws import pattern, pattern_in_graph
from .outcome import SkippedError, Tensors

_OF_ELEMENTS = {
    "bce": F.binary_cross_entropy_with_logits,
    "huber": F.huber_loss,
    "l1": F.l1_loss,
    "mse": F.mse_loss,
}
# Larger values are the fill of a mask.
_LARGEST = 1e4


@dataclasses.dataclass
class Loss:
    flags: list[str]
    # This takes the outputs of the eager step, and its batch.
    compute: Callable[[Tensors, Tensors], torch.Tensor]
    # This completes a batch with labels that both sides read alike.
    labels: Callable[[Tensors], Tensors] = lambda _batch: {}
    # This is false if the graph lacks the eval mode of what the loss reads.
    evaluates: bool = True


def bounded(x: torch.Tensor) -> torch.Tensor:
    return torch.where(x.abs() < _LARGEST, x, 0).float()


def bounded_in_graph(add: Editor, x: ir.Value) -> ir.Value:
    x = add("Cast", x, to=1)
    return add("Where", add("Less", add("Abs", x), _LARGEST), x, 0.0)


def choose_loss(
    name: str, model: ir.Model, add: Editor, sample: Tensors
) -> Loss:
    """Adds the loss to the graph if need be. `sample` is a batch of one."""
    writes = writes_of(model)
    lacking = json.loads(model.metadata_props.get(TRAINING_ONLY, "[]"))
    outputs = {
        i: each
        for i, each in enumerate(model.graph.outputs)
        if each.dtype and each.dtype.is_floating_point()
        if each.name not in writes
    }
    if not outputs:
        raise SkippedError("the model has no floating-point output")
    if name.startswith("output:"):
        key = name.removeprefix("output:")
        loss = Loss([f"--loss={name}"], lambda y, _: y[key].mean())
        loss.evaluates = key not in lacking
    elif known := _built_in(name, *next(iter(outputs.items())), sample):
        loss = known
        loss.evaluates = outputs[min(outputs)].name not in lacking
    else:
        # A scalar beside other outputs is a metric, which a mode may lack.
        tensors = {i: x for i, x in outputs.items() if x.shape != ir.Shape([])}
        loss = _of_random_targets(add, tensors or outputs)
        loss.evaluates = not lacking
    return loss


def _built_in(
    name: str, place: int, output: ir.Value, sample: Tensors
) -> Loss | None:
    shape: list[Any] = list(output.shape or ())[1:]
    if not all(isinstance(size, int) for size in shape):
        return None
    flags = [f"--loss={name}", f"--output={output.name}"]
    if name in ("bce", "causal_lm", "cross_entropy"):
        flags.append("--output-kind=logits")

    def of(function: Callable[..., Any]) -> Callable[[Tensors, Tensors], Any]:
        return lambda y, batch: function([*y.values()][place], batch["labels"])

    if name == "causal_lm" and "input_ids" in sample:
        return Loss(flags, of(_of_next_tokens), _labels_of_tokens)
    count = sample["labels"].numel() if "labels" in sample else 0
    if name in _OF_ELEMENTS and count == math.prod(shape):
        return Loss(
            flags,
            of(_OF_ELEMENTS[name]),
            lambda batch: {"labels": _shaped(batch["labels"], shape).float()},
        )
    axes = [i for i, n in enumerate(shape) if count * n == math.prod(shape)]
    if name != "cross_entropy" or not axes:
        return None
    classes = shape.pop(axes[0])

    def labels_of(batch: Tensors) -> Tensors:
        labels = _shaped(batch["labels"], shape).long()
        is_class = (labels >= 0) & (labels < classes)
        return {"labels": labels.where(is_class, IGNORE_INDEX)}

    return Loss(
        [*flags, f"--class-axis={axes[0] + 1}"],
        of(
            lambda y, labels: F.cross_entropy(y.movedim(axes[0] + 1, 1), labels)
        ),
        labels_of,
    )


def _shaped(labels: torch.Tensor, shape: list[int]) -> torch.Tensor:
    """The labels of a batch without its padding keep their shape."""
    is_full = labels[0].numel() == math.prod(shape)
    return labels.reshape(-1, *shape) if is_full else labels


def _labels_of_tokens(batch: Tensors) -> Tensors:
    labels = batch.get("labels", batch["input_ids"]).long()
    for name in batch.keys() & {"attention_mask", "position_ids"}:
        labels = labels.where(batch[name] != 0, IGNORE_INDEX)
    return {"labels": labels}


def _of_next_tokens(logits: torch.Tensor, labels: torch.Tensor) -> torch.Tensor:
    following = F.pad(labels[:, 1:], (0, 1), value=IGNORE_INDEX)
    return F.cross_entropy(logits.flatten(0, 1), following.flatten())


def _of_random_targets(add: Editor, outputs: dict[int, ir.Value]) -> Loss:
    terms = []
    for each in outputs.values():
        target = pattern_in_graph(add, "normal", add("Shape", each))
        error = add("Sub", bounded_in_graph(add, each), target)
        terms.append(add("ReduceMean", add("Mul", error, error), keepdims=0))

    def compute(results: Tensors, _batch: Tensors) -> Any:
        chosen = [x for i, x in enumerate(results.values()) if i in outputs]
        return sum(F.mse_loss(bounded(x), pattern("normal", x)) for x in chosen)

    total = functools.reduce(functools.partial(add, "Add"), terms)
    return Loss([f"--loss=output:{add.output(total)}"], compute)
