# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Computes the positions of multimodal rotary embeddings without a loop.

Text counts on in all three axes. The tokens of an image share their time, and
have their row and column as the others (Wang et al., Qwen2-VL, 2024).
"""

import inspect
from typing import Any

import numpy as np
import torch

from ..torch_internals import tree_leaves, tree_map_only
from ..tracing.example_values import Origin, untraced
from ..tracing.value_reads import ValueReads


def rope_index(
    reads: ValueReads, plain: Any, model: Any, *args: Any, **kwargs: Any
) -> Any:
    """Stands in for `plain`, a get_rope_index, if both agree on the example."""
    assumptions, values = reads.assumptions, reads.assumptions.values
    given = inspect.signature(plain).bind(model, *args, **kwargs).arguments
    types, grid, mask = map(
        given.get, ("mm_token_type_ids", "image_grid_thw", "attention_mask")
    )
    tensors = list(filter(torch.is_tensor, tree_leaves((args, kwargs))))
    if (
        types is None
        or grid is None
        or any(values.origin(x) & ~Origin.DATA for x in tensors)
    ):
        return plain(model, *args, **kwargs)
    grids = np.unique(values.array(grid), axis=0)
    if len(grids) != 1 or grids[0, 0] != 1 or not values.array(types).any():
        return plain(model, *args, **kwargs)
    merged = getattr(model.config.vision_config, "spatial_merge_size", 1)
    height, width = (assumptions.pin(grid)[0, 1:] // merged).tolist()

    counts = (
        torch.ones_like(types, dtype=torch.bool)
        if mask is None
        else mask.bool()
    )
    is_text, is_image = (((types == kind) & counts).long() for kind in (0, 1))
    earlier = is_image.cumsum(1) - is_image
    start = (
        is_text.cumsum(1)
        - is_text
        + earlier // (height * width) * max(height, width)
    )
    inside = earlier % (height * width)
    positions = (
        torch.stack([start, start + inside // width, start + inside % width])
        * counts
    )

    arrays = {id(x): values.array(x) for x in tensors}
    with untraced():
        real, named = tree_map_only(
            torch.Tensor, lambda x: torch.tensor(arrays[id(x)]), (args, kwargs)
        )
        right = plain(model, *real, **named)[0].numpy()
    if not np.array_equal(values.array(positions), right):
        return plain(model, *args, **kwargs)
    assumptions.require(
        (types == 1) | ((types == 0) & (inside == 0)),
        "the tokens are text or whole images",
    )
    return positions, (positions.amax((0, 2)) + 1 - counts.sum(1))[:, None]
