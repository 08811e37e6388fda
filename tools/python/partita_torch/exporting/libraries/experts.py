# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Exports the mixture-of-experts layers of transformers."""

import contextlib
from collections.abc import Iterator
from typing import Any

import torch


def expert_layers(module: torch.nn.Module) -> Iterator[tuple[str, Any]]:
    """The modules that transformers' `use_experts_implementation` has made."""
    for name, each in module.named_modules():
        config = getattr(each, "config", None)
        if hasattr(each, "has_gate") and hasattr(
            config, "_experts_implementation_internal"
        ):
            yield name, each


@contextlib.contextmanager
def static_experts(module: torch.nn.Module) -> Iterator[None]:
    """Selects the one implementation whose shapes do not depend on routing.

    It gathers a matrix for every token, which the compiler turns into a routed
    matmul.
    """
    with contextlib.ExitStack() as undo:
        for _, layer in expert_layers(module):
            name = "_experts_implementation_internal"
            before = getattr(layer.config, name)
            undo.callback(setattr, layer.config, name, before)
            setattr(layer.config, name, "batched_mm")
        yield
