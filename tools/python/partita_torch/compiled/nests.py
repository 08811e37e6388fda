# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Flattens and rebuilds nested containers, as PyTorch's pytrees do.

Tuples, lists, dicts, dataclasses and plain objects with attributes are
containers, and any other value is a *leaf*. A *path* is the tuple of keys that
leads to a leaf: in `{"x": [a, b]}`, the path of `b` is `("x", 1)`.
"""

import copy
import dataclasses
import enum
import types
from collections import UserDict, deque
from collections.abc import Callable, Container, Hashable
from typing import Any

import numpy as np
import torch

from ..errors import InputError
from ..exporting.snapshot import is_plain

Path = tuple[Any, ...]
_MOST_DEPTH = 16
_SEQUENCES = tuple, list, deque
_MAPPINGS = dict, UserDict
# These may have attributes, but count as one value.
_LEAVES = torch.Tensor, np.ndarray, enum.Enum, types.ModuleType, set


def is_collection(value: Any) -> bool:
    """True for a container that is no plain object."""
    return isinstance(value, _SEQUENCES + _MAPPINGS) or (
        dataclasses.is_dataclass(value) and not callable(value)
    )


def children_of(value: Any) -> dict[Any, Any] | None:
    """Returns None for a leaf."""
    if isinstance(value, _LEAVES) or is_plain(value):
        return None
    if isinstance(value, _SEQUENCES):
        return dict(enumerate(value))
    if isinstance(value, _MAPPINGS):
        return dict(value.items())
    if callable(value):
        return None
    if hasattr(value, "__dict__"):
        return dict(vars(value))
    if dataclasses.is_dataclass(value):
        fields = dataclasses.fields(value)
        return {x.name: getattr(value, x.name) for x in fields}
    return None


def assign_children(container: Any, children: dict[Any, Any]) -> None:
    """Changes a mutable container in place."""
    before = children_of(container) or {}
    if isinstance(container, list | deque):
        container.clear()
        container.extend(children.values())
        return
    is_mapping = isinstance(container, _MAPPINGS)
    for key in before.keys() - children.keys():
        (type(container).__delitem__ if is_mapping else delattr)(container, key)
    assign = type(container).__setitem__ if is_mapping else object.__setattr__
    for key, each in children.items():
        if key not in before or before[key] is not each:
            assign(container, key, each)


def _require_shallow(path: Path) -> None:
    if len(path) > _MOST_DEPTH:
        raise InputError(
            "forward() takes or returns containers that are nested more than "
            f"{_MOST_DEPTH} deep, or that contain themselves"
        )


class Flat:
    """The containers and the leaves of a value, in the order of their paths.

    Attributes:
        form: The path, type and keys of each container. Equal forms mean equal
            structures.
    """

    def __init__(self, value: Any) -> None:
        self.form: list[Hashable] = []
        self.containers: list[Any] = []
        self.paths: list[Path] = []
        self.leaves: list[Any] = []
        self._add(value, ())

    def _add(self, value: Any, path: Path) -> None:
        if (children := children_of(value)) is None:
            self.paths.append(path)
            self.leaves.append(value)
            return
        _require_shallow(path)
        self.form.append((path, type(value), *children))
        self.containers.append(value)
        for key, each in children.items():
            self._add(each, (*path, key))


def mapped(
    value: Any,
    replace: Callable[[Any, Path], Any],
    whole: Container[int] = (),
    path: Path = (),
) -> Any:
    """Copies the containers, with `replace(leaf, path)` in place of each leaf.

    The containers whose ids are in `whole` count as leaves.
    """
    if id(value) in whole or (children := children_of(value)) is None:
        return replace(value, path)
    _require_shallow(path)
    children = {
        key: mapped(each, replace, whole, (*path, key))
        for key, each in children.items()
    }
    if isinstance(value, tuple):
        make = getattr(type(value), "_make", type(value))
        return make(list(children.values()))
    twin = copy.copy(value)
    assign_children(twin, children)
    return twin


def spell(stem: str, path: Path) -> str:
    """Returns a name for the leaf at `path`, such as `batch['x'][1]`.

    The name is for people, so an attribute is written as a subscript too.
    """
    return stem + "".join(f"[{key!r}]" for key in path)
