# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Lets PyTorch's generators draw the random numbers of a compiled module.

A *draw* repeats one random call of `forward`, such as `torch.randn_like(mean)`.
Each call of the module runs its draws in PyTorch, and gives the tensors to the
compiled function. So the module gets the numbers that it would get eagerly.

Dropout masks are as large as the activations, so the function draws them
itself, from a seed that PyTorch's generator gives.
"""

import contextlib
import dataclasses
import functools
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import torch
from torch import Tensor

from ..exporting.torch_internals import tree_leaves

_BY_SIZE = torch.rand, torch.randn, torch.randint, torch.randperm, torch.normal
_LIKE = torch.rand_like, torch.randn_like, torch.randint_like
IN_PLACE = tuple(
    getattr(Tensor, f"{name}_")
    for name in "bernoulli exponential normal random uniform".split()
)
# CUDA's generators advance in multiples of this.
_OFFSET_STEP = 4


def default_generator(device: torch.device) -> torch.Generator:
    if device.type == "cuda":
        return torch.cuda.default_generators[device.index or 0]
    return torch.default_generator


def draw_seed(device: torch.device) -> int:
    """Advances the device's generator, without a wait for the device."""
    generator = default_generator(device)
    if device.type != "cuda":
        return int(torch.randint(2**62, (), generator=generator, device=device))
    offset = generator.get_offset()
    generator.set_offset(offset + _OFFSET_STEP)
    return hash((generator.initial_seed(), offset)) % 2**63


@dataclasses.dataclass
class Draw:
    draw: Callable[[], Tensor]
    generator: torch.Generator


class GeneratorStates:
    """Remembers where the generators of some draws stand."""

    def __init__(self, generators: Sequence[torch.Generator]) -> None:
        self._states = [(x, x.get_state()) for x in dict.fromkeys(generators)]

    def restore(self) -> None:
        for generator, state in self._states:
            generator.set_state(state)

    @contextlib.contextmanager
    def repeated(self) -> Iterator[None]:
        """Sets the generators back to these states, for the block alone."""
        present = GeneratorStates([x for x, _ in self._states])
        self.restore()
        try:
            yield
        finally:
            present.restore()


def draw_of(
    function: Callable[..., Any],
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
    home: torch.device,
) -> Draw | None:
    """Returns what repeats this call of a trace, or None.

    None means that the call is not one of the random functions above, or that
    it depends on a tensor's values or on an unknown size. A trace runs on the
    CPU, so any device that it names stands for the module's, which is `home`.
    """
    takes_tensor = function in (*_LIKE, *IN_PLACE)
    if not takes_tensor and function not in _BY_SIZE:
        return None
    rest, like = args[takes_tensor:], args[0] if takes_tensor else None
    sizes = like.shape if like is not None else ()
    unknown = Tensor, torch.SymInt, torch.SymFloat
    if any(
        isinstance(x, unknown) for x in tree_leaves((rest, kwargs, [*sizes]))
    ):
        return None
    has_device = takes_tensor or kwargs.get("device") is not None
    device = home if has_device else torch.device("cpu")
    generator = kwargs.get("generator") or default_generator(device)
    kwargs = {
        k: x for k, x in kwargs.items() if k not in ("requires_grad", "device")
    }
    if like is None:
        kwargs["device"] = generator.device
        return Draw(functools.partial(function, *rest, **kwargs), generator)
    # The strides decide which element gets which number.
    empty = functools.partial(
        torch.empty_strided,
        tuple(sizes),
        like.stride(),
        dtype=like.dtype,
        device=generator.device,
    )
    return Draw(
        lambda: function(torch.empty_like(empty()), *rest, **kwargs), generator
    )
