# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Traces rotations by complex numbers, which ONNX lacks, in real arithmetic.

Beside each complex tensor the trace gets its two parts. `view_as_real` reads
those, so that the complex operations become dead code.
"""

from collections.abc import Callable
from typing import Any

import torch

from ..torch_internals import DisableTorchFunction

_Parts = tuple[torch.Tensor, torch.Tensor]
_PRODUCTS = ("mul", "__mul__", "__rmul__")
_SPLITS = ("chunk", "split", "split_with_sizes", "unbind")
_VIEWS = (
    "flatten",
    "flip",
    "permute",
    "repeat",
    "squeeze",
    "__getitem__",
    "expand",
    "reshape",
    "transpose",
    "unsqueeze",
    "view",
)


class ComplexParts(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    """Follows complex tensors through products and views."""

    def __init__(self) -> None:
        super().__init__()
        # A write in place changes a tensor's version, and outdates its parts.
        self._known: dict[torch.Tensor, tuple[int, _Parts]] = {}

    def __torch_function__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        kwargs = kwargs or {}
        if torch.compiler.is_dynamo_compiling() or not args:
            return function(*args, **kwargs)
        if function is torch.view_as_real and (parts := self._parts(args[0])):
            return torch.stack(parts, -1)
        result = function(*args, **kwargs)
        if (
            getattr(function, "__name__", "") in _SPLITS
            and args[0].is_complex()
        ):
            whole = self._parts_of_any(args[0])
            real, imaginary = (function(x, *args[1:], **kwargs) for x in whole)
            for piece, a, b in zip(result, real, imaginary, strict=True):
                self._known[piece] = piece._version, (a, b)
        with DisableTorchFunction():
            is_complex = torch.is_tensor(result) and result.is_complex()
        if is_complex and not result.is_inference():
            if parts := self._compute(function, args, kwargs, result.dtype):
                self._known[result] = result._version, parts
        return result

    def _parts(self, value: Any) -> _Parts | None:
        if not torch.is_tensor(value) or value not in self._known:
            return None
        version, parts = self._known[value]
        return parts if version == value._version else None

    def _parts_of_any(self, x: torch.Tensor) -> _Parts:
        return self._parts(x) or tuple(torch.view_as_real(x).unbind(-1))

    def _compute(
        self,
        function: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        dtype: torch.dtype,
    ) -> _Parts | None:
        name, (x, *others) = getattr(function, "__name__", ""), args
        if function is torch.polar and others:
            return x * others[0].cos(), x * others[0].sin()
        if function is torch.view_as_complex and x.dim() > 1:
            pairs = x.flatten(-2)
            return pairs[..., 0::2], pairs[..., 1::2]
        if name in ("cat", "stack") and all(map(self._parts, x)):
            lists = zip(*map(self._parts_of_any, x), strict=True)
            real, imaginary = (function(p, *others, **kwargs) for p in lists)
            return real, imaginary
        if name in _PRODUCTS and others:
            return self._product(x, others[0]) or self._product(others[0], x)
        if not (parts := self._parts(x)) or dtype != x.dtype:
            return None
        if name in _VIEWS:
            real, imaginary = (function(p, *others, **kwargs) for p in parts)
            return real, imaginary
        return parts if name in ("to", "contiguous", "clone") else None

    def _product(self, x: Any, y: Any) -> _Parts | None:
        if not (parts := self._parts(x)):
            return None
        a, b = parts
        if factor := self._parts(y):
            c, d = factor
            return a * c - b * d, b * c + a * d
        if y.is_complex() if torch.is_tensor(y) else isinstance(y, complex):
            return None
        return a * y, b * y
