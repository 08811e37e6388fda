# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds a model's inputs in a Dataset's sample, and converts them."""

from __future__ import annotations

import dataclasses
import re
import sys
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

_TARGET_WORDS = {"label", "target", "y", "mask", "seg", "segmentation", "class"}
_NOT_TARGETS = {"attention_mask", "pixel_mask"}


class DatasetError(Exception):
    """A Dataset cannot be used; the message says why and what to try."""


class UnseenShapeError(DatasetError):
    """A batch has a shape for which the program has no entry."""


@dataclasses.dataclass
class Input:
    """An input of the model, as the program describes it."""

    name: str
    shape: list[int]
    dtype: str
    offset: int
    is_target: bool
    is_optional: bool
    # The key that --array gives, or "".
    key: str


@dataclasses.dataclass
class Entry:
    """One shape of the program, which takes batches of so many rows."""

    number: int
    rows: int
    trains: bool
    inputs: list[Input]


def names_target(key: object) -> bool:
    words = re.findall(r"[a-z]+", str(key).lower())
    return key not in _NOT_TARGETS and any(
        word in _TARGET_WORDS or word[:-1] in _TARGET_WORDS for word in words
    )


def count_patches(item: object) -> int:
    """Returns the length of a list of samples, as MONAI's crops give, or 0."""
    if isinstance(item, list) and all(isinstance(x, Mapping) for x in item):
        return len(item)
    return 0


def fields_of(sample: Any) -> Mapping[Any, Any]:
    """Returns the values of a sample by their keys, or by their places."""
    if isinstance(sample, Mapping):
        return sample
    values: list[Any] = []
    for each in sample if isinstance(sample, (tuple, list)) else [sample]:
        if isinstance(each, Mapping):
            values += each.values()
        elif isinstance(each, tuple) and each and np.ndim(each[0]) > 0:
            values += each
        else:
            values.append(each)
    return dict(enumerate(values))


def as_array(value: Any) -> np.ndarray | None:
    """Returns None for what holds no real numbers, such as a file name."""
    torch = sys.modules.get("torch")
    if torch and isinstance(value, torch.Tensor):
        if type(value) is not torch.Tensor:
            value = value.as_subclass(torch.Tensor)
        if value.dtype == torch.bfloat16:
            value = value.float()
        value = value.numpy(force=True)
    try:
        array = np.asarray(value)
    except ValueError:
        return None
    return array if array.dtype.kind in "biuf" else None


def arrays_of(sample: Any) -> dict[Any, np.ndarray]:
    arrays = {key: as_array(each) for key, each in fields_of(sample).items()}
    return {key: each for key, each in arrays.items() if each is not None}


def _fits(array: np.ndarray, shape: Sequence[int]) -> bool:
    return squeezed(array.shape) == squeezed(shape)


def squeezed(shape: Sequence[int]) -> list[int]:
    return [n for n in shape if n != 1]


def label_of(key: object) -> str:
    return f"element {key}" if isinstance(key, int) else repr(key)


def describe(arrays: Mapping[Any, np.ndarray]) -> str:
    return ", ".join(
        f"{label_of(key)} {list(array.shape)} of {array.dtype}"
        for key, array in arrays.items()
    )


def _match_places(
    arrays: Mapping[Any, np.ndarray], inputs: list[Input]
) -> dict[str, Any]:
    keys = {each.name: int(each.key) for each in inputs if each.key.isdecimal()}
    places = [place for place in arrays if place not in keys.values()]
    others = [each for each in inputs if each.name not in keys]
    for each in reversed(list(others)):
        if each.is_optional and len(others) > len(places):
            others.remove(each)
    for done, each in enumerate(others[: len(places)]):
        # A model does not list the arguments of `forward` that it never reads.
        spare = places[: max(len(places) - len(others) + done, 0) + 1]
        place = next(
            (x for x in spare if _fits(arrays[x], each.shape)), places[0]
        )
        keys[each.name] = place
        places = places[places.index(place) + 1 :]
    return {name: place for name, place in keys.items() if place in arrays}


def _match_keys(
    arrays: Mapping[Any, np.ndarray], inputs: list[Input]
) -> dict[str, Any]:
    keys: dict[str, Any] = {}
    for each in inputs:
        names = [each.name, each.name.removesuffix("s"), each.name + "s"]
        for name in [each.key] if each.key else names:
            if name in arrays and name not in keys.values():
                keys[each.name] = name
                break
    # An input takes another name only where nothing else can be meant.
    for each in inputs:
        if each.name in keys or each.key or each.is_optional:
            continue
        free = [
            key
            for key, array in arrays.items()
            if key not in keys.values() and _fits(array, each.shape)
        ]
        alike = [key for key in free if names_target(key) == each.is_target]
        if len(alike) == 1 or (len(free) == 1 and each.is_target):
            keys[each.name] = (alike or free)[0]
    return keys


def match(sample: Any, inputs: list[Input]) -> dict[str, Any]:
    """Returns the key of each input that the sample has."""
    arrays = arrays_of(sample)
    if isinstance(sample, Mapping):
        return _match_keys(arrays, inputs)
    return _match_places(arrays, inputs)


def store(sample: Mapping[Any, Any], key: Any, out: np.ndarray) -> None:
    """Copies a field to `out`, unless it has another shape or would be lost."""
    array = as_array(sample.get(key))
    if array is None:
        raise DatasetError(
            f"has no numbers in {label_of(key)}, as sample 0 has"
        )
    if array.shape != out.shape:
        if not _fits(array, out.shape):
            moved = array.ndim > 2 and _fits(
                np.moveaxis(array, -1, 0), out.shape
            )
            raise DatasetError(
                f"has the shape {list(array.shape)} in {label_of(key)}, expected "
                f"{list(out.shape)}; "
                + (
                    "move its channels to the front"
                    if moved
                    else "crop or pad all samples to the model's shape"
                )
            )
        array = array.reshape(out.shape)
    if array.dtype == out.dtype:
        out[...] = array
        return
    with np.errstate(invalid="ignore", over="ignore"):
        out[...] = array
    if out.dtype.kind != "f" and not np.array_equal(out, array):
        raise DatasetError(
            f"has the value {array[out != array].flat[0]} in {label_of(key)}, "
            f"which {out.dtype} cannot hold; resize labels by the nearest "
            "neighbour"
        )
