# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Chooses the target, precision, ranks and attention for the GPUs of a run."""

import sys
from collections.abc import Mapping
from typing import Any

from . import copies

_FIRST_WITH_BF16 = 80
# With one of these, the user has chosen the ranks.
_PLACEMENTS = (
    "ranks",
    "grid",
    "layout",
    "hosts",
    "machine",
    "plan",
    "pipeline",
    "servers",
)


def gpu_options(given: Mapping[str, Any], gpus: list[int]) -> dict[str, Any]:
    """Returns the options that use all GPUs, in the best precision they share.

    Args:
        given: The user's options. The result has none of these keys.
        gpus: Their compute capabilities, from `driver.detect_gpus`. Without
            any, the target is the CPU.
    """
    chosen: dict[str, Any] = {"target": "cpu"}
    if gpus and given.get("target") != "cpu":
        chosen["target"] = "cuda"
        has_bf16 = min(gpus) >= _FIRST_WITH_BF16
        chosen["precision"] = "bf16" if has_bf16 else "fp16"
        # Among copies, the command counts the GPUs of all hosts.
        if not given.keys() & _PLACEMENTS and not copies.have_joined():
            chosen["ranks"] = len(gpus)
    return {key: each for key, each in chosen.items() if key not in given}


def attention_options(options: Mapping[str, Any]) -> dict[str, Any]:
    """Lets a run take fast attention, unless the user asks for determinism.

    `options` are all others of the run. The command knows what fast attention
    gains, and how a resumed run began.
    """
    # A script that has not imported PyTorch has asked it for nothing.
    torch = sys.modules.get("torch")
    is_deterministic = torch and (
        torch.are_deterministic_algorithms_enabled()
        or torch.backends.cudnn.deterministic
    )
    is_possible = options.get("target") == "cuda" and options.get(
        "precision"
    ) in ("bf16", "fp16")
    if "attention" in options or is_deterministic or not is_possible:
        return {}
    return {"attention": "auto"}
