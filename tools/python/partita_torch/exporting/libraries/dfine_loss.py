# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Computes the box losses of D-FINE and DEIMv2 for all queries, under a mask.

DEIMv2 trains the boxes of every query that any decoder layer has matched, and
their number depends on the weights. Each function stands in for `plain`, which
is the library's. All images must have the same number of objects.
"""

import sys
from typing import Any

import torch
from torch.nn import functional as F

from .detection_loss import overlap

# For each image, the numbers of the matched queries and of their objects.
Indices = list[tuple[torch.Tensor, torch.Tensor]]


class _Union(list[tuple[torch.Tensor, torch.Tensor]]):
    """Is the last layer's matching to the library, and has those of all layers."""

    def __init__(self, matchings: list[Indices]) -> None:
        super().__init__(matchings[0])
        self.matchings = matchings


def _is_even(indices: Indices) -> bool:
    sizes = {len(queries) for queries, _ in indices}
    return len(sizes) == 1 and 0 not in sizes


def _is_at(numbers: torch.Tensor, count: int) -> torch.Tensor:
    places = torch.arange(count, device=numbers.device)
    return (numbers[..., None] == places).float()


def _pairs(indices: Indices, queries: int, objects: int) -> torch.Tensor:
    """Returns [images, queries, objects], which is 1 where the two are matched."""
    rows, columns = map(torch.stack, zip(*indices, strict=True))
    is_query, is_object = _is_at(rows, queries), _is_at(columns, objects)
    return (is_query[..., None] * is_object[:, :, None]).sum(1)


def _matched_boxes(
    outputs: Any, targets: Any, indices: Indices, count: Any
) -> tuple[torch.Tensor, torch.Tensor, Any]:
    """Returns each query's true box, 1 where it has one, and the loss's divisor."""
    boxes = torch.stack([each["boxes"] for each in targets])
    queries, objects = outputs["pred_boxes"].shape[1], boxes.shape[1]
    matchings = indices.matchings if isinstance(indices, _Union) else [indices]
    votes = torch.stack([_pairs(x, queries, objects) for x in matchings]).sum(0)
    # A query gets the object that most layers gave it, or the first of these.
    order = torch.arange(objects, device=boxes.device)
    chosen = (votes * objects - order).argmax(2)
    is_matched = votes.sum(2) > 0
    true = boxes.gather(1, chosen[..., None].expand(-1, -1, 4))
    mask = is_matched.float()
    if isinstance(indices, _Union):
        count = mask.sum()
    return true.where(is_matched[..., None], 0.5), mask, count


def union_of_matchings(
    plain: Any, criterion: Any, last: Indices, others: list[Indices]
) -> Any:
    if not _is_even(last):
        return plain(criterion, last, others)
    return _Union([last, *others])


def box_losses(
    plain: Any,
    criterion: Any,
    outputs: Any,
    targets: Any,
    indices: Indices,
    count: Any,
) -> Any:
    if not isinstance(indices, _Union):
        return plain(criterion, outputs, targets, indices, count)
    true, mask, count = _matched_boxes(outputs, targets, indices, count)
    own = outputs["pred_boxes"]
    return {
        "loss_bbox": ((own - true).abs().sum(2) * mask).sum() / count,
        "loss_giou": ((1 - overlap(own, true)[1]) * mask).sum() / count,
    }


def nearest_bins(
    plain: Any, distances: torch.Tensor, bins: int, scale: Any, up: Any
) -> Any:
    """Returns the bin below each distance, and the shares of the next and of it."""
    edges = sys.modules[plain.__module__].weighting_function(bins, up, scale)
    distances = distances.reshape(-1)
    below = ((edges <= distances[:, None]).sum(1) - 1).clamp(0, bins - 1)
    low, high = edges[below], edges[below + 1]
    share = ((distances - low) / (high - low)).clamp(0, 1)
    return below.float(), share, 1 - share


def corner_losses(
    plain: Any,
    criterion: Any,
    outputs: Any,
    targets: Any,
    indices: Indices,
    count: Any,
    T: float = 5,
) -> Any:
    """Trains the distributions of the four sides on the truth and on a teacher."""
    if "pred_corners" not in outputs or not _is_even(indices):
        return plain(criterion, outputs, targets, indices, count, T)
    library, bins = sys.modules[plain.__module__], criterion.max_num_bins
    true, mask, count = _matched_boxes(outputs, targets, indices, count)
    iou = overlap(outputs["pred_boxes"].detach(), true)[0] * mask
    # These are [images, queries, sides, bins].
    own, teacher = (
        outputs[key].unflatten(2, (4, bins + 1))
        for key in ("pred_corners", "teacher_corners")
    )
    labels = library.bbox2distance(
        outputs["ref_points"].detach().flatten(0, 1),
        library.center_to_corners_format(true.flatten(0, 1)),
        bins,
        criterion.reg_scale,
        criterion.up,
    )
    weights = iou[..., None].expand(-1, -1, 4).flatten()
    of_truth = criterion.unimodal_distribution_focal_loss(
        own.flatten(0, 2), *labels, weights, avg_factor=count
    )

    wanted = F.log_softmax(teacher.detach() / T, 3)
    divergence = (wanted.exp() * (wanted - F.log_softmax(own / T, 3))).sum(3)
    confidence = outputs["teacher_logits"].detach().sigmoid().amax(2)
    terms = iou.where(mask > 0, confidence) * T**2 * divergence.mean(2)
    # The means over the matched and the other queries weigh as the roots of
    # their numbers.
    sums = torch.stack([(terms * x).sum() for x in (mask, 1 - mask)])
    sizes = torch.stack([x.sum() for x in (mask, 1 - mask)])
    of_teacher = (sums / sizes.clamp(min=1).sqrt()).sum() / sizes.sqrt().sum()
    return {"loss_fgl": of_truth, "loss_ddf": of_teacher}
