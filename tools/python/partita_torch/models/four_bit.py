# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Reads the checkpoints that bitsandbytes has saved in four bits.

A quantised weight is a tensor of codes. The tensors whose keys continue its own
hold its scales and a description in JSON.
"""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path
from typing import TYPE_CHECKING

from ..errors import InputError

if TYPE_CHECKING:
    import torch

    from .hub import StoredTensor

_STATE = ".quant_state.bitsandbytes__"
_SCALES = ("absmax", "quant_map", "nested_absmax", "nested_quant_map")


def as_decoded(tensors: dict[str, StoredTensor]) -> dict[str, StoredTensor]:
    """Describes each quantised weight as the float32 tensor that it stands for."""
    import safetensors

    result = dict(tensors)
    for key, state in tensors.items():
        weight, found, _ = key.partition(_STATE)
        if not found:
            continue
        with safetensors.safe_open(state.file, "numpy") as opened:
            described = json.loads(opened.get_tensor(key).tobytes())
        is_nested = "nested_offset" in described
        keys = [f"{weight}.{each}" for each in _SCALES[: 4 if is_nested else 2]]
        result[weight] = dataclasses.replace(
            tensors[weight],
            dtype="F32",
            shape=tuple(described["shape"]),
            encoding=(tensors[weight], *map(result.pop, [key, *keys])),
        )
    return result


def decode(tensor: StoredTensor) -> torch.Tensor:
    """Returns the values in float32, as a program computes them."""
    import torch

    try:
        from bitsandbytes import functional
    except ModuleNotFoundError as error:
        raise InputError(
            f"decoding the 4-bit weight '{tensor.key}' needs bitsandbytes; "
            "pip install bitsandbytes"
        ) from error
    codes, *others = tensor.encoding
    state = functional.QuantState.from_dict(
        {each.key: each.read() for each in others}, torch.device("cpu")
    )
    state.dtype = torch.float32
    packed = codes.read().view(torch.uint8).reshape(-1, 1)
    values: torch.Tensor = functional.dequantize_4bit(packed, state)
    return values


def is_scattered(tensor: StoredTensor) -> bool:
    """True if a shard ends between the codes of a weight and its scales."""
    return any(each.file != tensor.file for each in tensor.encoding)


def write_gathered(tensor: StoredTensor, file: Path) -> None:
    """Writes codes and scales into one file, where the compiler expects them."""
    import safetensors.torch

    stored = {each.key: each.read() for each in tensor.encoding}
    safetensors.torch.save_file(stored, file)
