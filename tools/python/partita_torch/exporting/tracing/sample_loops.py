# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Undoes the taking apart of a batch that is only put together again.

Libraries pass lists with an entry for each sample. A graph of such pieces could
not be sharded by its batch, nor run in micro-batches.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import torch

from .masks import is_static

_COMPARISONS = {
    form.format(name)
    for name in ("eq", "ne", "lt", "le", "gt", "ge")
    for form in ("{}", "__{}__")
}


class _Piece(NamedTuple):
    tensor: torch.Tensor
    whole: torch.Tensor
    # The piece has the elements of these rows of the whole, in their order.
    rows: range
    # These are the methods that have been applied to it since, with a number each.
    steps: tuple[tuple[str, Any], ...]
    versions: tuple[int, int]


class SampleLoops:
    def __init__(self) -> None:
        self._pieces: dict[int, _Piece] = {}

    def follow(self, name: str, args: Any, kwargs: Any, result: Any) -> None:
        """Notes the result of a call if it is a piece of a tensor."""
        if name in ("unbind", "split", "split_with_sizes") and args:
            axes = *args[1 if name == "unbind" else 2 :], kwargs.get("dim", 0)
            start = 0
            for each in result if axes[0] == 0 else ():
                size = 1 if name == "unbind" else each.shape[0]
                if not isinstance(size, int):
                    break
                self._note(each, args[0], range(start, start + size))
                start += size
        elif name == "__getitem__" and type(args[1]) is int:
            self._note(result, args[0], range(args[1], args[1] + 1))
        elif args and (piece := self._piece(args[0])):
            if (
                name in ("reshape", "view", "flatten", "contiguous")
                and result.dtype == args[0].dtype
            ):
                self._note(result, piece.whole, piece.rows, piece.steps)
            elif name in _COMPARISONS and type(args[-1]) in (int, float):
                self._note(
                    result,
                    piece.whole,
                    piece.rows,
                    (*piece.steps, (name, args[1])),
                )

    def rejoin(
        self,
        name: str,
        tensors: Sequence[torch.Tensor],
        dim: int = 0,
        **more: Any,
    ) -> torch.Tensor | None:
        """Returns the result of torch.cat or torch.stack, if it has a shortcut."""
        pieces = [x for x in map(self._piece, tensors) if x]
        if dim != 0 or more or not pieces or len(pieces) < len(tensors):
            return None
        first, whole = pieces[0], pieces[0].whole
        if any(
            x.whole is not whole
            or x.steps != first.steps
            or x.tensor.shape != first.tensor.shape
            for x in pieces
        ):
            return None
        if [i for x in pieces for i in x.rows] != list(range(whole.shape[0])):
            return None
        for method, number in first.steps:
            whole = getattr(whole, method)(number)
        stacked = whole.reshape(len(pieces), *first.tensor.shape).clone(
            memory_format=torch.contiguous_format
        )
        return stacked if name == "stack" else stacked.flatten(0, 1)

    def _note(
        self,
        tensor: torch.Tensor,
        whole: torch.Tensor,
        rows: range,
        steps: Any = (),
    ) -> None:
        if (
            isinstance(whole.shape[0], int)
            and is_static(whole)
            and not (whole.is_inference() or tensor.is_inference())
        ):
            # A piece that was taken under no_grad has lost its gradient.
            if steps or torch.is_grad_enabled():
                self._pieces[id(tensor)] = _Piece(
                    tensor,
                    whole,
                    rows,
                    steps,
                    (tensor._version, whole._version),
                )

    def _piece(self, tensor: Any) -> _Piece | None:
        piece = self._pieces.get(id(tensor))
        is_intact = piece and piece.versions == (
            tensor._version,
            piece.whole._version,
        )
        return piece if is_intact else None
