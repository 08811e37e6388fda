# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Switches a module between its modes, as far as its graph has to show that."""

import inspect
from collections.abc import Collection

import onnx_ir as ir
import torch
from torch import nn

from ...errors import InputError
from ...workers.user_code import is_users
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


def _depends_on_mode(layer: nn.Module) -> bool:
    """A library's layer may ask for its mode only to drop at a rate of 0."""
    if hasattr(layer, "track_running_stats"):
        return bool(layer.track_running_stats)
    rates = [
        each
        for name, each in vars(layer).items()
        if isinstance(each, float)
        and "drop" in (type(layer).__name__ if name == "p" else name).lower()
    ]
    code = getattr(inspect.unwrap(type(layer).forward), "__code__", None)
    if code is None or "training" not in code.co_names:
        return False
    return any(rates) if rates else is_users(code.co_filename)


def _is_frozen_norm(layer: nn.Module) -> bool:
    return (
        isinstance(layer, BatchNorm)
        and bool(layer.track_running_stats and layer.affine)
        and not layer.weight.requires_grad
    )


def _chosen_for_eval_mode(model: nn.Module) -> dict[nn.Module, str]:
    """Returns the layers, with their names, that a script has singled out.

    A whole model in eval mode shows such a choice only for the batch norms that
    the script has frozen, as under a linear probe. A part that `from_pretrained`
    has left so shows none, unless the script has also frozen it. Under PEFT, it
    is the library that freezes.
    """
    idle = {x: name for name, x in model.named_modules() if not x.training}
    has_peft = any(hasattr(each, "peft_config") for each in model.modules())
    if not model.training:
        trains = not has_peft and any(
            x.requires_grad for x in model.parameters()
        )
        return {
            layer: name
            for layer, name in idle.items()
            if trains and _is_frozen_norm(layer)
        }
    as_loaded = {
        layer
        for part in idle
        if hasattr(part, "from_pretrained")
        and (has_peft or any(x.requires_grad for x in part.parameters()))
        for layer in part.modules()
    }
    return {
        layer: name
        for layer, name in idle.items()
        if layer not in as_loaded and _depends_on_mode(layer)
    }


def enter_training(module: nn.Module, inner: nn.Module | None = None) -> None:
    """Calls train(), and refuses if that undoes a choice of the script.

    `inner` is the model, if `module` is only a wrapper such as DDP.
    """
    chosen = _chosen_for_eval_mode(module if inner is None else inner)
    _copy_own_weights(module)
    module.train()
    if woken := [name for each, name in chosen.items() if each.training]:
        raise InputError(
            f"'{woken[0]}' is in eval mode, and train() would change what it "
            "computes. Pass keep_modes=True to keep all "
            "modes as they are, or call module.train() first to train it too"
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
