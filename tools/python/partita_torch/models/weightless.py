# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Builds a pretrained model from its configuration alone, for a plan."""

import json
import math
from pathlib import Path
from typing import Any

import torch
import transformers

from .hub import Pretrained, StoredTensor

_TYPES = {torch.bfloat16: "BF16", torch.float16: "F16"}


def complete_empty(module: Any, has_new_head: bool) -> Pretrained:
    """Gives a module on the meta device the buffers that loading computes."""
    _fill_buffers(module, module)
    # Loading makes new parameters, of which none is frozen.
    for weight in module.parameters():
        weight.requires_grad_(weight.is_floating_point())
    backbone = set(module.base_model.parameters())
    fresh = [
        name
        for name, weight in module.named_parameters()
        if has_new_head and weight not in backbone
    ]
    return Pretrained(module.eval(), fresh=fresh)


def _fill_buffers(module: torch.nn.Module, owner: Any) -> None:
    if isinstance(module, transformers.PreTrainedModel):
        owner = module
    buffers = dict(module.named_buffers(recurse=False))
    for name, each in buffers.items():
        setattr(module, name, torch.zeros_like(each, device="cpu"))
    if buffers:
        with torch.no_grad():
            owner._init_weights(module)
    for child in module.children():
        _fill_buffers(child, owner)


def stand_in_weights(loaded: Pretrained, config: Any, folder: Path) -> str:
    """Gives the weights places in a file of holes, and describes that source.

    Frozen weights keep the type of their file, so a plan depends on it. Weights
    of one shape share their place, which keeps the file small even without holes.
    """
    file = folder / "holes.safetensors"
    kind = _TYPES.get(config.dtype or config.get_text_config().dtype, "F32")
    places, header, end = loaded.places, {}, 0
    for name, weight in loaded.module.named_parameters(remove_duplicate=False):
        if name in loaded.fresh or not weight.is_meta:
            continue
        shape = tuple(weight.shape)
        places[name] = StoredTensor(file, key := str(shape), kind, shape)
        if key not in header:
            size = math.prod(shape) * (4 if kind == "F32" else 2)
            offsets = [end, end := end + size]
            header[key] = dict(dtype=kind, shape=shape, data_offsets=offsets)
    text = json.dumps(header).encode()
    text += b" " * (-len(text) % 8)
    with file.open("wb") as opened:
        opened.write(len(text).to_bytes(8, "little") + text)
        opened.truncate(8 + len(text) + end)
    source = dict(name=config.name_or_path, folder=str(folder), dtype=kind)
    settings = {"model_type": config.model_type}
    return json.dumps(source | {"config": settings, "fresh": loaded.fresh})
