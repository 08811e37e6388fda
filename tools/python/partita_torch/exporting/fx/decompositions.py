# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Composes the operators that PyTorch cannot translate to ONNX from others."""

import contextlib
import functools
from collections.abc import Callable
from typing import Any
from unittest import mock

import torch
from torch import Tensor

from ..torch_internals import decomposition_table, reference_squeeze

aten, prims = torch.ops.aten, torch.ops.prims


def _distances(
    a: Tensor, b: Tensor, p: float, _mode: int | None = None
) -> Tensor:
    gaps = (a[..., :, None, :] - b[..., None, :, :]).abs()
    if p == torch.inf and gaps.shape[-1]:
        return gaps.amax(-1)
    if p in (0, 1, torch.inf):
        return (gaps if p else (gaps != 0).to(a.dtype)).sum(-1)
    return _power(_power(gaps, p).sum(-1), 1 / p)


def _power(x: Tensor, exponent: float) -> Tensor:
    """Its gradient at 0 is 0, as that of a norm."""
    return (x.where(x > 0, 1) ** exponent).where(x > 0, 0)


def _scan(
    combine: Callable[..., tuple[Tensor, ...]], dim: int, *tensors: Tensor
) -> tuple[Tensor, ...]:
    """Combines each element with all before it, in rounds of doubling distance."""
    size, distance = tensors[0].shape[dim] if tensors[0].dim() else 1, 1
    while distance < size:
        pairs = (
            x.narrow(dim, start, size - distance)
            for start in (0, distance)
            for x in tensors
        )
        tensors = tuple(
            torch.cat([x.narrow(dim, 0, distance), rest], dim)
            for x, rest in zip(tensors, combine(*pairs), strict=True)
        )
        distance *= 2
    return tuple(x.clone() for x in tensors)


def _running_best(is_as_good: Any, x: Tensor, dim: int) -> tuple[Tensor, ...]:
    def combine(
        a: Tensor, i: Tensor, b: Tensor, j: Tensor
    ) -> tuple[Tensor, ...]:
        wins = is_as_good(b, a) | (b != b)
        return b.where(wins, a), j.where(wins, i)

    ones = torch.ones_like(x, dtype=torch.int64)
    return _scan(combine, dim, x, (ones.cumsum(dim) if x.dim() else ones) - 1)


def _cumprod(x: Tensor, dim: int, *, dtype: Any = None) -> Tensor:
    x = x.to(dtype or (x.dtype if x.is_floating_point() else torch.int64))
    return _scan(lambda a, b: (a * b,), dim, x)[0]


def _kthvalue(
    x: Tensor, k: int, dim: int = -1, keepdim: bool = False
) -> tuple[Tensor, ...]:
    smallest = torch.atleast_1d(x).topk(k, dim, largest=False)
    return tuple(
        y.narrow(dim, k - 1, 1) if keepdim and x.dim() else y.select(dim, k - 1)
        for y in smallest
    )


def _median_along(
    x: Tensor, dim: int, keepdim: bool = False
) -> tuple[Tensor, ...]:
    return _kthvalue(x, (torch.atleast_1d(x).shape[dim] + 1) // 2, dim, keepdim)


def _searchsorted(
    bounds: Tensor,
    x: Tensor,
    *,
    out_int32: bool = False,
    right: bool = False,
    side: str | None = None,
    sorter: Any = None,
) -> Tensor:
    bounds, x = (
        bounds.unsqueeze(-2) if bounds.dim() > 1 else bounds,
        x[..., None],
    )
    is_behind = bounds > x if right or side == "right" else bounds >= x
    return (~is_behind).sum(-1).to(torch.int32 if out_int32 else torch.int64)


def _signbit(x: Tensor) -> Tensor:
    return (x < 0) | (x.float().reciprocal() < 0)


def _median(x: Tensor) -> Tensor:
    """Equal elements share the gradient."""
    is_middle = x == _median_along(x.flatten(), 0)[0]
    return x.where(is_middle, 0).sum().div(is_middle.sum()).to(x.dtype)


def _stable_sort(
    x: Tensor, *, stable: bool | None, dim: int = -1, descending: bool = False
) -> Any:
    """In ONNX, every sort is stable."""
    return aten.sort.default(x, dim, descending)


def _squeeze(x: Tensor, dims: list[int]) -> Tensor:
    # The plain form makes an alias that ONNX lacks if there is nothing to drop.
    if x.dim() and any(x.shape[d] == 1 for d in dims):
        return reference_squeeze(x, dims)
    return x.view(x.shape)


def _diagonal_scatter(
    x: Tensor, source: Tensor, offset: int = 0, dim1: int = 0, dim2: int = 1
) -> Tensor:
    matrices = x.movedim((dim1, dim2), (-2, -1))
    rows, columns = (
        torch.arange(n, device=x.device) for n in matrices.shape[-2:]
    )
    first = max(offset, 0)
    by_column = torch.nn.functional.pad(
        source, (first, len(columns) - first - source.shape[-1])
    )
    merged = by_column[..., None, :].where(
        columns - rows[:, None] == offset, matrices
    )
    return merged.movedim((-2, -1), (dim1, dim2)).contiguous()


def _log_ndtr(x: Tensor) -> Tensor:
    """In the tail, where erf rounds to -1, this takes Laplace's continued fraction."""
    is_tail = x < -2
    fraction = z = -x.where(is_tail, -2)
    for n in range(24, 0, -1):
        fraction = z + n / fraction
    tail = -z * z / 2 - (fraction * (2 * torch.pi) ** 0.5).log()
    return tail.where(
        is_tail, (0.5 + (x.where(~is_tail, 0) / 2**0.5).erf() / 2).log()
    )


_DECOMPOSITIONS: dict[Any, Callable[..., Any]] = {
    aten._cdist_forward.default: _distances,
    aten.cummax.default: functools.partial(_running_best, torch.ge),
    aten.cummin.default: functools.partial(_running_best, torch.le),
    aten.cumprod.default: _cumprod,
    aten.diagonal_scatter.default: _diagonal_scatter,
    aten.fmax.default: lambda a, b: a.where((a >= b) | (b != b), b),
    aten.fmin.default: lambda a, b: a.where((a <= b) | (b != b), b),
    aten.hypot.default: lambda a, b: _power(a * a + b * b, 0.5),
    aten.kthvalue.default: _kthvalue,
    aten.median.default: _median,
    aten.median.dim: _median_along,
    aten.searchsorted.Tensor: _searchsorted,
    aten.sort.stable: _stable_sort,
    aten.special_log_ndtr.default: _log_ndtr,
    aten.squeeze.dims: _squeeze,
    prims.copy_strided.default: lambda x, _strides: x.clone(),
    prims.signbit.default: _signbit,
}


def further_decompositions() -> contextlib.AbstractContextManager[object]:
    """The exporter takes these only where it has no translation of its own."""
    return mock.patch.dict(decomposition_table, _DECOMPOSITIONS)
