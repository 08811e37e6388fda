# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Switches a module between its modes, as far as its graph has to show that."""

import warnings
from collections.abc import Collection

import onnx_ir as ir
import torch
from torch import nn

from ..lessons import Lessons
from ..nodes import scopes_of
from ..onnx.evaluation import is_draw
from ..placeholders import lacks_values, placeholder_like
from ..torch_internals import BatchNorm

# Apart from dropout, eval mode gives these only other kernels.
_ALIKE_IN_BOTH = (
    nn.RNNBase,
    nn.MultiheadAttention,
    nn.TransformerEncoder,
    nn.TransformerEncoderLayer,
)


def _copy_own_weights(root: nn.Module) -> dict[nn.Module, list[torch.Tensor]]:
    """A layer's own train() may merge an adapter into its weight, in place.

    Returns the data that these layers had. The caller puts it back.
    """
    layers = {}
    for layer in root.modules():
        is_own = type(layer).train is not nn.Module.train
        if is_own and "weight" in layer._parameters:
            layers[layer] = [x.data for x in layer.parameters(recurse=False)]
            for each in layer.parameters(recurse=False):
                copy = placeholder_like if lacks_values(each) else torch.clone
                each.data = copy(each.data)
    return layers


def enter_training(module: nn.Module) -> None:
    """Calls train(), and warns if that undoes what looks like a choice."""
    idle = {n: x for n, x in module.named_modules() if not x.training}
    _copy_own_weights(module)
    module.train()
    woken = [name for name, each in idle.items() if each.training]
    if woken and "" not in idle:
        warnings.warn(
            f"'{woken[0]}' is in eval mode and is exported as train() "
            "leaves it; pass keep_modes=True to keep it in eval mode",
            stacklevel=4,
        )


def enter_evaluation(
    root: nn.Module, training: Collection[ir.Node], lessons: Lessons
) -> None:
    """Calls eval(), but spares the layers that the compiler switches itself."""
    dropping = {
        name
        for x in training
        if x.op_type == "Dropout"
        for name in scopes_of(x)
    } - {name for x in training if is_draw(x) for name in scopes_of(x)}

    def is_spared(name: str, layer: nn.Module) -> bool:
        if isinstance(layer, BatchNorm):
            # Its derivative, as the step takes it, depends on the mode too.
            mean = f"{name}.running_mean".lstrip(".")
            return mean not in lessons.written and not lessons.calls_autograd
        is_bare = not (layer._modules or layer._parameters or layer._buffers)
        return isinstance(layer, _ALIKE_IN_BOTH) or (
            is_bare and name in dropping
        )

    layers = root.named_modules(remove_duplicate=False)
    spared = {x: x.training for name, x in layers if is_spared(name, x)}
    weights = _copy_own_weights(root)
    root.eval()
    for layer, before in weights.items():
        after = layer.parameters(recurse=False)
        if any(map(lacks_values, before)) or not all(
            map(torch.equal, before, after)
        ):
            layer.train()
    for layer, mode in spared.items():
        layer.training = mode
