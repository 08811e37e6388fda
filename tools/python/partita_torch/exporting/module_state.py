# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Leaves the attributes of a module as they were before it was traced."""

import contextlib
from collections.abc import Iterator
from typing import Any

import torch


@contextlib.contextmanager
def keeping_attributes(module: torch.nn.Module) -> Iterator[None]:
    """Restores each attribute, and what its lists and dicts hold.

    torch.export puts back copies of those. Layers that shared one list, as the
    heads of MONAI's DynUNet do, would then no longer see each other's writes.
    """
    saved: dict[int, tuple[Any, Any]] = {}
    pending: list[Any] = [vars(each) for each in module.modules()]
    while pending:
        value = pending.pop()
        if type(value) in (list, dict) and id(value) not in saved:
            saved[id(value)] = value, value.copy()
            pending += value.values() if isinstance(value, dict) else value
    try:
        yield
    finally:
        for container, contents in saved.values():
            container.clear()
            if isinstance(container, dict):
                container.update(contents)
            else:
                container.extend(contents)
