# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Spells samples out for `--show`, with the tokens of the loss in brackets."""

import itertools
import re
from collections.abc import Sequence
from typing import Any

from .labels import IGNORE_INDEX
from .samples import Sample

OPEN, CLOSE = "⟦", "⟧"
# A terminal would obey these characters instead of showing them.
_CONTROL = re.compile("[\0-\x08\x0b-\x1f\x7f-\x9f]")


def spell_sample(
    tokenizer: Any, sample: Sample, task: str, classes: Sequence[str]
) -> str:
    """`classes` has the name of the class for each code among the labels."""
    tokens = sample.sequences["input_ids"]
    labels = sample.sequences.get("labels")
    if sample.label is not None:
        (text,) = _decode(tokenizer, tokens, [len(tokens)])
        if sample.label != IGNORE_INDEX:
            text += f" {OPEN}{classes[sample.label]}{CLOSE}"
    elif labels and task == "seq2seq-lm":
        (source,) = _decode(tokenizer, tokens, [len(tokens)])
        (target,) = _decode(tokenizer, labels, [len(labels)])
        text = f"{source}\n{OPEN}{target}{CLOSE}"
    elif labels and task == "token-classification":
        ends = [i + 1 for i, code in enumerate(labels) if code != IGNORE_INDEX]
        *words, rest = _decode(tokenizer, tokens, [*ends, len(tokens)])
        text = "".join(
            f"{word}{OPEN}{classes[labels[end - 1]]}{CLOSE}"
            for word, end in zip(words, ends, strict=True)
        )
        text += rest
    else:
        counts = [
            task == "causal-lm" and each != IGNORE_INDEX
            for each in labels or tokens
        ]
        # Nothing predicts the first token.
        runs = [
            (k, len(list(g)))
            for k, g in itertools.groupby([False, *counts[1:]])
        ]
        ends = list(itertools.accumulate(length for _, length in runs))
        pieces = _decode(tokenizer, tokens, ends)
        text = "".join(
            OPEN + piece + CLOSE if is_counted else piece
            for (is_counted, _), piece in zip(runs, pieces, strict=True)
        )
    return _CONTROL.sub(lambda found: ascii(found[0])[1:-1], text)


def _decode(
    tokenizer: Any, tokens: list[int], ends: Sequence[int]
) -> list[str]:
    """Cuts the text after each of `ends` tokens.

    A piece that was decoded alone could lose its leading space.
    """

    def decode(end: int) -> str:
        return str(
            tokenizer.decode(tokens[:end], clean_up_tokenization_spaces=False)
        )

    text = decode(len(tokens))
    cuts = [0, *(len(decode(end)) for end in ends)]
    return [text[start:end] for start, end in itertools.pairwise(cuts)]
