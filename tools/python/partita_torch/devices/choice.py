# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Chooses the target and the precision of a run as the script has them."""

import dataclasses
import sys
import traceback
import warnings
from collections import Counter
from typing import Any

import torch

from .. import targets
from ..errors import InputError
from ..halves import HALF_NAMES, HALF_TYPES
from ..options import TrainOptions
from ..workers.user_code import is_ours
from .mixed_precision import active_autocast
from .settings import allows_tf32


@dataclasses.dataclass(frozen=True)
class Habits:
    """Where and in which precision a script computes."""

    is_on_gpu: bool
    autocast: torch.dtype | None
    # Most elements of the weights have this type.
    weights: torch.dtype | None
    has_tf32: bool
    # The trace adds the types of the step's autocast regions.
    traced: set[torch.dtype] = dataclasses.field(default_factory=set)

    @classmethod
    def of(cls, module: torch.nn.Module) -> "Habits":
        weights = list(module.parameters())
        is_on_gpu = any(x.is_cuda for x in (*weights, *module.buffers()))
        sizes: Counter[torch.dtype] = Counter()
        for each in weights:
            is_lazy = torch.nn.parameter.is_lazy(each)
            if not is_lazy and each.is_floating_point():
                sizes[each.dtype] += each.numel()
        return cls(
            is_on_gpu,
            active_autocast("cuda" if is_on_gpu else "cpu"),
            max(sizes, key=sizes.__getitem__, default=None),
            allows_tf32(),
        )

    def mixed_precision(self) -> tuple[str, str] | None:
        """Returns the type of the script's autocast, and where that is set."""
        traced = {HALF_NAMES[x] for x in self.traced if x in HALF_NAMES}
        if traced:
            # Of the two, bf16 has the range for both.
            return min(traced), "the step's autocast"
        return self._autocast_around_step()

    def _autocast_around_step(self) -> tuple[str, str] | None:
        if self.autocast in HALF_NAMES:
            return HALF_NAMES[self.autocast], "the autocast around the call"
        # Accelerate's autocast may have come off with its wrappers.
        state = sys.modules.get("accelerate.state")
        shared = state.AcceleratorState._shared_state if state else {}
        if (name := shared.get("_mixed_precision", "")) in HALF_TYPES:
            return name, "Accelerate's mixed precision"
        return None

    def has_fp32_outside_regions(self) -> bool:
        """True if only the step's own autocast regions could have 16 bits."""
        return not (self.weights in HALF_NAMES or self._autocast_around_step())

    def precision(self) -> tuple[str, str]:
        if mixed := self.mixed_precision():
            return mixed
        if self.weights in HALF_NAMES:
            return HALF_NAMES[self.weights], "the module's weights"
        if self.has_tf32:
            return "tf32", "PyTorch's matmul precision"
        return "fp32", "the script"


def refuse_float64(module: torch.nn.Module) -> None:
    if Habits.of(module).weights == torch.float64:
        raise InputError(
            "the module's weights are in float64, but Partita computes in "
            'float32 at most; pass precision="fp32" if that is accurate enough'
        )


def find_gpus(habits: Habits, options: TrainOptions) -> targets.Gpus:
    """Returns the GPUs of the run, which are none if that is for the CPU.

    Raises:
        InputError: `partita train` would refuse them.
    """
    if not habits.is_on_gpu and options.target != "cuda":
        return targets.Gpus()
    holds_gpus = habits.is_on_gpu or torch.cuda.is_initialized()
    gpus = targets.find_gpus(options, habits.is_on_gpu, holds_gpus)
    if not options.target and not (gpus.capabilities and gpus.can_build):
        warnings.warn(
            "the module is on a GPU, but trains on the CPU, because "
            f'{gpus.refusal or "Partita finds no GPU"}; pass target="cpu" if '
            "you want that, or run `partita doctor`",
            stacklevel=_depth_of_user(),
        )
        return targets.Gpus()
    if gpus.refusal:
        raise InputError(gpus.refusal)
    return gpus


def choose(
    habits: Habits, options: TrainOptions, gpus: list[int]
) -> tuple[dict[str, Any], list[str]]:
    """Returns the options that `options` leave open, and the lines to print."""
    if not habits.is_on_gpu or not (gpus or options.target == "cuda"):
        return {}, _unfollowed(habits, options)

    chosen = targets.gpu_options(options, gpus) if gpus else {}
    usual = TrainOptions(chosen)
    precision, reason = options.precision, "given"
    if not precision:
        precision, reason = habits.precision()
        # These are the GPUs before Ampere.
        if usual.precision == "fp16" and precision in ("bf16", "tf32"):
            reason = f"the GPU lacks the {precision} of {reason}"
            precision = "fp16" if precision == "bf16" else "fp32"
        chosen = chosen | {"precision": precision}
    count = f" on {usual.ranks} GPUs" if (usual.ranks or 1) > 1 else ""
    return chosen, [f"device    cuda{count} in {precision}, as {reason}"]


def _unfollowed(habits: Habits, options: TrainOptions) -> list[str]:
    """Returns the line for a run whose precision is not taken from the script."""
    line = f"device    {options.target or 'cpu'} in "
    mixed = habits.mixed_precision()
    if options.precision or not mixed:
        line += options.precision or "fp32"
        return [line] if habits.is_on_gpu else []
    name, source = mixed
    # CPUs have no fp16.
    usable = name if options.target == "cuda" else "bf16"
    return [
        f"{line}fp32, although {source} has {name}; "
        f'pass precision="{usable}" for 16 bits'
    ]


def _depth_of_user() -> int:
    """Returns the stack level at which a warning points to the user's call."""
    frames = traceback.walk_stack(sys._getframe(1))
    files = enumerate((x.f_code.co_filename for x, _ in frames), start=1)
    return next((depth for depth, file in files if not is_ours(file)), 1)
