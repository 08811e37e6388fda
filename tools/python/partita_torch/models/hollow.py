# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Builds a pretrained module for tracing, without reading its weights.

transformers gets a placeholder for each stored tensor, and renames, ties and
completes them as usual. A parameter that still has a placeholder's memory
afterwards is that tensor of the checkpoint, wherever it now stands.
"""

from __future__ import annotations

import collections
import math
import mmap
import zlib
from typing import Any

import torch

from .hub import Pretrained, StoredTensor, fresh_names

# An encoder-decoder may store its embeddings under so many names.
_MOST_TIES = 4


def load_hollow(
    empty: Any, tensors: dict[str, StoredTensor], **options: Any
) -> Pretrained | None:
    """Returns the module, and where the values of its parameters lie.

    Returns None if transformers computes parameters from stored tensors.
    `empty` is the model on the meta device. `options` are those of its
    `from_pretrained`, with `output_loading_info`.
    """
    tied = {
        tuple(value.shape)
        for name, value in empty.state_dict().items()
        if name in empty.all_tied_weights_keys
    }
    shapes = collections.Counter(
        t.shape for t in tensors.values() if _may_be_tied(t) and t.shape in tied
    )
    state = {
        key: _placeholder(
            tensor,
            _may_be_tied(tensor) and 1 < shapes[tensor.shape] <= _MOST_TIES,
        )
        if _is_weight(tensor)
        else tensor.read()
        for key, tensor in tensors.items()
    }
    addresses = {
        state[key].data_ptr(): tensor
        for key, tensor in tensors.items()
        if _is_weight(tensor)
    }
    module, report = type(empty).from_pretrained(
        None, state_dict=dict(state), **options
    )
    fresh = fresh_names(report)
    small = {value.data_ptr() for value in state.values()} - set(addresses)
    places = {}
    values = module.state_dict(keep_vars=True)
    fresh_values = {values[name] for name in fresh if name in values}
    for name, value in values.items():
        tensor = addresses.get(value.data_ptr())
        if tensor and tensor.shape == value.shape and value.is_contiguous():
            if isinstance(value, torch.nn.Parameter):
                places[name] = tensor
            else:
                value.copy_(tensor.read())
        elif (
            value.is_floating_point()
            and value.numel() > 1
            and value not in fresh_values
            and value.data_ptr() not in small
        ):
            return None
    return Pretrained(module, places, fresh)


def _is_weight(tensor: StoredTensor) -> bool:
    is_float = tensor.dtype in ("F32", "BF16", "F16")
    return is_float and math.prod(tensor.shape) > 1


def _may_be_tied(tensor: StoredTensor) -> bool:
    return not (tensor.parts or tensor.encoding or tensor.scaled)


def _placeholder(tensor: StoredTensor, has_checksum: bool) -> torch.Tensor:
    """Zeros that take no memory until they are written."""
    memory = mmap.mmap(-1, 4 * math.prod(tensor.shape), mmap.MAP_PRIVATE)
    values = torch.frombuffer(memory, dtype=torch.float32)
    # transformers ties two stored tensors only if they are equal, so these
    # begin with a checksum of their values.
    if has_checksum:
        checksum = 0
        step = max(1, 2**24 // math.prod(tensor.shape[1:]))
        for row in range(0, tensor.shape[0], step):
            rows = tensor.read(slice(row, min(row + step, tensor.shape[0])))
            checksum = zlib.crc32(rows.float().numpy().data, checksum)
        values[:2] = torch.tensor(divmod(checksum, 2**16)) / 2**16
    return values.view(tensor.shape)
