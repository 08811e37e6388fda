# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Relates the stacked experts of a module to the tensors of its checkpoint.

A layer of transformers holds the matrices of all its experts in one parameter,
whereas most checkpoints store a tensor for each expert and projection.
"""

import math
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch

from ..exporting.libraries.experts import expert_layers
from .hub import StoredTensor


def with_stacked_experts(
    module: Any, tensors: dict[str, StoredTensor]
) -> dict[str, StoredTensor]:
    """Replaces the tensors of single experts by the parameters that they form.

    `module` need not have values.
    """
    result = dict(tensors)
    for name, weight in _stacks(module):
        if name in tensors:
            continue
        keys = _stored_keys(module, name, len(weight))
        parts = tuple(tensors[key] for key in keys if key in tensors)
        if len(parts) == len(keys) and _fill(parts, weight.shape):
            for key in keys:
                del result[key]
            result[name] = StoredTensor(
                Path(f"{name}.safetensors"),
                name,
                parts[0].dtype,
                tuple(weight.shape),
                parts,
            )
    return result


def keys_of_experts(module: Any) -> dict[str, list[str]]:
    """For each stack, the keys of one expert's matrices, with * for its number."""
    found = {}
    for name, _ in _stacks(module):
        keys = _stored_keys(module, name, 2)
        count = len(keys) // 2
        parts = [
            ".".join(
                a if a == b else "*"
                for a, b in zip(x.split("."), y.split("."), strict=False)
            )
            for x, y in zip(keys[:count], keys[count:], strict=False)
        ]
        if parts and keys == [p.replace("*", n) for n in "01" for p in parts]:
            found[name] = parts
    return found


def _stacks(module: Any) -> Iterator[tuple[str, torch.Tensor]]:
    for owner, layer in expert_layers(module):
        for name, weight in layer.named_parameters(owner):
            if weight.dim() == 3:
                yield name, weight


def _stored_keys(module: Any, name: str, experts: int) -> list[str]:
    """The tensors that a parameter is saved as, in the order of its rows."""
    from transformers.core_model_loading import revert_weight_conversion

    # Each element is its own position, so the pieces say where they were.
    probe = torch.arange(experts * 4).view(experts, 2, 2)
    pieces = revert_weight_conversion(module, {name: probe})
    keys = sorted(pieces, key=lambda key: int(pieces[key].min()))
    rows = torch.cat([pieces[key].flatten() for key in keys])
    return keys if torch.equal(rows, probe.flatten()) else []


def _fill(parts: tuple[StoredTensor, ...], shape: torch.Size) -> bool:
    """True if the rows of equal matrices add up to those of `shape`."""
    if not parts:
        return False
    rows = math.prod(shape[:2]) / len(parts)
    return all(
        part.shape == (rows, shape[2]) and part.dtype == parts[0].dtype
        for part in parts
    )
