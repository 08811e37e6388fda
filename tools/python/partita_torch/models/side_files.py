# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Writes the weights that the compiler cannot read where a checkpoint has them."""

import json
import math
from pathlib import Path

import torch

from ..errors import InputError
from ..staging import is_stream, staged
from . import four_bit
from .hub import StoredTensor


def place_of(tensor: StoredTensor, model: Path) -> tuple[str, ...]:
    """Returns the file and key, and the folder beside `model` if it is there."""
    if any(t.scaled or t.is_in_fp8_file for t in (tensor, *tensor.parts)):
        return f"{tensor.key}.safetensors", tensor.key, f"{model.name}.decoded"
    if tensor.parts:
        return tensor.file.name, tensor.key, f"{model.name}.experts"
    if four_bit.is_scattered(tensor):
        return f"{tensor.key}.safetensors", tensor.key, f"{model.name}.4bit"
    return tensor.file.name, tensor.key


def write_side_files(tensors: list[StoredTensor], model: Path) -> list[Path]:
    """Returns the folders that must stay beside `model`."""
    folders = set()
    for tensor in dict.fromkeys(tensors):
        file, _, *beside = place_of(tensor, model)
        if beside:
            if is_stream(model):
                raise InputError(
                    f"{model} is a device or a pipe, and this model needs a "
                    "folder of weights beside it; give a regular file"
                )
            folder = model.with_name(beside[0])
            folder.mkdir(exist_ok=True)
            write = four_bit.write_gathered if tensor.encoding else _write
            with staged(folder, follows_links=False) as scratch:
                write(tensor, scratch / file)
            folders.add(folder)
    return sorted(folders)


def _write(tensor: StoredTensor, file: Path) -> None:
    """Writes safetensors piece by piece, which the library cannot do."""
    size = math.prod(tensor.shape) * (4 if tensor.dtype == "F32" else 2)
    entry = {
        "dtype": tensor.dtype,
        "shape": tensor.shape,
        "data_offsets": [0, size],
    }
    header = json.dumps({tensor.key: entry}).encode()
    header += b" " * (-len(header) % 8)
    with file.open("wb") as out:
        out.write(len(header).to_bytes(8, "little") + header)
        for piece in tensor.pieces():
            out.write(piece.flatten().view(torch.uint8).numpy().data)
