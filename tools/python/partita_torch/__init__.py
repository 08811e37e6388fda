# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains PyTorch modules with Partita, exports them, and tokenises text."""

import importlib
from typing import TYPE_CHECKING

from .errors import InputError

if TYPE_CHECKING:
    from .compiled.interface import compile
    from .exporter import export
    from .exporting.tracing.matching import match
    from .models.pretrained import load_pretrained
    from .training.interface import train
    from .training.seeded_loader import SeededLoader
    from .workers.seeding import SeededDataset

__version__ = "0.6.0"

__all__ = [
    "InputError",
    "SeededDataset",
    "SeededLoader",
    "compile",
    "export",
    "load_pretrained",
    "match",
    "train",
]


def __getattr__(name: str) -> object:
    # PyTorch takes seconds to import, and --help and bad input do not need it.
    modules = {
        "compile": ".compiled.interface",
        "export": ".exporter",
        "load_pretrained": ".models.pretrained",
        "match": ".exporting.tracing.matching",
        "train": ".training.interface",
        "SeededDataset": ".workers.seeding",
        "SeededLoader": ".training.seeded_loader",
    }
    if name not in modules:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(modules[name], __name__), name)
