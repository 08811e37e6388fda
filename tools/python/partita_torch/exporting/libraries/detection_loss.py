# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Computes the set prediction loss of transformers on padded targets.

The library's form loops over lists whose lengths depend on the data. This one
takes `classes[mask]` and `boxes[mask]` for the padded tensors behind them.
"""

from typing import Any, NamedTuple

import torch
from torch.nn import functional as F

from ..tracing.masks import Selection, is_static
from ..tracing.matching import match
from ..tracing.value_reads import ValueReads

# These classes of the library differ in whether their loss is focal.
_IS_FOCAL = {
    ("ImageLoss", "HungarianMatcher"): False,
    ("DeformableDetrImageLoss", "DeformableDetrHungarianMatcher"): True,
}


class Targets(NamedTuple):
    classes: torch.Tensor
    boxes: torch.Tensor
    valid: torch.Tensor


def overlap(
    a: torch.Tensor, b: torch.Tensor
) -> tuple[torch.Tensor, torch.Tensor]:
    """Returns the IoU and the generalised IoU of boxes of centres and sizes."""

    def area(sides: torch.Tensor) -> torch.Tensor:
        return sides[..., 0] * sides[..., 1]

    lows = [x[..., :2] - 0.5 * x[..., 2:] for x in (a, b)]
    highs = [x[..., :2] + 0.5 * x[..., 2:] for x in (a, b)]
    shared = area((torch.minimum(*highs) - torch.maximum(*lows)).clamp(min=0))
    hull = area(torch.maximum(*highs) - torch.minimum(*lows))
    union = area(highs[0] - lows[0]) + area(highs[1] - lows[1]) - shared
    iou = shared / union
    return iou, iou - (hull - union) / hull


def _cost(
    matcher: Any,
    is_focal: bool,
    logits: torch.Tensor,
    boxes: torch.Tensor,
    targets: Targets,
) -> torch.Tensor:
    wanted = targets.classes[:, None].expand(-1, logits.shape[1], -1)
    p = (logits.sigmoid() if is_focal else logits.softmax(2)).gather(2, wanted)
    of_class = -p
    if is_focal:
        of_class = (
            0.75 * p**2 * (1 - p + 1e-8).log()
            - 0.25 * (1 - p) ** 2 * (p + 1e-8).log()
        )
    own, true = boxes[:, :, None], targets.boxes[:, None]
    return (
        matcher.bbox_cost * (own - true).abs().sum(3)
        + matcher.class_cost * of_class
        - matcher.giou_cost * overlap(own, true)[1]
    )


def _layer_losses(
    criterion: Any, is_focal: bool, outputs: Any, targets: Targets
) -> dict[str, torch.Tensor]:
    logits, boxes, valid = (
        outputs["logits"],
        outputs["pred_boxes"],
        targets.valid,
    )
    chosen = match(
        _cost(
            criterion.matcher,
            is_focal,
            logits.detach(),
            boxes.detach(),
            targets,
        ),
        valid,
    )
    empty = criterion.num_classes
    classes = torch.full_like(logits[..., 0], empty, dtype=torch.int64)
    classes = classes.scatter(1, chosen, targets.classes.where(valid, empty))
    counts = valid.float().sum(1)
    count = counts.sum().clamp(min=1)

    if is_focal:
        is_hot = classes[..., None] == torch.arange(
            logits.shape[2], device=logits.device
        )
        wrong = torch.where(is_hot, -logits, logits)
        terms, alpha = (
            F.softplus(wrong) * wrong.sigmoid() ** 2,
            criterion.focal_alpha,
        )
        if alpha >= 0:
            terms = terms * torch.where(is_hot, alpha, 1 - alpha)
        of_classes, is_found = terms.sum() / count, logits.amax(2) > 0
    else:
        # Unlike the weights of a mean, this divisor is known before the step.
        weight = (
            counts + criterion.eos_coef * (logits.shape[1] - counts)
        ).sum()
        terms = F.cross_entropy(
            logits.mT, classes, criterion.empty_weight, reduction="none"
        )
        of_classes, is_found = terms.sum() / weight, logits.argmax(2) != empty
    matched = boxes.gather(1, chosen[..., None].expand(-1, -1, 4))
    return {
        "loss_ce": of_classes,
        "loss_bbox": (matched - targets.boxes)
        .abs()
        .sum(2)
        .where(valid, 0)
        .sum()
        / count,
        "loss_giou": (1 - overlap(matched, targets.boxes)[1])
        .where(valid, 0)
        .sum()
        / count,
        "cardinality_error": (is_found.float().sum(1) - counts).abs().mean(),
    }


def _stacked(reads: ValueReads, rows: list[torch.Tensor]) -> Selection | None:
    selections = [
        x for x in map(reads.selection_of, rows) if x and x.mask.dim() == 1
    ]
    wholes = [x.whole for x in selections] or rows
    if len(wholes) < len(rows) or not all(
        is_static(x) and x.shape == wholes[0].shape for x in wholes
    ):
        return None
    whole = torch.stack(wholes)
    if selections:
        return Selection(whole, torch.stack([x.mask for x in selections]))
    return Selection(whole, whole.new_ones(whole.shape[:2], dtype=torch.bool))


def image_loss(
    reads: ValueReads, plain: Any, criterion: Any, outputs: Any, targets: Any
) -> Any:
    """Stands in for `plain`, which is ImageLoss.forward."""
    is_focal = _IS_FOCAL.get(
        (type(criterion).__name__, type(criterion.matcher).__name__)
    )
    if (
        is_focal is None
        or set(criterion.losses) != {"labels", "boxes", "cardinality"}
        or "enc_outputs" in outputs
    ):
        return plain(criterion, outputs, targets)
    classes, boxes = (
        _stacked(reads, [x[key] for x in targets])
        for key in ("class_labels", "boxes")
    )
    if (
        not classes
        or not boxes
        or not 0 < classes.whole.shape[1] <= outputs["logits"].shape[1]
    ):
        return plain(criterion, outputs, targets)
    valid, last = classes.mask, criterion.num_classes - 1
    numbers = classes.whole.long().where(valid, 0)
    padded = Targets(
        numbers.clamp(0, last), boxes.whole.where(valid[..., None], 0.5), valid
    )
    reads.assumptions.require(
        (valid == boxes.mask)
        & (numbers == padded.classes)
        & (padded.boxes[..., 2:] >= 0).all(2),
        f"each object has a class from 0 to {last} and a box of no negative size",
    )
    losses = _layer_losses(criterion, is_focal, outputs, padded)
    for i, layer in enumerate(outputs.get("auxiliary_outputs", ())):
        found = _layer_losses(criterion, is_focal, layer, padded)
        losses |= {f"{name}_{i}": each for name, each in found.items()}
    return losses
