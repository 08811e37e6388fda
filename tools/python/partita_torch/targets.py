# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Chooses the target, precision, ranks and attention for the GPUs of a run."""

import dataclasses
import sys
from collections.abc import Mapping
from typing import Any

from . import copies, driver
from .options import TrainOptions

FIRST_WITH_BF16 = 80
_HALVES = "bf16", "fp16"

# With this, `partita train` does not repeat the notes of `find_gpus`.
FORESEEN = {"PARTITA_GPUS_FORESEEN": "1"}


@dataclasses.dataclass(frozen=True)
class Gpus:
    """What `partita train` would find on the hosts of a run."""

    # This has one for each usable GPU, and is empty if a host has none.
    capabilities: list[int] = dataclasses.field(default_factory=list)
    # This says why the run would not start, and what to do about it.
    refusal: str = ""
    can_build: bool = True
    # A GPU in exclusive mode works for one process at a time.
    is_exclusive: bool = False
    notes: list[str] = dataclasses.field(default_factory=list)

    def describe(self) -> list[str]:
        return [f"note: {each}" for each in self.notes]


def find_gpus(
    given: TrainOptions, takes_all: bool, holds_gpus: bool = False
) -> Gpus:
    """Asks the command, so that no export is made for a run that it refuses.

    Args:
        given: The user's options.
        takes_all: Whether the run will have the ranks of `gpu_options`.
        holds_gpus: Whether this process has started CUDA.
    """
    if given.target == "cpu":
        return Gpus()
    words = ["--all"] if takes_all and leaves_ranks_open(given) else []
    words += ["--held"] if holds_gpus else []
    answer = driver.ask_for_gpus(words, given.flags, copies.environment())
    return Gpus(
        [each["compute_capability"] for each in answer["gpus"]],
        answer["refusal"],
        answer["can_build"],
        any(each["exclusive"] for each in answer["gpus"]),
        answer["notes"],
    )


def leaves_ranks_open(given: TrainOptions) -> bool:
    # Among copies, the command counts the GPUs of all hosts.
    return not given.chooses_ranks and not copies.have_joined()


def gpu_options(given: TrainOptions, gpus: list[int]) -> dict[str, Any]:
    """Returns the options that use all GPUs, in the best precision they share.

    Args:
        given: The user's options. The result has none of these keys.
        gpus: Their compute capabilities, from `find_gpus`. Without
            any, the target is the CPU.
    """
    chosen: dict[str, Any] = {"target": "cpu"}
    if gpus and given.target != "cpu":
        chosen["target"] = "cuda"
        has_bf16 = min(gpus) >= FIRST_WITH_BF16
        chosen["precision"] = "bf16" if has_bf16 else "fp16"
        if leaves_ranks_open(given):
            chosen["ranks"] = len(gpus)
    return given.left_open(chosen)


def attention_options(flags: Mapping[str, Any]) -> dict[str, Any]:
    """Lets a run take fast attention, unless the user asks for determinism.

    `flags` are all others of the run. The command knows what fast attention
    gains, and how a resumed run began.
    """
    # A script that has not imported PyTorch has asked it for nothing.
    torch = sys.modules.get("torch")
    is_deterministic = torch and (
        torch.are_deterministic_algorithms_enabled()
        or torch.backends.cudnn.deterministic
    )
    options = TrainOptions(flags)
    is_possible = options.target == "cuda" and options.precision in _HALVES
    if options.attention or is_deterministic or not is_possible:
        return {}
    return {"attention": "auto"}
