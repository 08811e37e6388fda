# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Traces `torch.autograd.grad` inside a step, as ordinary operations.

The tracer records the engine's calls by itself, but does not know the tensors
that were saved inside of composite operators such as `linear`. So a step that
differentiates is traced again with those taken apart.
"""

import contextlib
from collections.abc import Callable, Hashable, Iterator
from typing import Any
from unittest import mock

import torch
from torch.fx.experimental.proxy_tensor import get_proxy_mode
from torch.multiprocessing.reductions import StorageWeakRef
from torch.nn.attention import SDPBackend, sdpa_kernel

from ..lessons import Lessons
from ..torch_internals import DisableTorchFunction, native_batch_norm_backward

aten = torch.ops.aten


class _Decompositions(dict[Any, Callable[..., Any]]):
    def __contains__(self, operator: Any) -> bool:
        return super().__contains__(operator) or (
            operator.namespace == "aten"
            and operator._can_decompose()
            and any("Tensor" in str(x.type) for x in operator._schema.returns)
        )

    def __missing__(self, operator: Any) -> Any:
        return operator.decompose


def _convolution_backward(
    gradient: torch.Tensor,
    x: torch.Tensor,
    weight: torch.Tensor,
    _bias_sizes: object,
    *settings: Any,
) -> Any:
    """Spells the input's gradient, which a penalty needs, as ONNX can."""
    stride, padding, dilation, transposed, _, groups, wanted = settings
    if any(wanted[1:]):
        return NotImplemented
    dims = x.dim() - 2
    stride, padding, dilation = (
        (list(each) * dims)[:dims] for each in (stride, padding, dilation)
    )
    # A stride leaves so many positions at the end unread.
    rest = [
        0 if transposed else (size + 2 * p - d * (kernel - 1) - 1) % s
        for size, kernel, s, p, d in zip(
            x.shape[2:],
            weight.shape[2:],
            stride,
            padding,
            dilation,
            strict=True,
        )
    ]
    options = stride, padding, dilation, not transposed, rest, groups
    return aten.convolution(gradient, weight, None, *options), None, None


def _batch_norm_backward(
    gradient: torch.Tensor, x: torch.Tensor, *others: Any
) -> Any:
    """Computes the saved statistics again, which ONNX's operator lacks."""
    *tensors, _, _, trains, eps, wanted = others
    axes = [0, *range(2, x.dim())]
    saved = x.mean(axes), (x.var(axes, correction=0) + eps).rsqrt()
    return native_batch_norm_backward(
        gradient, x, *tensors, *saved, trains, eps, wanted
    )


def _dropout(x: torch.Tensor, rate: float, trains: bool) -> torch.Tensor:
    """Gives the mask a node of its own, which the gradient reads too."""
    if not trains or rate == 0:
        return x
    return x * torch.empty_like(x).bernoulli_(1 - rate).div_(1 - rate)


_SPELLINGS: dict[Any, Callable[..., Any]] = {
    aten.dropout.default: _dropout,
    aten.convolution_backward.default: _convolution_backward,
    aten.native_batch_norm_backward.default: _batch_norm_backward,
}


def _identity(tensor: torch.Tensor) -> Hashable:
    layout = tensor.shape, tensor.stride(), tensor.storage_offset()
    return StorageWeakRef(tensor.untyped_storage()), str(layout)


@contextlib.contextmanager
def _knowing_saved_outputs(tracer: Any) -> Iterator[None]:
    """Autograd hands a saved output back as a new tensor on the same memory."""
    with DisableTorchFunction():
        nodes = {
            _identity(node.meta["val"]): node
            for node in reversed(tracer.graph.nodes)
            if torch.is_tensor(node.meta.get("val"))
        }
    create = tracer.create_arg

    def find(value: Any) -> Any:
        with DisableTorchFunction():
            node = torch.is_tensor(value) and nodes.get(_identity(value))
        return node or create(value)

    with mock.patch.object(tracer, "create_arg", find):
        yield


class InnerGradients(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    def __init__(self, lessons: Lessons) -> None:
        super().__init__()
        self._lessons = lessons

    @contextlib.contextmanager
    def tracing(self) -> Iterator[None]:
        with contextlib.ExitStack() as undo:
            if self._lessons.calls_autograd:
                table = _Decompositions(_SPELLINGS)
                undo.enter_context(_decomposing(table))
                undo.enter_context(sdpa_kernel(SDPBackend.MATH))
                undo.enter_context(
                    torch.autograd.set_multithreading_enabled(False)
                )
            with self:
                yield

    def __torch_function__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        kwargs = kwargs or {}
        if function is not torch.autograd.grad:
            return function(*args, **kwargs)
        if not self._lessons.calls_autograd:
            self._lessons.calls_autograd = True
            self._lessons.retrace()
        with _knowing_saved_outputs(get_proxy_mode().tracer):
            gradients = function(*args, **kwargs)
        if kwargs.get("create_graph"):
            return gradients
        return tuple(x if x is None else x.detach() for x in gradients)


def _decomposing(table: Any) -> contextlib.AbstractContextManager[object]:
    source = torch.fx.experimental.proxy_tensor
    # PyTorch 2.11 has one table for all tracers.
    if hasattr(source, "CURRENT_DECOMPOSITION_TABLE"):
        return mock.patch.object(source, "CURRENT_DECOMPOSITION_TABLE", table)
    return mock.patch.object(get_proxy_mode(), "decomposition_table", table)
