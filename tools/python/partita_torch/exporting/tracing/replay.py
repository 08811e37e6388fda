# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds out without a trace whether eval mode makes the calls of training.

The step runs once more, and each call of PyTorch is answered with what it gave
in training. That takes a small part of the time of a trace.
"""

import copy
from collections.abc import Callable
from typing import Any
from unittest import mock

import torch
from torch.nn import functional as F

from ..torch_internals import (
    DisableTorchFunction,
    set_grad_enabled,
    wrapped_call_impl,
)

_BY_VALUE = (
    int,
    float,
    complex,
    str,
    torch.dtype,
    torch.device,
    torch.layout,
    torch.memory_format,
    range,
    type,
    type(None),
    type(...),
)
_SYMBOLS = torch.SymInt, torch.SymFloat, torch.SymBool
# The compiler switches dropout off by itself, so these arguments may differ.
_OF_DROPOUT = {
    F.dropout: ("p", "training"),
    F.scaled_dot_product_attention: ("dropout_p",),
}


class _OtherCallError(Exception):
    """Ends a replay."""


class _Symbol:
    """A symbol is read late, since the tracer may yet find two batch sizes equal."""

    def __init__(self, node: Any) -> None:
        self.node = node

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Symbol) and bool(
            self.node.expr == other.node.expr
        )


class Recording(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    def __init__(self) -> None:
        super().__init__()
        self._calls: list[tuple[object, Any]] = []
        # Tensors are known by their ids, so they have to stay alive.
        self._tensors: list[torch.Tensor] = []
        self._outputs: object = None
        self._replayed: int | None = None
        self._differs = False

    def record(self, step: Callable[[], Any]) -> Any:
        with self:
            outputs = step()
        self._outputs = self._identify(outputs)
        return outputs

    def is_repeated_by(self, step: Callable[[], Any]) -> bool:
        self._replayed = 0
        # The tracer counts the calls of modules, and must not see these.
        plain_call = wrapped_call_impl
        try:
            with (
                mock.patch.object(torch.nn.Module, "__call__", plain_call),
                self,
            ):
                outputs = self._identify(step())
        except Exception:
            return False
        return (
            not self._differs
            and self._replayed == len(self._calls)
            and outputs == self._outputs
        )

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
        free = _OF_DROPOUT.get(function, ())
        named = {key: x for key, x in kwargs.items() if key not in free}
        call = function, self._identify((args, named))
        if self._replayed is None:
            result = function(*args, **kwargs)
            self._calls.append(
                (call, copy.copy(result) if type(result) is list else result)
            )
            return result
        if (
            self._replayed >= len(self._calls)
            or call != self._calls[self._replayed][0]
        ):
            self._differs = True
            raise _OtherCallError
        self._replayed += 1
        # The block of no_grad asks for the mode that it has to restore.
        if function is set_grad_enabled:
            with DisableTorchFunction():
                function(*args, **kwargs)
        return self._calls[self._replayed - 1][1]

    def _identify(self, value: Any) -> object:
        return identify(value, self._keep)

    def _keep(self, tensor: torch.Tensor) -> int:
        self._tensors.append(tensor)
        return id(tensor)


def identify(value: Any, of_tensor: Callable[[torch.Tensor], object]) -> object:
    """Returns something that is equal only for the same argument."""
    if isinstance(value, torch.Tensor):
        return of_tensor(value)
    if isinstance(value, _SYMBOLS):
        return _Symbol(value.node)
    if isinstance(value, _BY_VALUE):
        return type(value), value
    if isinstance(value, slice):
        return slice, identify((value.start, value.stop, value.step), of_tensor)
    if isinstance(value, tuple | list | dict):
        items = value.items() if isinstance(value, dict) else value
        return type(value), *(identify(x, of_tensor) for x in items)
    return object()
