# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Spells the CTC loss by look-ups around the operator CtcAlpha."""

from typing import Any

import torch
from torch.nn import functional as F

from .assumptions import Assumptions
from .masks import Selection, first_places
from ..operators import ctc_alpha


def _padded(
    assumptions: Assumptions,
    targets: torch.Tensor | Selection,
    lengths: torch.Tensor,
    frames: int,
) -> torch.Tensor:
    """Returns the targets with a row for each sample."""
    if isinstance(targets, Selection):
        whole, mask = (x.reshape(lengths.shape[0], -1) for x in targets)
        assumptions.require(
            mask.sum(1) == lengths, "target_lengths counts the selected targets"
        )
        return whole.gather(1, first_places(mask, mask.shape[1]))
    if targets.dim() == 2:
        return targets
    # No more tokens than frames can be aligned.
    places = (lengths.cumsum(0) - lengths)[:, None] + torch.arange(
        frames + 1, device=targets.device
    )
    return F.pad(targets, (0, 1))[places.clamp(0, targets.shape[0])]


def ctc_loss(
    assumptions: Assumptions,
    log_probs: torch.Tensor,
    targets: Any,
    input_lengths: Any,
    target_lengths: Any,
    blank: int = 0,
    reduction: str = "mean",
    zero_infinity: bool = False,
) -> torch.Tensor:
    """Takes the arguments of torch.nn.functional.ctc_loss."""
    device, is_batched = log_probs.device, log_probs.dim() == 3
    scores = log_probs.transpose(0, 1) if is_batched else log_probs[None]
    _, frames, classes = scores.shape
    durations, lengths = (
        torch.as_tensor(x, device=device).long().reshape(-1)
        for x in (input_lengths, target_lengths)
    )
    tokens = _padded(assumptions, targets, lengths, frames).long()
    width = tokens.shape[1]
    tokens = tokens.where(
        torch.arange(width, device=device) < lengths[:, None], blank
    )
    fits = (
        (durations >= 0)
        & (durations <= frames)
        & (lengths >= 0)
        & (lengths.clamp(max=frames + 1) <= width)
    )
    assumptions.require(
        fits & ((tokens >= 0) & (tokens < classes)).all(1),
        f"the CTC loss gets at most {frames} frames, and {width} targets from 0 to {classes - 1}",
    )

    # The states are the tokens with blanks around them.
    states = torch.stack([torch.full_like(tokens, blank), tokens], 2).flatten(1)
    states = F.pad(states, (0, 1), value=blank).clamp(0, classes - 1)
    skips = states != F.pad(states, (2, 0), value=blank)[:, :-2]
    alpha = ctc_alpha(
        scores.gather(2, states[:, None].expand(-1, frames, -1)), skips
    )

    # A path ends in the last token, or in the blank after it.
    ends = 2 * lengths.clamp(0, width)[:, None] - torch.arange(2, device=device)
    row = (durations[:, None] - 1).clamp(0, frames - 1) * states.shape[1]
    last = (
        alpha.flatten(1)
        .gather(1, row + ends.clamp(min=0))
        .where(ends >= 0, -torch.inf)
    )
    is_aligned = (last != -torch.inf).any(1) & (durations > 0)
    losses = -last.where(is_aligned[:, None], 0).logsumexp(1)

    # PyTorch's gradient has this further term, which a log-softmax cancels.
    is_spoken = torch.arange(frames, device=device) < durations[:, None]
    mass = scores.exp().sum(2).where(is_spoken, 0).sum(1)
    losses = (losses + (mass - mass.detach())).where(is_aligned, 0)
    if not zero_infinity:
        losses = losses.where(is_aligned | (lengths == 0), torch.inf)
    if reduction == "mean":
        return (losses / lengths.clamp(min=1)).mean()
    return losses if reduction == "none" and is_batched else losses.sum()
