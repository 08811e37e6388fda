# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Matches targets to predictions, as the losses of DETR and its kin do."""

from typing import Any

import torch

from ...errors import InputError
from ..operators import linear_assignment
from ..source_lines import calling_frame


def match(
    cost: torch.Tensor, valid: torch.Tensor | None = None
) -> torch.Tensor:
    """Gives each target a prediction of its own, at the least total cost.

    This is the Hungarian matching of detectors such as DETR.

    Args:
        cost: [batch, predictions, targets].
        valid: [batch, targets], false at padding. A padded target gets one of
            the predictions that are left over.

    Returns:
        The number of each target's prediction, as [batch, targets].
    """
    if cost.dim() != 3 or cost.shape[2] > cost.shape[1]:
        raise InputError(
            f"the cost of a matching is {list(cost.shape)}, expected [batch, "
            "predictions, targets] with no more targets than predictions; pad "
            "to fewer targets"
        )
    rows = cost.detach().float().mT
    return linear_assignment(
        rows if valid is None else rows.where(valid[..., None], 0)
    )


def concatenate(plain: Any, arrays: Any, *args: Any, **more: Any) -> Any:
    """Stands in for NumPy's function, to which a model may hand its matchings."""
    frame = calling_frame()
    if (
        frame
        and "linear_sum_assignment" in frame.f_globals
        and len(arrays)
        and all(map(torch.is_tensor, arrays))
    ):
        return torch.concatenate(list(arrays), *args, **more)
    return plain(arrays, *args, **more)


def linear_sum_assignment(
    plain: Any, cost_matrix: Any, maximize: bool = False
) -> Any:
    """Stands in for `plain`, which is SciPy's function."""
    if not torch.is_tensor(cost_matrix):
        return plain(cost_matrix, maximize)
    cost = -cost_matrix if maximize else cost_matrix
    pairs = torch.arange(min(cost.shape), device=cost.device)
    if not cost.numel():
        return pairs, pairs
    if cost.shape[0] <= cost.shape[1]:
        return pairs, match(cost.T[None])[0]
    return tuple(match(cost[None])[0].sort())
