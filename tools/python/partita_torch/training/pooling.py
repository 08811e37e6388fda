# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds out whether samples meet in a loss, other than in its sums.

A tensor is *pooled* if it has a gradient that leads to the samples, and keeps its
shape when the batch grows. A mean is linear in its pooled tensors, even if it has
several terms and divides them by counts of tokens. Dice or a root of a mean is not.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

import torch
from torch.overrides import TorchFunctionMode
from torch.utils.weak import WeakIdKeyDictionary

# These pick a sample, which no second derivative shows.
_EXTREMES = "max", "min", "amax", "amin", "median"

_Results = list[tuple[str, torch.Size]]


def _with_gradients(value: Any) -> Iterator[torch.Tensor]:
    if isinstance(value, list | tuple):
        for each in value:
            yield from _with_gradients(each)
    elif torch.is_tensor(value) and value.grad_fn is not None:
        yield value


class _Recorder(TorchFunctionMode):  # type: ignore[misc]
    """Compares the results of a step with the `earlier` ones of a smaller batch."""

    def __init__(self, earlier: _Results) -> None:
        super().__init__()
        self.results: _Results = []
        self.pooled: list[torch.Tensor] = []
        self.extremes: list[torch.Tensor] = []
        self._earlier = iter(earlier)
        # This says of each tensor that comes from the samples whether it is pooled.
        self._is_pooled = WeakIdKeyDictionary()

    def __torch_function__(
        self,
        function: Any,
        types: Any,
        args: Any = (),
        kwargs: Mapping[str, Any] | None = None,
    ) -> Any:
        result = function(*args, **(kwargs or {}))
        name = getattr(function, "__name__", "")
        given = _with_gradients([*args, *(kwargs or {}).values()])
        sources = [self._is_pooled[x] for x in given if x in self._is_pooled]
        for each in _with_gradients(result):
            self.results.append((name, each.shape))
            if next(self._earlier, None) != self.results[-1]:
                self._is_pooled[each] = False
            elif sources and each.numel():
                self._is_pooled[each] = True
                self.pooled.append(each)
                if name in _EXTREMES and not all(sources):
                    self.extremes.append(each)
        return result


def _gradients(
    value: torch.Tensor, tensors: list[torch.Tensor]
) -> tuple[torch.Tensor, ...]:
    return tuple(
        torch.autograd.grad(
            value, tensors, create_graph=True, materialize_grads=True
        )
    )


def _reach(value: torch.Tensor, tensors: list[torch.Tensor]) -> float:
    """Returns how far `value` moves if the tensors change by their own size."""
    if not (tensors and value.requires_grad):
        return 0
    pairs = zip(_gradients(value, tensors), tensors, strict=True)
    return sum(float((slope * x).detach().abs().sum()) for slope, x in pairs)


def nonlinear_part(
    once: Callable[[], torch.Tensor], twice: Callable[[], torch.Tensor]
) -> float:
    """Returns the size of what is not linear in the pooled tensors of a loss.

    The functions compute it for a batch, and for that batch joined with itself.
    """
    with _Recorder([]) as first:
        once()
    with _Recorder(first.results) as second:
        loss = twice()
    # A step that loops over its samples has no results to pair.
    names = [[name for name, _ in x.results] for x in (first, second)]
    if names[0] != names[1] or not second.pooled:
        return 0
    # In a random direction, the terms of a ratio do not cancel.
    generator = torch.Generator().manual_seed(0)
    slope = sum(
        (gradient * x.detach() * torch.rand(x.shape, generator=generator)).sum()
        for gradient, x in zip(
            _gradients(loss, second.pooled), second.pooled, strict=True
        )
    )
    return _reach(slope, second.pooled) + _reach(loss, second.extremes)
