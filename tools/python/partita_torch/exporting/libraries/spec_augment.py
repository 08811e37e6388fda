# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Draws the masks of SpecAugment with torch, so that each step has its own."""

from typing import Any

import torch


def mask_spans(
    plain: Any,
    shape: tuple[int, int],
    mask_prob: float,
    mask_length: int,
    attention_mask: torch.Tensor | None = None,
    min_masks: int = 0,
) -> Any:
    """Stands in for `plain`, transformers' function that draws with NumPy."""
    batch, size = shape
    if not 1 <= mask_length <= size:
        return plain(shape, mask_prob, mask_length)
    device = None if attention_mask is None else attention_mask.device
    full = torch.full((batch, 1), size, device=device)
    lengths = (
        full
        if attention_mask is None
        else attention_mask.sum(1, keepdim=True).long()
    )
    most = min(
        max(int(mask_prob * size / mask_length) + 1, min_masks),
        size // mask_length,
    )
    # The batch shares one number, by which each count is rounded up or down.
    rounding = torch.rand((), device=device)

    def count_spans(length: torch.Tensor) -> torch.Tensor:
        count = (mask_prob / mask_length * length + rounding).long()
        return (
            count.clamp(min=min_masks)
            .clamp(max=most)
            .minimum(length - mask_length + 1)
        )

    places, counts = torch.arange(size, device=device), count_spans(lengths)
    lots = torch.rand(batch, size, device=device).where(
        places <= lengths - mask_length, -1
    )
    starts = lots.topk(most)[1].where(places[:most] < counts, size)[..., None]
    mask = ((places >= starts) & (places < starts + mask_length)).any(1)
    # The library marks the last place of a sample that is too short for a span.
    return mask | (
        (places == size - 1) & (counts <= 0) & (count_spans(full) > 0)
    )
