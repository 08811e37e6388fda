# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds all tensors that a script's objects refer to."""

import gc
import logging
import threading
import types
from collections.abc import Iterable
from typing import Any

import torch

from ..workers.user_code import is_users
from ..workers.walker import parts_of, variables_of, walk

# These lead to all objects of the process.
_DEAD_ENDS = (types.FrameType, types.CodeType, logging.Logger, threading.Thread)


def reached_by(roots: Iterable[Any]) -> list[Any]:
    """Returns each object once, including gradients and the bases of views.

    Unlike a Snapshot, this only reads, and so also enters the objects of
    libraries and containers of any length.
    """
    return walk(roots, _referents, gc.is_tracked)


def _referents(thing: Any) -> Iterable[Any]:
    # isinstance() would ask a lazy proxy for its class.
    kind = type(thing)
    if issubclass(kind, _DEAD_ENDS):
        return ()
    if issubclass(kind, torch.Tensor):
        has_grad = thing.is_leaf or thing.retains_grad
        return [vars(thing), thing._base, thing.grad if has_grad else None]
    if kind is types.FunctionType:
        return [each.get() for each in variables_of(thing, generous=False)]
    if issubclass(kind, types.ModuleType):
        code = (types.ModuleType, types.FunctionType, type)
        members = vars(thing).items() if is_users(thing) else ()
        return [
            each
            for name, each in members
            if not name.startswith("_") and not issubclass(type(each), code)
        ]
    if issubclass(kind, type):
        return parts_of(thing) if is_users(thing) else ()
    return gc.get_referents(thing)
