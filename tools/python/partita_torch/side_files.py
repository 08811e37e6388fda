# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Writes the weights that the compiler cannot read where a checkpoint has them."""

from pathlib import Path

from . import four_bit
from .experts import write_stacked
from .hub import StoredTensor


def place_of(tensor: StoredTensor, model: Path) -> tuple[str, ...]:
    """Returns the file and key, and the folder beside `model` if it is there."""
    if tensor.parts:
        return tensor.file.name, tensor.key, f"{model.name}.experts"
    if four_bit.is_scattered(tensor):
        return f"{tensor.key}.safetensors", tensor.key, f"{model.name}.4bit"
    return tensor.file.name, tensor.key


def write_side_files(tensors: list[StoredTensor], model: Path) -> list[Path]:
    """Returns the folders that must stay beside `model`."""
    folders = set()
    for tensor in tensors:
        file, _, *beside = place_of(tensor, model)
        if beside:
            folder = model.with_name(beside[0])
            folder.mkdir(exist_ok=True)
            write = write_stacked if tensor.parts else four_bit.write_gathered
            write(tensor, folder / file)
            folders.add(folder)
    return sorted(folders)
