# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Grows a model's embedding table for tokens that its tokenizer has gained."""

import contextlib

from ..errors import InputError
from .hub import Pretrained
from .tokenizer import load_tokenizer


def grow_vocabulary(name: str, loaded: Pretrained, size: int) -> None:
    """Adds rows to the table and the output head, near the mean of the others."""
    module = loaded.module
    reads_tokens = getattr(module, "main_input_name", "") == "input_ids"
    if not reads_tokens:
        raise InputError(f"'{name}' reads no tokens; drop --vocab-size")
    rows = len(module.get_input_embeddings().weight)
    if size < rows:
        raise InputError(
            f"--vocab-size is {size}, but the table of '{name}' has {rows} "
            "rows and can only grow; drop the flag"
        )
    if size == rows:
        return
    before = dict(module.named_parameters(remove_duplicate=False))
    shapes = {key: weight.shape for key, weight in before.items()}
    # The new rows depend on the old ones, which must therefore be loaded.
    for key, tensor in loaded.places.items():
        if tensor.shape[0] == rows:
            before[key].data = tensor.read().float()
    has_values = not module.get_input_embeddings().weight.is_meta
    module.resize_token_embeddings(size, mean_resizing=has_values)
    for key, weight in module.named_parameters(remove_duplicate=False):
        if weight.shape != shapes.get(key):
            loaded.places.pop(key, None)
            loaded.fresh.append(key)
    # PEFT grows a base model to the length of the adapter's tokenizer.
    with contextlib.suppress(InputError):
        if len(load_tokenizer(name)) == size:
            return
    loaded.base_change = "--vocab-size is not the length of its tokenizer"
