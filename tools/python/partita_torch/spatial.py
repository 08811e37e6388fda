# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Spells the layers on images and volumes that PyTorch translates badly.

Each spelling takes the function that it replaces, and that one's arguments.
"""

from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch.nn import functional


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


def _adaptive_avg_pool(dims: int) -> Callable[..., torch.Tensor]:
    """Unequal windows would be translated to a node for each of their cells."""

    def pool(
        function: Callable[..., torch.Tensor],
        input: torch.Tensor,
        output_size: Any,
    ) -> torch.Tensor:
        is_list = isinstance(output_size, Sequence)
        counts = output_size if is_list else [output_size] * dims
        sizes = input.shape[-dims:]
        if not all(type(each) is int for each in sizes) or not any(
            count and size % count
            for size, count in zip(sizes, counts, strict=True)
        ):
            return function(input, output_size)
        # The last dimension goes first, so that only small tensors are moved.
        for dim in range(-1, -dims - 1, -1):
            if counts[dim] not in (None, sizes[dim]):
                means = _window_means(input.transpose(dim, -1), counts[dim])
                input = means.transpose(dim, -1)
        return input

    return pool


def _window_means(x: torch.Tensor, count: int) -> torch.Tensor:
    """Averages `count` windows of the last dimension."""
    size = x.shape[-1]
    windows = torch.arange(count, device=x.device)
    begins = windows * size // count
    ends = ((windows + 1) * size + count - 1) // count
    places = torch.arange(size, device=x.device)[:, None]
    # Zeros and ones stay exact under mixed precision, unlike 1 / n.
    members = (begins <= places) & (places < ends)
    return x @ members.to(x.dtype) / (ends - begins)


SPATIAL_SPELLINGS: dict[object, Callable[..., torch.Tensor]] = {
    torch.conv3d: _conv3d,
    functional.adaptive_avg_pool1d: _adaptive_avg_pool(1),
    functional.adaptive_avg_pool2d: _adaptive_avg_pool(2),
    functional.adaptive_avg_pool3d: _adaptive_avg_pool(3),
}
