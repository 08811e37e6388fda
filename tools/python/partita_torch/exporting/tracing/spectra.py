# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Spells the complex operations of Fourier layers that ONNX's exporter lacks.

It holds a complex tensor as a real one with a last dimension of two, and so
these spellings work on `view_as_real`.
"""

from collections.abc import Callable
from typing import Any

import torch
from torch.nn import functional


def _is_complex(value: object) -> bool:
    return isinstance(value, torch.Tensor) and value.is_complex()


def _pairs(x: torch.Tensor) -> torch.Tensor:
    if x.is_complex():
        return torch.view_as_real(x.resolve_conj())
    return torch.stack([x, torch.zeros_like(x)], -1)


def _zeros(function: Callable[..., torch.Tensor], *args: Any, **options: Any) -> Any:
    zeros = function(*args, **options)
    if not zeros.is_complex():
        return zeros
    real = zeros.dtype.to_real()
    return torch.view_as_complex(
        torch.zeros(*zeros.shape, 2, dtype=real, device=zeros.device)
    )


def _set_item(
    function: Callable[..., None], target: torch.Tensor, index: Any, value: Any
) -> None:
    if not target.is_complex() or not isinstance(value, torch.Tensor):
        return function(target, index, value)
    index = tuple(index) if isinstance(index, tuple | list) else (index,)
    # An ellipsis must not take in the two parts.
    last = (slice(None),) if any(each is ... for each in index) else ()
    return function(torch.view_as_real(target), index + last, _pairs(value))


def _unbind(
    function: Callable[..., Any], input: torch.Tensor, dim: int = 0
) -> Any:
    if not input.is_complex():
        return function(input, dim)
    parts = _pairs(input).unbind(dim % input.dim())
    return tuple(torch.view_as_complex(each.contiguous()) for each in parts)


def _product(
    multiply: Callable[[torch.Tensor, torch.Tensor], torch.Tensor],
    x: torch.Tensor,
    y: torch.Tensor,
) -> torch.Tensor:
    (a, b), (c, d) = _pairs(x).unbind(-1), _pairs(y).unbind(-1)
    parts = multiply(a, c) - multiply(b, d), multiply(a, d) + multiply(b, c)
    return torch.view_as_complex(torch.stack(parts, -1))


def _einsum(function: Callable[..., torch.Tensor], *args: Any) -> torch.Tensor:
    equation, *operands = args
    if len(operands) == 1 and isinstance(operands[0], tuple | list):
        operands = list(operands[0])
    if len(operands) != 2 or not any(map(_is_complex, operands)):
        return function(*args)
    return _product(lambda x, y: function(equation, x, y), *operands)


def _matmul(
    function: Callable[..., torch.Tensor], *args: Any, **options: Any
) -> torch.Tensor:
    if options or not any(map(_is_complex, args)):
        return function(*args, **options)
    return _product(function, *args)


def _pad(
    function: Callable[..., torch.Tensor],
    input: torch.Tensor,
    pad: Any,
    mode: str = "constant",
    value: float | None = None,
) -> torch.Tensor:
    if not input.is_complex() or mode != "constant" or value:
        return function(input, pad, mode, value)
    return torch.view_as_complex(function(_pairs(input), [0, 0, *pad]))


SPECTRAL_SPELLINGS: dict[object, Callable[..., Any]] = {
    torch.zeros: _zeros,
    torch.zeros_like: _zeros,
    torch.Tensor.new_zeros: _zeros,
    torch.Tensor.__setitem__: _set_item,
    torch.unbind: _unbind,
    torch.Tensor.unbind: _unbind,
    torch.einsum: _einsum,
    torch.matmul: _matmul,
    torch.Tensor.matmul: _matmul,
    functional.pad: _pad,
}
