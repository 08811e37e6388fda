# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Joins a module, a sample and a loss into what is exported."""

import dataclasses
import inspect
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import torch

from ..errors import InputError
from ..exporting.exporter import export
from ..workers import fields

Loss = str | Callable[[Any, torch.Tensor], Any]


@dataclasses.dataclass
class Signature:
    """Says which fields of a sample are the module's inputs, and the target."""

    # These map the name of each input to its field.
    inputs: dict[str, Any]
    by_keyword: bool
    target: Any


def _target_key(keys: list[Any]) -> Any:
    named = [key for key in keys if fields.names_target(key)]
    labels = [key for key in named if key in ("label", "labels")]
    return (labels or named or keys[-1:])[0]


def signature_of(module: torch.nn.Module, sample: Any, loss: Loss) -> Signature:
    keys = list(fields.arrays_of(sample))
    every = inspect.signature(module.forward).parameters.values()
    named = [
        x for x in every if x.kind not in (x.VAR_POSITIONAL, x.VAR_KEYWORD)
    ]
    names = [x.name for x in named]
    required = [x.name for x in named if x.default is x.empty]
    is_own = isinstance(loss, str) and loss.startswith("output:")
    has_target = not is_own and loss != "causal_lm"
    if len(keys) < max(len(required), 1) + has_target:
        raise InputError(
            f"sample 0 has {fields.describe(fields.arrays_of(sample)) or 'no numbers'}, "
            f"expected the arguments of forward({', '.join(required)})"
            + (" and then a target" if has_target else "")
        )
    if isinstance(sample, Mapping):
        target = _target_key(keys) if has_target else None
        others = [
            key for key in keys if key != target and (is_own or key != "labels")
        ]
        if set(required) <= set(others) and set(names) & set(others):
            return Signature({x: x for x in others if x in names}, True, target)
        return Signature(
            {str(x): x for x in others[: len(required) or 1]}, False, target
        )
    count = len(keys) - has_target
    if all(x.kind is not x.VAR_POSITIONAL for x in every):
        count = min(count, len(names))
    names += [f"input_{i}" for i in range(len(names), count)]
    inputs = dict(zip(names, keys[:count], strict=False))
    return Signature(inputs, False, keys[count] if has_target else None)


class _WithLoss(torch.nn.Module):  # type: ignore[misc]
    """A module that also returns its loss, and keeps its parameters' names."""

    def __init__(
        self, module: torch.nn.Module, signature: Signature, loss: Loss
    ) -> None:
        super().__init__()
        shared = (
            "_parameters",
            "_buffers",
            "_non_persistent_buffers_set",
            "_modules",
        )
        self.__dict__.update({name: vars(module)[name] for name in shared})
        # In a tuple, neither the module nor the loss becomes a submodule.
        self._parts = (module, signature, loss)
        self.training = module.training

    def forward(self, *values: torch.Tensor) -> dict[str, Any]:
        module, signature, loss = self._parts
        inputs = dict(zip(signature.inputs, values, strict=False))
        mode, module.training = module.training, self.training
        try:
            output = (
                module(**inputs)
                if signature.by_keyword
                else module(*inputs.values())
            )
        finally:
            module.training = mode
        if isinstance(loss, str):
            name, result = loss.removeprefix("output:"), output
        else:
            name, result = "loss", loss(output, values[-1])
        results = (
            dict(result) if isinstance(result, Mapping) else {name: result}
        )
        if not torch.is_tensor(results.get(name)):
            raise InputError(
                f"the loss is {type(result).__name__}, expected a tensor, or a "
                f"dict with '{name}' and further scalars as metrics"
            )
        # Evaluation finds a segmentation's Dice from this. An output that is
        # called "logits" would be the only one to be exported.
        if "logits" in results:
            results["prediction"] = results.pop("logits")
        elif output is not result and torch.is_tensor(output):
            results["prediction"] = output
        return results


def export_objective(
    module: torch.nn.Module,
    sample: Any,
    signature: Signature,
    loss: Loss,
    batch: int,
    path: Path,
) -> None:
    """Exports the module, with the loss unless Partita has that built in."""
    arrays = fields.arrays_of(sample)
    device = next(module.parameters(), torch.empty(0)).device

    def example(key: Any) -> torch.Tensor:
        value = torch.tensor(arrays[key].dtype.type(0), device=device)
        value = value.float() if value.is_floating_point() else value
        return value.expand(batch, *arrays[key].shape)

    examples = {name: example(key) for name, key in signature.inputs.items()}
    by_keyword = signature.by_keyword
    if callable(loss) or loss.startswith("output:"):
        module, by_keyword = _WithLoss(module, signature, loss), False
    if callable(loss):
        examples["labels"] = example(signature.target)
    inputs = examples if by_keyword else list(examples.values())
    try:
        export(module, inputs, path, input_names=list(examples))
    except InputError:
        # The module may need to know the size of its batch.
        export(
            module,
            inputs,
            path,
            input_names=list(examples),
            dynamic_batch=False,
        )
