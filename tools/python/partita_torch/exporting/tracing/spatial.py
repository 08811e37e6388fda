# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Spells the layers on images and volumes that PyTorch translates badly.

Each spelling takes the function that it replaces, and that one's arguments.
"""

import functools
import re
from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch.nn import functional

_MOST_DENSE_WINDOWS = 16


def _conv3d(
    function: Callable[..., torch.Tensor],
    input: torch.Tensor,
    weight: torch.Tensor,
    bias: torch.Tensor | None = None,
    stride: Any = 1,
    padding: Any = 0,
    dilation: Any = 1,
    groups: int = 1,
) -> torch.Tensor:
    """The translation of conv3d makes up a bias of the wrong shape."""
    if bias is not None or isinstance(padding, str):
        return function(input, weight, bias, stride, padding, dilation, groups)
    steps = [
        [each] * 3 if isinstance(each, int) else each
        for each in (stride, padding, dilation)
    ]
    batch = input if input.dim() == weight.dim() else input[None]
    y = torch.convolution(batch, weight, None, *steps, False, [0] * 3, groups)
    return y if batch is input else y[0]


def _per_axis(value: Any, dims: int) -> list[Any]:
    return list(value) if isinstance(value, Sequence) else [value] * dims


def _adaptive_pool(
    dims: int, pool_axis: Callable[[torch.Tensor, int, int], torch.Tensor]
) -> Callable[..., torch.Tensor]:
    """Unequal windows would be translated to a node for each of their cells."""

    def pool(
        function: Callable[..., torch.Tensor],
        input: torch.Tensor,
        output_size: Any,
        return_indices: bool = False,
    ) -> torch.Tensor:
        counts, sizes = _per_axis(output_size, dims), input.shape[-dims:]
        is_regular = pool_axis is _window_means and not any(
            count and size % count
            for size, count in zip(sizes, counts, strict=True)
        )
        if is_regular or not all(type(each) is int for each in sizes):
            return function(input, output_size)
        # The last dimension goes first, so that only small tensors are moved.
        for dim in range(-1, -dims - 1, -1):
            if counts[dim] not in (None, sizes[dim]):
                input = pool_axis(input, dim, counts[dim])
        return input

    return pool


def _window_bounds(size: int, count: int) -> list[tuple[int, int]]:
    return [
        (i * size // count, -(-(i + 1) * size // count)) for i in range(count)
    ]


def _windows(x: torch.Tensor, dim: int, count: int) -> torch.Tensor:
    """Puts the cells of each window behind `dim`. Short ones repeat their end."""
    bounds = _window_bounds(x.shape[dim], count)
    width = max(end - begin for begin, end in bounds)
    rows = [
        min(begin + i, end - 1) for begin, end in bounds for i in range(width)
    ]
    cells = x.index_select(dim, torch.tensor(rows, device=x.device))
    return cells.unflatten(dim, (count, width))


def _window_maxima(x: torch.Tensor, dim: int, count: int) -> torch.Tensor:
    if x.shape[dim] % count == 0:
        return x.unflatten(dim, (count, x.shape[dim] // count)).max(dim).values
    return _windows(x, dim, count).max(dim).values


def _window_means(x: torch.Tensor, dim: int, count: int) -> torch.Tensor:
    size = x.shape[dim]
    windows = torch.arange(count, device=x.device)
    begins = windows * size // count
    ends = ((windows + 1) * size + count - 1) // count
    # A matmul with few columns is cheap, and its shards add up. Many windows
    # stay sharded themselves.
    if count > _MOST_DENSE_WINDOWS:
        cells = _windows(x, dim, count)
        lengths = (ends - begins).reshape(count, *[1] * (-dim - 1))
        places = torch.arange(cells.shape[dim], device=x.device)
        members = places.reshape(-1, *[1] * (-dim - 1)) < lengths[:, None]
        return torch.where(members, cells, 0).sum(dim) / lengths
    places = torch.arange(size, device=x.device)[:, None]
    # Zeros and ones stay exact under mixed precision, unlike 1 / n.
    members = (begins <= places) & (places < ends)
    means = x.transpose(dim, -1) @ members.to(x.dtype) / (ends - begins)
    return means.transpose(dim, -1)


def _interpolate(
    function: Callable[..., torch.Tensor],
    input: torch.Tensor,
    size: Any = None,
    scale_factor: Any = None,
    mode: str = "nearest",
    *others: Any,
    **options: Any,
) -> torch.Tensor:
    """The mode `area` is an adaptive pool."""
    y = function(input, size, scale_factor, mode, *others, **options)
    if mode != "area":
        return y
    pool = _adaptive_pool(input.dim() - 2, _window_means)
    return pool(lambda *_: y, input, y.shape[2:])


def _max_pool_with_indices(
    function: Callable[..., tuple[torch.Tensor, torch.Tensor]],
    input: torch.Tensor,
    kernel_size: Any,
    **options: Any,
) -> tuple[torch.Tensor, torch.Tensor]:
    """Notes on the indices which windows they point into, if those tile."""
    y, indices = function(input, kernel_size, **options)
    dims = int(re.findall(r"\d", function.__name__)[0])
    kernel = _per_axis(kernel_size, dims)
    if (
        _per_axis(options.get("stride") or kernel, dims) == kernel
        and not any(_per_axis(options.get("padding", 0), dims))
        and _per_axis(options.get("dilation", 1), dims) == [1] * dims
        and not options.get("ceil_mode")
    ):
        vars(indices)["_tiles"] = indices._version, kernel, input.shape[-dims:]
    return y, indices


def _with_shared_maxima(
    y: torch.Tensor,
    x: torch.Tensor,
    indices: torch.Tensor,
    dims: int,
    window: dict[str, Any],
) -> torch.Tensor:
    """Overlapping windows that share their maximum all get its gradient."""
    kernel = _per_axis(window["kernel_size"], dims)
    stride = _per_axis(window.get("stride") or kernel, dims)
    if all(a <= b for a, b in zip(kernel, stride, strict=True)):
        return y
    places, zeros = indices.flatten(-dims), (x - x.detach()).flatten(-dims)
    return y.detach().flatten(-dims).scatter_add(-1, places, zeros).view_as(y)


def _max_unpool(
    dims: int,
    function: Callable[..., torch.Tensor],
    input: torch.Tensor,
    indices: torch.Tensor,
    kernel_size: Any,
    **options: Any,
) -> torch.Tensor:
    """Each value goes to a cell of its own window, so no scatter is needed."""
    options["kernel_size"] = kernel_size
    y = function(input, indices, **options)
    version, kernel, sizes = vars(indices).get("_tiles", (None, [], ()))
    if version != indices._version or y.shape[-len(kernel) :] != sizes:
        return _with_shared_maxima(y, input, indices, dims, options)
    cells = torch.zeros((), dtype=torch.long, device=input.device)
    margins: list[int] = []
    for dim, width in enumerate(kernel, input.dim() - len(kernel)):
        count, size = input.shape[dim], y.shape[dim]
        spread = [*input.shape[: dim + 1], width, *input.shape[dim + 1 :]]
        input, indices = (
            each.unsqueeze(dim + 1).expand(spread).flatten(dim, dim + 1)
            for each in (input, indices)
        )
        places = torch.arange(count * width, device=input.device)
        cells = cells[..., None] * size + places
        margins = [0, size - count * width, *margins]
    return functional.pad(torch.where(indices == cells, input, 0), margins)


def _pools(dims: int) -> dict[object, Callable[..., Any]]:
    spellings: dict[str, Callable[..., Any]] = {
        f"adaptive_avg_pool{dims}d": _adaptive_pool(dims, _window_means),
        f"adaptive_max_pool{dims}d": _adaptive_pool(dims, _window_maxima),
        f"max_pool{dims}d_with_indices": _max_pool_with_indices,
        f"max_unpool{dims}d": functools.partial(_max_unpool, dims),
    }
    return {getattr(functional, name): each for name, each in spellings.items()}


SPATIAL_SPELLINGS: dict[object, Callable[..., Any]] = {
    torch.conv3d: _conv3d,
    functional.interpolate: _interpolate,
    **_pools(1),
    **_pools(2),
    **_pools(3),
}
