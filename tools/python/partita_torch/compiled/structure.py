# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tells from a module's layers alone whether it is compiled as one graph."""

import sys
from collections.abc import Callable
from typing import Any

import torch
from torch import nn

from ..exporting.torch_internals import BatchNorm

# The `forward` of these packages' wrappers communicates, or calls the loop.
_WRAPPERS = (
    "torch.nn.parallel.",
    "torch.distributed.",
    "lightning.",
    "lightning_fabric.",
    "pytorch_lightning.",
)
_TABLES = nn.Embedding, nn.EmbeddingBag, nn.LayerNorm


def has_products(module: nn.Module) -> bool:
    """True if some weight is that of a matmul or a convolution."""
    return any(
        each is not None and (nn.parameter.is_lazy(each) or each.dim() > 1)
        for layer in module.modules()
        if not isinstance(layer, _TABLES)
        for each in layer._parameters.values()
    )


def has_normalized_filters(module: nn.Module) -> bool:
    """True if most weights are filters of convolutions, and batch norms train.

    Such gradients have no small factors, and there is little else to gain.
    """
    filters = sum(
        x.numel() if x.dim() > 2 else -x.numel() for x in module.parameters()
    )
    return filters > 0 and any(
        isinstance(x, BatchNorm) and x.training for x in module.modules()
    )


def is_lazy(module: nn.Module) -> bool:
    return any(map(nn.parameter.is_lazy, module.parameters()))


def _is_wrapper(forward: Callable[..., Any]) -> bool:
    return str(getattr(forward, "__module__", "")).startswith(_WRAPPERS)


def is_sharded(layer: nn.Module) -> bool:
    fsdp = sys.modules.get("torch.distributed.fsdp")
    return fsdp is not None and isinstance(layer, fsdp.FSDPModule)


def needs_python(
    module: nn.Module, forward: Callable[..., Any], passes_by_fsdp: bool
) -> bool:
    """True if PyTorch has to act between the layers of the module.

    A wrapper such as DDP does, and so does a layer's hook of FSDP or on its
    gradients. The module's own hooks run around the compiled call.
    """
    source = torch.nn.modules.module
    has_global_hooks = (
        source._global_backward_hooks or source._global_backward_pre_hooks
    )
    return _is_wrapper(forward) or any(
        has_global_hooks
        or x._backward_hooks
        or x._backward_pre_hooks
        or (is_sharded(x) and not passes_by_fsdp)
        or _is_wrapper(x.forward)
        for x in module.modules()
        if x is not module
    )
