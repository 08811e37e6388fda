# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Holds what either side of a rehearsal has computed, and compares the two."""

import dataclasses
import math
from collections.abc import Iterator
from typing import NamedTuple

import torch

Tensors = dict[str, torch.Tensor]
STEPS = 2
# These are the relative errors that need no explanation by rounding.
_OF_LOSSES, _OF_TENSORS = 1e-4, 5e-3


class SkippedError(Exception):
    """There can be no rehearsal; the message says why."""


class Key(NamedTuple):
    kind: str
    name: str


@dataclasses.dataclass
class Outcome:
    """A tensor that is missing has no gradient, or has not changed."""

    # These are the losses of the steps, and then that of the evaluation.
    losses: list[float] = dataclasses.field(default_factory=list)
    # These are of the first step.
    gradients: Tensors = dataclasses.field(default_factory=dict)
    # These are the parameters and buffers after the last step.
    state: Tensors = dataclasses.field(default_factory=dict)
    rate: float = 0
    # This has the optimizers' state after it, by parameter and PyTorch's key.
    moments: dict[tuple[str, str], torch.Tensor] = dataclasses.field(
        default_factory=dict
    )


def as_real(tensor: torch.Tensor) -> torch.Tensor:
    tensor = tensor.detach().cpu()
    return torch.view_as_real(tensor) if tensor.is_complex() else tensor


def norm(tensor: torch.Tensor) -> float:
    return float(as_real(tensor).float().norm())


def _distance(a: torch.Tensor | None, b: torch.Tensor | None) -> float:
    if a is None or b is None:
        return sum(norm(x) for x in (a, b) if x is not None)
    a, b = as_real(a).flatten(), as_real(b).flatten()
    if not a.is_floating_point():
        a, b = a.long(), b.long()
    if math.isfinite(distance := norm(a - b)):
        return distance
    # A mask or a running minimum may well be infinite on both sides.
    return norm((a - b)[~a.isclose(b.to(a.dtype), 0, 0, equal_nan=True)])


def distances(
    a: Outcome, b: Outcome, start: Tensors
) -> Iterator[tuple[Key, float]]:
    for i, (x, y) in enumerate(zip(a.losses, b.losses, strict=True)):
        yield Key("loss", str(i)), abs(x - y)
    for name, first in start.items():
        gradients = a.gradients.get(name), b.gradients.get(name)
        # For Muon and Adafactor, a program keeps only the direction of its step.
        if f"direction:{name}" not in a.gradients:
            yield Key("gradient", name), _distance(*gradients)
        ends = a.state.get(name, first), b.state.get(name, first)
        yield Key("change", name), _distance(*ends)
    for name, kind in a.moments.keys() | b.moments.keys():
        ends = a.moments.get((name, kind)), b.moments.get((name, kind))
        yield Key(f"optimizer's {kind}", name), _distance(*ends)


def distance_where_decided(found: Outcome, right: Outcome, name: str) -> float:
    """Compares a weight, without the elements whose gradient is only rounding.

    Adam's first step has the gradient's sign and a fixed length. So an element
    whose gradient is 1e-7 in one program and -1e-7 in the other ends two steps
    apart, although the gradients agree. A large model always has a few.
    """
    ours, theirs = (
        as_real(x.gradients[name]).flatten() for x in (found, right)
    )
    is_decided = theirs.abs() >= 2 * (ours - theirs).abs()
    return _distance(
        *(as_real(x.state[name]).flatten()[is_decided] for x in (found, right))
    )


def sizes_of(outcome: Outcome, start: Tensors) -> dict[Key, float]:
    return dict(distances(outcome, Outcome([0] * len(outcome.losses)), start))


def tolerances(right: Outcome, start: Tensors) -> dict[Key, float]:
    """Returns the errors that are allowed however stable the step is."""
    whole = math.hypot(*map(norm, right.gradients.values()))

    def is_rounding(name: str) -> bool:
        gradient = right.gradients.get(name)
        return gradient is not None and 0 < norm(gradient) < 1e-6 * whole

    allowed = {}
    for key, size in sizes_of(right, start).items():
        if key.kind == "loss":
            allowed[key] = _OF_LOSSES * size
        elif key.kind == "gradient":
            # A bias before a norm has a gradient of nothing but rounding.
            allowed[key] = _OF_TENSORS * size + 1e-6 * whole
        elif right.moments and is_rounding(key.name):
            # Adam makes a full step of a gradient that is nothing but rounding.
            allowed[key] = math.inf
        elif key.kind != "change":
            # Some states are squares of the gradients.
            allowed[key] = 2 * _OF_TENSORS * size
        else:
            stored = norm(as_real(start[key.name]).nan_to_num(0, 0, 0))
            floor = 3e-6 * right.rate * whole + 4e-7 * stored
            allowed[key] = _OF_TENSORS * size + floor
    return allowed
