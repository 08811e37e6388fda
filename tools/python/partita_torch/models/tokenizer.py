# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Loads a model's tokenizer, and finds the token that the model pads with."""

from typing import Any

from ..errors import InputError, summary


def load_tokenizer(name: str) -> Any:
    import transformers

    try:
        tokenizer: Any = transformers.AutoTokenizer.from_pretrained(
            name, trust_remote_code=False
        )
    except Exception as error:
        raise InputError(
            f"cannot load the tokenizer of '{name}': {summary(error)}; "
            "expected a Hugging Face Hub name or a folder with tokenizer files"
        ) from error
    # For a folder without tokenizer files, transformers makes up an empty one.
    if len(tokenizer) <= len(tokenizer.all_special_tokens):
        raise InputError(f"'{name}' has no vocabulary; add its tokenizer files")
    return tokenizer


def is_model_token(config: Any, token: object) -> bool:
    """Whether the model, if there is one, has an embedding for the token."""
    size = config and getattr(config.get_text_config(), "vocab_size", None)
    return isinstance(token, int) and 0 <= token < (size or 2**31)


def pad_id(config: Any, tokenizer: Any) -> int:
    """The model's pad token, since decoders find a sample's end by it."""
    own = config and getattr(config.get_text_config(), "pad_token_id", None)
    tokens: list[Any] = [own, tokenizer.pad_token_id, tokenizer.eos_token_id]
    for token in tokens:
        if is_model_token(config, token):
            return int(token)
    raise InputError(
        f"the tokenizer of '{tokenizer.name_or_path}' has no pad or eos token; "
        "set pad_token_id in config.json"
    )
