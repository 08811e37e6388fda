# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Respells the calls that PyTorch would translate to ONNX wrongly, or not."""

from collections.abc import Callable
from typing import Any

import torch

from ..torch_internals import (
    is_all_true,
    legacy_reduction,
    tensor_is_all_true,
    tree_leaves,
    tree_map_only,
)
from .corner_cases import CORNER_CASES
from .draws import respelled
from .masks import assume_equal_selections
from .spatial import SPATIAL_SPELLINGS
from .spectra import SPECTRAL_SPELLINGS


def _cross_entropy(
    function: Callable[..., Any],
    logits: torch.Tensor,
    target: torch.Tensor,
    **options: Any,
) -> Any:
    """ONNX's operator takes class numbers, and no probabilities."""
    if not target.is_floating_point() or target.shape != logits.shape:
        return function(logits, target, **options)
    axis = min(1, logits.dim() - 1)
    if smoothing := options["label_smoothing"]:
        target = target * (1 - smoothing) + smoothing / logits.shape[axis]
    if options["weight"] is not None:
        target = target * options["weight"].view(-1, *[1] * (logits.dim() - 2))
    losses = -(logits.log_softmax(axis) * target).sum(axis)
    reduction = options["reduction"]
    if (legacy := (options["size_average"], options["reduce"])) != (None, None):
        reduction = legacy_reduction(*legacy)
    return losses if reduction == "none" else getattr(losses, reduction)()


def _as_strided(
    function: Callable[..., Any],
    input: torch.Tensor,
    size: Any,
    stride: Any,
    storage_offset: Any = None,
) -> Any:
    """Strides count in memory, whose order ONNX takes to be the tensor's."""
    whole = input if input._base is None else input._base
    if storage_offset is None:
        storage_offset = input.storage_offset()
    order = sorted(range(whole.dim()), key=whole.stride, reverse=True)
    return function(whole.permute(order), size, stride, storage_offset)


def _clamp(function: Callable[..., Any], *args: Any, **bounds: Any) -> Any:
    """The exporter finds no operator for an integer bound beside a float."""
    if any(type(each) is float for each in (*args, *bounds.values())):
        args, bounds = tree_map_only(int, float, (args, bounds))
    return function(*args, **bounds)


def _copy(
    function: Callable[..., Any],
    target: Any,
    source: Any,
    *args: Any,
    **more: Any,
) -> Any:
    """The exporter's copy does not broadcast its source."""
    if torch.is_tensor(source) and str(source.shape) != str(target.shape):
        source = source.expand(target.shape)
    return function(target, source, *args, **more)


def _tensor(
    function: Callable[..., Any], data: Any, *args: Any, **options: Any
) -> Any:
    """The tracer would lose track of tensors among the data."""
    tensors = [x for x in tree_leaves(data) if torch.is_tensor(x)]
    if (
        args
        or not tensors
        or (function is torch.as_tensor and data is tensors[0])
    ):
        return function(data, *args, **options)

    def stacked(part: Any) -> torch.Tensor:
        if isinstance(part, tuple | list):
            return torch.stack([stacked(x) for x in part])
        return (
            part.reshape(())
            if torch.is_tensor(part)
            else torch.tensor(part, device=tensors[0].device)
        )

    result = (data.clone() if data is tensors[0] else stacked(data)).detach()
    return result.to(options.get("device"), options.get("dtype"))


_SPELLINGS: dict[Any, Callable[..., Any]] = {
    **CORNER_CASES,
    **SPATIAL_SPELLINGS,
    **SPECTRAL_SPELLINGS,
    torch.nn.functional.cross_entropy: _cross_entropy,
    torch.Tensor.copy_: _copy,
    torch.tensor: _tensor,
    torch.as_tensor: _tensor,
    torch.clamp: _clamp,
    torch.Tensor.clamp: _clamp,
    torch.Tensor.clamp_: _clamp,
    torch.as_strided: _as_strided,
    torch.as_strided_copy: _as_strided,
    torch.Tensor.as_strided: _as_strided,
}


class Spellings(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    """Replaces the calls that the ONNX exporter would stumble over."""

    def __torch_function__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        kwargs = kwargs or {}
        if torch.compiler.is_dynamo_compiling():
            return function(*args, **kwargs)
        # torch.distributions checks its arguments with this.
        if function in (is_all_true, tensor_is_all_true):
            return args[0].all()
        if function in _SPELLINGS:
            return _SPELLINGS[function](function, *args, **kwargs)
        assume_equal_selections(function, args)
        return respelled(function, args, kwargs)
