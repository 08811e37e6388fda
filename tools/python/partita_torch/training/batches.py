# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Flattens a nested sample into the inputs of a graph, and rebuilds its batch."""

import copy
import dataclasses
from collections import UserDict
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import numpy as np
import torch

from ..errors import InputError
from ..workers import fields

# These are the keys and places that lead from a sample to one of its fields.
FieldPath = tuple[Any, ...]
_DEEPEST = 16


def spell(path: FieldPath) -> str:
    return "sample" + "".join(f"[{key!r}]" for key in path)


def _are_numbers(value: Any, depth: int = 0) -> bool:
    if isinstance(value, list | tuple) and depth < _DEEPEST:
        return all(_are_numbers(each, depth + 1) for each in value)
    return isinstance(value, int | float | np.generic)


def children_of(value: Any, path: FieldPath) -> Mapping[Any, Any] | None:
    """Returns None for a field. A list of numbers, such as tokens, is one."""
    if len(path) > _DEEPEST:
        raise InputError(f"{spell(path[:2])} is nested deeper than {_DEEPEST}")
    if isinstance(value, Mapping):
        return value
    if dataclasses.is_dataclass(value):
        names = (each.name for each in dataclasses.fields(value))
        return {name: getattr(value, name) for name in names}
    if isinstance(value, list) and path and _are_numbers(value):
        return None
    return dict(enumerate(value)) if isinstance(value, list | tuple) else None


def leaves_in(
    value: Any, path: FieldPath = ()
) -> Iterator[tuple[FieldPath, Any]]:
    if (children := children_of(value, path)) is None:
        yield path, value
    for key, child in (children or {}).items():
        yield from leaves_in(child, (*path, key))


def fields_in(
    value: Any, path: FieldPath = ()
) -> Iterator[tuple[FieldPath, np.ndarray]]:
    """Yields the fields that hold numbers."""
    for place, leaf in leaves_in(value, path):
        if (array := fields.as_array(leaf)) is not None:
            yield place, array


def as_tensor(array: Any) -> torch.Tensor:
    tensor = torch.from_numpy(np.array(array))
    return tensor.float() if tensor.is_floating_point() else tensor


def rebuild(
    like: Any,
    values: Mapping[FieldPath, Any],
    missing: Callable[[FieldPath], Any] = lambda _path: None,
    path: FieldPath = (),
) -> Any:
    """Returns a batch with the structure of the sample `like`.

    `missing` gives the fields that `values` lacks, such as a file name.
    """
    if path in values or like is None:
        return values.get(path)
    if (children := children_of(like, path)) is None:
        return missing(path)
    parts = {
        key: rebuild(each, values, missing, (*path, key))
        for key, each in children.items()
    }
    # A step may call the `to` of a tokenizer's result.
    if isinstance(like, UserDict) and hasattr(like, "to"):
        return type(like)(parts)
    if isinstance(like, Mapping):
        return parts
    if dataclasses.is_dataclass(like):
        result = copy.copy(like)
        for name, part in parts.items():
            object.__setattr__(result, name, part)
        return result
    # A DataLoader makes lists of all tuples that have no names.
    make = getattr(like, "_make", list)
    return make(parts.values())


def flattener(paths: Mapping[str, FieldPath]) -> Callable[[Any], Any]:
    """Returns a class of data sets whose samples are dicts of these fields.

    The class is local, so that it travels by value to hosts that lack this package.
    """

    class Flattened:
        def __init__(self, dataset: Any) -> None:
            self.dataset = dataset

        def __len__(self) -> int:
            return len(self.dataset)

        def __getitem__(self, index: int) -> Any:
            item = self.dataset[index]
            if isinstance(item, list) and all(hasattr(x, "keys") for x in item):
                return [self.flat(patch) for patch in item]
            return self.flat(item)

        def flat(self, sample: Any) -> dict[str, Any]:
            found = dict.fromkeys(paths, sample)
            for name, path in paths.items():
                for key in path:
                    part = found[name]
                    has_items = hasattr(part, "__getitem__")
                    found[name] = part[key] if has_items else getattr(part, key)
            return found

    return Flattened
