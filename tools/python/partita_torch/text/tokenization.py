# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Identifies a tokenizer's tokens, and adds its special ones exactly once."""

import hashlib
import json
from collections.abc import Sequence
from typing import Any

from ..errors import InputError


def fingerprint(tokenizer: Any) -> str:
    """Identifies which number each ordinary token has.

    Variants of a model add or rename special tokens, and can share their data.
    """
    added = tokenizer.added_tokens_decoder
    tokens = sorted(
        (number, str(token))
        for token, number in tokenizer.get_vocab().items()
        if number not in added
    )
    return hashlib.sha256(json.dumps(tokens).encode()).hexdigest()[:16]


def special_ids(tokenizer: Any) -> set[int]:
    """All special tokens, including those that have no role such as eos."""
    added = tokenizer.added_tokens_decoder.items()
    return {*tokenizer.all_special_ids, *(i for i, t in added if t.special)}


class Framing:
    """The special tokens that a tokenizer puts before and after a text."""

    def __init__(
        self, tokenizer: Any, length: int, side: str, is_target: bool = False
    ) -> None:
        """`side` says where a text loses the tokens beyond `length`."""
        self._tokenizer, self.length, self._side = tokenizer, length, side
        # The targets of a translation model may have a vocabulary of their own.
        self._keyword = "text_target" if is_target else "text"
        self.start, self.end = self._probe()
        if length <= len(self.start + self.end):
            flag = "--target-length" if is_target else "--sequence-length"
            raise InputError(
                f"{flag} {length} leaves no room beside "
                f"{len(self.start + self.end)} special tokens"
            )

    def encode(self, texts: Sequence[str]) -> list[list[int]]:
        """Tokenises without the special tokens, even if a text spells them."""
        bodies = self._encode(texts, add_special_tokens=False)
        for body in bodies:
            if body[: len(self.start)] == self.start:
                del body[: len(self.start)]
            if self.end and body[-len(self.end) :] == self.end:
                del body[-len(self.end) :]
        return bodies

    def frame(self, body: list[int], filler: int | None = None) -> list[int]:
        """Truncates `body`, and adds the special tokens or else `filler`s."""
        start, end = self.start, self.end
        if filler is not None:
            start, end = [filler] * len(start), [filler] * len(end)
        room = self.length - len(start + end)
        kept = body[-room:] if self._side == "left" else body[:room]
        return start + kept + end

    def excess(self, body: list[int]) -> int:
        """How many tokens `frame` drops."""
        return max(len(self.start + self.end) + len(body) - self.length, 0)

    def _encode(
        self, texts: Sequence[str], add_special_tokens: bool
    ) -> list[list[int]]:
        encoded = self._tokenizer(
            **{self._keyword: list(texts)},
            add_special_tokens=add_special_tokens,
            return_attention_mask=False,
            verbose=False,
        )
        return list(encoded["input_ids"])

    def _probe(self) -> tuple[list[int], list[int]]:
        """Compares an ordinary word with and without the special tokens."""
        special = special_ids(self._tokenizer)
        for token in range(len(self._tokenizer)):
            word = self._tokenizer.decode([token])
            if token in special or not word.isalnum():
                continue
            (body,) = self._encode([word], add_special_tokens=False)
            (whole,) = self._encode([word], add_special_tokens=True)
            for at in range(len(whole) if body else 0):
                if whole[at : at + len(body)] == body:
                    return whole[:at], whole[at + len(body) :]
        raise InputError(
            f"the tokenizer of '{self._tokenizer.name_or_path}' has no ordinary "
            "word in its vocabulary; add its tokenizer files"
        )
