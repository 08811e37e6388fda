# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gives static shapes to scatters by a mask, and to selections of a known count.

Each sample keeps to its own rows wherever the example does, so that the batch
stays sharded.
"""

import math
from typing import Any, NamedTuple

import numpy as np
import torch
from torch.fx.experimental.symbolic_shapes import has_free_unbacked_symbols

from ..torch_internals import check
from .assumptions import Assumptions, literal
from .example_values import Origin, hint

_aten = torch.ops.aten
# The place of `reduction` among the arguments of each point-wise loss.
POINTWISE_LOSSES = {
    _aten.mse_loss.default: 2,
    _aten.l1_loss.default: 2,
    _aten.smooth_l1_loss.default: 2,
    _aten.huber_loss.default: 2,
    _aten.binary_cross_entropy.default: 3,
    _aten.binary_cross_entropy_with_logits.default: 4,
}


class Selection(NamedTuple):
    """Stands for `whole[mask]`."""

    whole: torch.Tensor
    mask: torch.Tensor


def is_mask(value: object) -> bool:
    return (
        isinstance(value, torch.Tensor)
        and value.dtype == torch.bool
        and value.dim() > 0
    )


def is_static(value: object) -> bool:
    return None not in map(hint, getattr(value, "shape", ()))


def assume_equal_selections(function: object, args: tuple[Any, ...]) -> None:
    """Lets a loss compare the sizes of two selections while it is traced."""
    names = (loss._opname for loss in POINTWISE_LOSSES)
    if getattr(function, "__name__", "") in names and len(args) > 1:
        for sizes in zip(args[0].shape, args[1].shape, strict=False):
            if all(map(has_free_unbacked_symbols, sizes)):
                check(sizes[0] == sizes[1])


def sole_mask(index: Any, rank: int) -> tuple[torch.Tensor, int] | None:
    """Returns the mask and its first axis, if `index` takes all of the others."""
    parts = list(index) if isinstance(index, tuple) else [index]
    others = [
        i
        for i, x in enumerate(parts)
        if x is not Ellipsis
        and not (isinstance(x, slice) and x.start is x.stop is x.step is None)
    ]
    if len(others) != 1 or not is_mask(mask := parts[others[0]]):
        return None
    axis = others[0]
    if any(x is Ellipsis for x in parts[:axis]):
        axis = rank - mask.dim() - len(parts[axis + 1 :])
    return mask, axis


def first_places(mask: torch.Tensor, count: int) -> torch.Tensor:
    """Returns for each row the places of its first `count` true elements."""
    urgency = torch.arange(mask.shape[-1], 0, -1, device=mask.device)
    return torch.where(mask, urgency, 0).topk(count)[1]


def take_rows(table: torch.Tensor, places: torch.Tensor) -> torch.Tensor:
    """Looks up [groups, rows, ...] at [groups, places]."""
    groups = torch.arange(table.shape[0], device=table.device)
    return table[groups[:, None], places]


class Masks:
    def __init__(self, assumptions: Assumptions) -> None:
        self._assumptions, self._values = assumptions, assumptions.values

    def _by_sample(self, mask: torch.Tensor) -> torch.Tensor | None:
        """Returns the mask with a row for each sample, if its shape allows that."""
        batch = self._assumptions.batch
        if isinstance(mask.shape[0], int) != isinstance(batch, int) or hint(
            mask.shape[0]
        ) % hint(batch):
            return None
        return mask.reshape(batch, -1)

    def _counts(self, rows: torch.Tensor | None) -> list[int]:
        if rows is None or Origin.UNKNOWN in self._values.origin(rows):
            return []
        return list(self._values.array(rows).sum(1).tolist())

    def _assume_count(self, rows: torch.Tensor, count: int) -> None:
        scope = " in each sample" * (hint(rows.shape[0]) > 1)
        self._assumptions.require(
            rows.sum(1) == count, f"the mask selects {count} places{scope}"
        )

    def _places(self, mask: torch.Tensor) -> torch.Tensor | None:
        """Returns [groups, count], or None if the count is bound to vary."""
        rows = self._by_sample(mask)
        counts = self._counts(rows)
        origin = self._values.origin(mask)
        is_even = len(set(counts)) == 1
        # Only several samples can show that a top-k or a shuffle fixes the count.
        if origin & (Origin.WEIGHT | Origin.DRAW | Origin.UNKNOWN) and not (
            is_even
            and len(counts) > 1
            and mask.dim() > 1
            and 0 < sum(counts) < hint(mask.numel())
        ):
            return None
        if rows is None or (
            not is_even and mask.dim() == 1 and len(counts) < hint(mask.numel())
        ):
            self._assumptions.need_fixed_batch()
            rows = mask.reshape(1, -1)
            counts = self._counts(rows)
        elif not is_even:
            return None
        self._assume_count(rows, counts[0])
        return first_places(rows, counts[0])

    def _constant(self, mask: torch.Tensor) -> Any:
        """A count of all or of nothing fixes the mask itself."""
        if not self._assumptions.can_pin(mask):
            return None
        array = self._values.array(mask)
        is_of_inputs = self._values.origin(mask) & (
            Origin.INTEGER_INPUT | Origin.FLOAT_INPUT
        )
        return (
            self._assumptions.pin(mask)
            if not is_of_inputs or array.all() or not array.any()
            else None
        )

    def coordinates(
        self, mask: torch.Tensor
    ) -> tuple[torch.Tensor, ...] | None:
        """Returns `mask.nonzero(as_tuple=True)`, with the example's count."""
        if (array := self._constant(mask)) is not None:
            return tuple(literal(each, mask) for each in np.nonzero(array))
        if (places := self._places(mask)) is None:
            return None
        groups = torch.arange(places.shape[0], device=mask.device)[:, None]
        flat = (places + groups * (mask.numel() // places.shape[0])).flatten()
        return tuple(
            flat // math.prod(mask.shape[d + 1 :]) % mask.shape[d]
            for d in range(mask.dim())
        )

    def select(
        self, x: torch.Tensor, mask: torch.Tensor
    ) -> torch.Tensor | None:
        """Returns `x[mask]`, with the example's count."""
        rows = x.flatten(0, mask.dim() - 1)
        if (array := self._constant(mask)) is not None:
            return (
                rows.clone()
                if array.all()
                else rows[literal(np.flatnonzero(array), x)]
            )
        if (places := self._places(mask)) is None:
            return None
        return take_rows(
            rows.unflatten(0, (places.shape[0], -1)), places
        ).flatten(0, 1)

    def scatter(
        self,
        x: torch.Tensor,
        mask: torch.Tensor,
        source: torch.Tensor | Selection,
    ) -> torch.Tensor | None:
        """Returns `x.masked_scatter(mask, source)`."""
        x, mask = (
            torch.broadcast_tensors(x, mask)
            if mask.dim() > x.dim()
            or any(
                hint(a) < hint(b)
                for a, b in zip(x.shape[::-1], mask.shape[::-1], strict=False)
            )
            else (x, mask.expand(x.shape))
        )
        # Whole rows are moved where the mask only repeats along them.
        while mask.dim() > 1 and hint(mask.stride(-1)) == 0:
            mask = mask[..., 0]
        width = math.prod(x.shape[mask.dim() :])
        rows = self._by_sample(mask) if mask.dim() else None
        counts = self._counts(rows)
        if isinstance(source, Selection):
            offered = self._by_sample(source.mask)
            own_width = math.prod(source.whole.shape[source.mask.dim() :])
            if (
                rows is None
                or offered is None
                or own_width != width
                or not counts
                or counts != self._counts(offered)
            ):
                return None
            self._assumptions.require(
                rows.sum(1) == offered.sum(1),
                "each sample has as many places as features",
            )
            table = source.whole.reshape(*offered.shape, width)
            table = take_rows(table, first_places(offered, offered.shape[1]))
        elif hint(source.numel()) < hint(width) or not hint(x.numel()):
            self._assumptions.require(~mask, "the mask selects nothing")
            return x.clone()
        elif (
            rows is not None
            and len(set(counts)) == 1
            and hint(x.numel()) > hint(source.numel()) == sum(counts) * width
        ):
            self._assume_count(rows, counts[0])
            table = source.reshape(rows.shape[0], counts[0], width)
        else:
            rows, given = mask.reshape(1, -1), source.numel() // width
            table = source.flatten()[: given * width].view(1, given, width)
            if hint(given) < hint(mask.numel()):
                self._assumptions.require(
                    rows.sum() <= given, "the source fills the mask"
                )
        places = (rows.cumsum(1) - 1).clamp(0, table.shape[1] - 1)
        kept = x.reshape(*rows.shape, width)
        return torch.where(
            rows[..., None], take_rows(table, places), kept
        ).view(x.shape)

    def assign(
        self,
        x: torch.Tensor,
        mask: torch.Tensor,
        axis: int,
        value: torch.Tensor,
    ) -> torch.Tensor | None:
        """Returns x after `x[mask] = value`, where the mask begins at `axis`."""
        row = x.shape[axis + mask.dim() :]
        wide = mask.reshape(*mask.shape, *[1] * len(row))
        outer = value.shape[: max(0, value.dim() - len(row))]
        if all(hint(size) == 1 for size in outer):
            return torch.where(
                wide, value.reshape(value.shape[len(outer) :]).to(x.dtype), x
            )
        if axis > 0:
            return None
        return self.scatter(x, wide, value.expand(*outer, *row))
