# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Sees each PyTorch call of a traced `forward`, before the exporter does."""

import builtins
import contextlib
from collections.abc import Callable, Container, Sequence
from typing import Any
from unittest import mock

import torch
from torch import Tensor
from torch.nn import functional as F

from ..errors import InputError
from ..exporting.source_lines import at_caller, calling_frame
from ..exporting.torch_internals import (
    DisableTorchFunction,
    FakeTensor,
    disable_current_modes,
)
from ..workers.user_code import is_users
from . import draws
from .dry_run import Substitution
from .recording import Form

_COLLECTIVES = "torch.distributed.distributed_c10d"


def _own_batch_norm(
    x: Tensor,
    running_mean: Tensor | None,
    running_variance: Tensor | None,
    *,
    weight: Tensor | None,
    bias: Tensor | None,
    momentum: float,
    eps: float,
    **_: Any,
) -> Tensor:
    """The compiler's own batch norm would join the samples of all processes."""
    axes, count = [0, *range(2, x.dim())], x.numel() // x.shape[1]
    if count == 1:
        raise InputError(f"a batch norm{at_caller()} has one value per channel")
    wide = x.float()
    mean = wide.mean(axes, keepdim=True)
    centered = wide - mean
    variance = (centered * centered).mean(axes, keepdim=True)
    for running, own in (
        (running_mean, mean),
        (running_variance, variance * (count / (count - 1))),
    ):
        if running is not None:
            running.lerp_(own.detach().flatten().to(running.dtype), momentum)
    scale = (variance + eps).rsqrt()
    if weight is not None:
        scale = scale * weight.view(mean.shape)
    y = centered * scale
    return (y if bias is None else y + bias.view(mean.shape)).to(x.dtype)


class TracedCalls(Substitution):
    """Finds the loose tensors and the draws, and refuses what would be lost."""

    def __init__(
        self,
        older: Container[int],
        home: torch.device,
        stand_ins: dict[int, Tensor],
        drawn: Sequence[Tensor],
        is_joint: bool,
    ) -> None:
        """`older` has the ids of the tensors that the module, on `home`, can reach.

        `drawn` has the inputs for the draws that earlier traces have found.
        """
        super().__init__(stand_ins)
        self._older, self._home, self._drawn = older, home, drawn
        self._is_joint = is_joint
        self.loose: list[Tensor] = []
        self.draws: list[tuple[draws.Draw, Form]] = []
        self.constants: dict[int, Tensor] = {}
        self.seen: set[int] = set()
        self.incremented: list[Tensor] = []

    def present(self, tensor: Tensor) -> Tensor:
        self.seen.add(id(tensor))
        if isinstance(tensor, FakeTensor) or id(tensor) in self.stand_ins:
            return super().present(tensor)
        if id(tensor) in self._older or tensor.requires_grad:
            self.loose.append(tensor)
            self.stand_ins[id(tensor)] = torch.ones(
                tensor.shape, dtype=tensor.dtype
            )
            return self.stand_ins[id(tensor)]
        return self.constants.setdefault(id(tensor), tensor)

    def compute(
        self, function: Callable[..., Any], args: Any, kwargs: Any
    ) -> Any:
        if getattr(function, "__module__", "") == _COLLECTIVES:
            raise InputError(f"forward() calls a collective{at_caller()}")
        if function is Tensor.retain_grad:
            raise InputError(f"forward() retains a gradient{at_caller()}")
        if function is F.embedding and kwargs.get("sparse"):
            raise InputError(f"an embedding{at_caller()} has sparse gradients")
        if function is F.batch_norm and self._is_joint and kwargs["training"]:
            return _own_batch_norm(*args, **kwargs)
        if function is Tensor.add_:
            self.incremented.append(args[0])
        if not (draw := draws.draw_of(function, args, kwargs, self._home)):
            return function(*args, **kwargs)
        with (
            disable_current_modes(),
            DisableTorchFunction(),
            draws.GeneratorStates([draw.generator]).repeated(),
        ):
            example = draw.draw()
            form = Form(example.shape, example.dtype)
        # A single number may decide a branch, as in LayerDrop, which the
        # exporter follows if it sees the draw.
        if not form.shape[1:] and form.shape.numel() <= 1:
            return function(*args, **kwargs)
        known = self._drawn[len(self.draws) :][:1]
        self.draws.append((draw, form))
        is_known = known and Form(known[0].shape, known[0].dtype) == form
        drawn = (
            known[0] if is_known else torch.ones(form.shape, dtype=form.dtype)
        )
        if function in draws.IN_PLACE:
            return args[0].copy_(drawn)
        return drawn.clone().requires_grad_(kwargs.get("requires_grad", False))


def refusing_prints() -> contextlib.AbstractContextManager[Any]:
    plain = print

    def refuse(*args: Any, **kwargs: Any) -> None:
        frame = calling_frame()
        if (
            frame
            and is_users(frame.f_code.co_filename)
            and "print" in frame.f_code.co_names
        ):
            raise InputError(f"forward() prints{at_caller()}")
        plain(*args, **kwargs)

    return mock.patch.object(builtins, "print", refuse)
