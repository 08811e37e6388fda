# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Replaces the functions of libraries that cannot be traced, while a step runs.

Each stand-in gets the library's function first, and leaves to it what it does not
cover.
"""

import contextlib
import functools
import random
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any
from unittest import mock

import numpy as np
import torch

from ..source_lines import calling_frame
from ..tracing.matching import concatenate, linear_sum_assignment
from ..tracing.value_reads import ValueReads
from . import dfine_loss
from .detection_loss import image_loss
from .image_positions import rope_index
from .spec_augment import mask_spans

# These are the owners of a function, its name, and its stand-in.
_Row = tuple[Iterable[Any], str, Callable[..., Any]]


def _loaded(prefix: str = "") -> list[Any]:
    return [
        x for name, x in list(sys.modules.items()) if name.startswith(prefix)
    ]


def _layer_drop_number(plain: Any, *bounds: Any, **more: Any) -> Any:
    """A few models draw for LayerDrop with NumPy or Python."""
    frame = calling_frame()
    is_for_layers = frame and "layerdrop" in frame.f_code.co_names
    return (
        torch.rand(())
        if is_for_layers and bounds in ((), (0, 1)) and not more
        else plain(*bounds, **more)
    )


def _of_draws() -> list[_Row]:
    return [
        (_loaded("transformers.models."), "_compute_mask_indices", mask_spans),
        ([np.random, random], "random", _layer_drop_number),
        ([np.random, random], "uniform", _layer_drop_number),
    ]


def _of_dfine() -> list[_Row]:
    def owners(source: str, name: str) -> list[Any]:
        found = _loaded(f"transformers.loss.loss_{source}")
        return [getattr(x, name, None) for x in found]

    deim = owners("deimv2", "Deimv2Loss")
    return [
        (deim, "_get_dense_o2o_indices", dfine_loss.union_of_matchings),
        (owners("rt_detr", "RTDetrLoss"), "loss_boxes", dfine_loss.box_losses),
        (owners("d_fine", "DFineLoss"), "loss_local", dfine_loss.corner_losses),
        (
            _loaded("transformers.loss.loss_d_fine"),
            "translate_gt",
            dfine_loss.nearest_bins,
        ),
    ]


def _bound(stand_in: Callable[..., Any], plain: Any) -> Callable[..., Any]:
    return functools.wraps(plain)(
        lambda *args, **kwargs: stand_in(plain, *args, **kwargs)
    )


@contextlib.contextmanager
def _replacing(rows: list[_Row]) -> Iterator[None]:
    with contextlib.ExitStack() as patches:
        for owners, name, stand_in in rows:
            for owner in owners:
                if plain := getattr(owner, "__dict__", {}).get(name):
                    patches.enter_context(
                        mock.patch.object(owner, name, _bound(stand_in, plain))
                    )
        yield


def drawing_with_torch() -> contextlib.AbstractContextManager[None]:
    """Lets eager PyTorch draw as the graph does."""
    return _replacing(_of_draws())


def library_stand_ins(
    root: torch.nn.Module, reads: ValueReads
) -> contextlib.AbstractContextManager[None]:
    classes = {base for each in root.modules() for base in type(each).__mro__}
    criteria = [
        x.ImageLoss
        for x in _loaded("transformers.loss.loss_for_object_detection")
    ]
    return _replacing(
        [
            *_of_draws(),
            *_of_dfine(),
            (_loaded(), "linear_sum_assignment", linear_sum_assignment),
            ([np], "concatenate", concatenate),
            (criteria, "forward", functools.partial(image_loss, reads)),
            (
                [
                    x
                    for x in classes
                    if x.__module__.startswith("transformers.")
                ],
                "get_rope_index",
                functools.partial(rope_index, reads),
            ),
        ]
    )
