# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Exports PyTorch models and tokenises text for training with Partita."""

import importlib
from typing import TYPE_CHECKING

from .errors import InputError

if TYPE_CHECKING:
    from .exporter import export
    from .pretrained import load_pretrained

__all__ = ["InputError", "export", "load_pretrained"]


def __getattr__(name: str) -> object:
    # PyTorch takes seconds to import, and --help and bad input do not need it.
    modules = {"export": ".exporter", "load_pretrained": ".pretrained"}
    if name not in modules:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(modules[name], __name__), name)
