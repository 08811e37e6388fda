# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tokenises samples into the arrays of a data folder."""

from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .errors import InputError, summary

Arrays = dict[str, NDArray[np.int64]]
# Samples per call of the tokenizer, whose results are large Python objects.
_CHUNK = 1024


def load_tokenizer(name: str) -> Any:
    """Loads a model's tokenizer, set to pad on the right."""
    import transformers

    try:
        tokenizer: Any = transformers.AutoTokenizer.from_pretrained(
            name, trust_remote_code=False, padding_side="right"
        )
    except Exception as error:
        raise InputError(
            f"cannot load the tokenizer of '{name}': {summary(error)}; "
            "expected a Hugging Face Hub name or a folder with tokenizer files"
        ) from error
    # For a folder without tokenizer files, transformers makes up an empty one.
    if len(tokenizer) <= len(tokenizer.all_special_tokens):
        raise InputError(f"'{name}' has no vocabulary; add its tokenizer files")
    if tokenizer.pad_token is None:
        tokenizer.pad_token = tokenizer.eos_token
    if tokenizer.pad_token is None:
        raise InputError(f"the tokenizer of '{name}' has no pad or eos token")
    return tokenizer


def pad(
    tokenizer: Any, texts: Sequence[str], length: int
) -> tuple[Arrays, int]:
    """One row per text; also counts the truncated rows."""
    special = tokenizer.num_special_tokens_to_add()
    if length <= special:
        raise InputError(
            f"--sequence-length {length} leaves no room beside {special} "
            "special tokens"
        )
    arrays = {
        name: np.empty((len(texts), length), np.int64)
        for name in ("input_ids", "attention_mask")
    }
    truncated = 0
    for start in range(0, len(texts), _CHUNK):
        rows = slice(start, start + _CHUNK)
        chunk = list(texts[rows])
        whole = tokenizer(chunk, verbose=False)["input_ids"]
        truncated += sum(len(ids) > length for ids in whole)
        encoded = tokenizer(
            chunk,
            max_length=length,
            padding="max_length",
            truncation=True,
            return_attention_mask=True,
        )
        for name, array in arrays.items():
            array[rows] = encoded[name]
    return arrays, truncated


def pack(tokenizer: Any, texts: Sequence[str], length: int) -> Arrays:
    """Joins texts, each ended by the eos token, and cuts them into rows."""
    end = [] if tokenizer.eos_token_id is None else [tokenizer.eos_token_id]
    pieces = []
    for start in range(0, len(texts), _CHUNK):
        chunk = list(texts[start : start + _CHUNK])
        for ids in tokenizer(chunk, verbose=False)["input_ids"]:
            ended = ids if ids[-1:] == end else ids + end
            pieces.append(np.array(ended, np.int64))
    tokens = np.concatenate(pieces)
    rest = (0, -len(tokens) % length)
    padded = np.pad(tokens, rest, constant_values=tokenizer.pad_token_id)
    mask = np.pad(np.ones_like(tokens), rest)
    return {
        "input_ids": padded.reshape(-1, length),
        "attention_mask": mask.reshape(-1, length),
    }
