# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Shows that the padding of a batch leaves its loss as it is."""

import math

import torch

from ..errors import RehearsalError
from .eager import EagerStep
from .losses import Loss
from .outcome import Tensors

_TOLERANCE = 2e-5


def compare_padding(
    eager: EagerStep, loss: Loss, plain: Tensors, padded: Tensors, size: int
) -> None:
    """The two are one batch, of which `size` rows are taken."""

    def some(batch: Tensors) -> Tensors:
        return {
            name: x[torch.arange(size) % len(x)] for name, x in batch.items()
        }

    plain, padded = some(plain), some(padded)
    if labels := loss.labels(padded):
        # The loss knows the shape of padded labels only.
        is_padded = (
            "labels" in plain
            and plain["labels"].shape != padded["labels"].shape
        )
        if is_padded:
            for each in (plain, padded):
                each["labels"] = each["labels"].to(labels["labels"].dtype)
        else:
            plain, padded = plain | loss.labels(plain), padded | labels
    before, after = (eager.loss_of(loss, x) for x in (plain, padded))
    if math.isfinite(before) and not math.isclose(
        before, after, rel_tol=_TOLERANCE, abs_tol=1e-7
    ):
        raise RehearsalError(
            f"in the rehearsal, padding a batch changes its loss from {before:.6g} to "
            f"{after:.6g}. Let the model and the loss ignore padding, give its values "
            "as pad_values=, or let the collate function pad to one length. Nothing "
            "has been changed. Pass rehearse=False to train all the same."
        )
