# ===- passes.py - the passes of attention that cuDNN is asked about -------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Layers of real sizes, and the passes in the sources of emitted programs."""

import ast
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

Strides = Sequence[Sequence[int]]


class Layer(NamedTuple):
    """The runtime's AttentionSizes, and the ratio of dropout."""

    batch: int
    heads: int
    key_heads: int
    queries: int
    keys: int
    depth: int
    value_depth: int
    scale: float = 0.1
    type: str = "bf16"
    mask: Sequence[int] = ()
    causal: int = 0
    diagonal: int = 0
    windowed: int = 0
    window_start: int = 0
    outside: float = 0  # This stands for -infinity.
    softcap: float = 0
    bias: Sequence[int] = ()
    trains_bias: int = 0
    mask_replaces_bias: int = 0
    mask_repeats: int = 0
    mask_start: int = 0
    fast: int = 0
    ratio: float = 0


class Pass(NamedTuple):
    name: str
    is_backward: bool
    layer: Layer
    strides: Strides
    gradients: Strides

    def line(self) -> str:
        """Returns the input of cudnn-judge."""
        words: list[object] = [int(self.is_backward)]
        for field in self.layer:
            if isinstance(field, list | tuple):
                words += [len(field), *field]
            else:
                words.append(field)
        for strides in (*self.strides, *self.gradients):
            words += strides
        return " ".join(map(str, words)) + "\n"


def llama(tokens: int = 4096, depth: int = 128, packed: bool = False) -> Layer:
    mask = (2, tokens, 2) if packed else ()
    return Layer(2, 32, 8, tokens, tokens, depth, depth, mask=mask, causal=1)


_T5 = Layer(4, 8, 8, 512, 512, 64, 64, bias=(1, 8, 512, 512), trains_bias=1)
_BERT = Layer(4, 12, 12, 512, 512, 64, 64, mask=(4, 1, 1, 512), ratio=0.1)

LAYERS = {
    # The rows of the table in docs/reference/kernels.md.
    "causal, or no mask": llama(),
    "padding": llama()._replace(mask=(2, 1, 1, 4096)),
    "packed samples": llama(packed=True),
    "any other mask": llama()._replace(mask=(2, 1, 4096, 4096)),
    "a sliding window": llama()._replace(windowed=1, window_start=-1023),
    "soft-capping": llama()._replace(softcap=50),
    "a trained bias": llama()._replace(bias=(1, 32, 4096, 4096), trains_bias=1),
    "dropout": llama()._replace(ratio=0.1),
    "16,384 tokens": llama(16384),
    "2,048 packed tokens": llama(2048, packed=True),
    "192 tokens and padding": llama(192)._replace(mask=(2, 1, 1, 192)),
    "heads of 256 features": llama(depth=256),
    "heads of 512 features": llama(depth=512),
    "keys of 192, values of 128": llama()._replace(depth=192),
    "heads of 100 features": llama(depth=100),
    # Combinations that models have.
    "fp16": llama()._replace(type="f16"),
    "BERT": _BERT,
    "T5": _T5._replace(mask=(4, 1, 1, 512), ratio=0.1),
    "Swin": Layer(64, 3, 3, 49, 49, 32, 32, bias=(1, 3, 49, 49), trains_bias=1),
    "ViT": Layer(8, 12, 12, 197, 197, 64, 64),
    "cross attention": Layer(2, 8, 8, 4096, 77, 40, 40),
    "Gemma 2": llama(depth=256, packed=True)._replace(softcap=50),
    "Gemma 3": llama(depth=256, packed=True)._replace(
        windowed=1, window_start=-1023
    ),
    "DeepSeek": llama(packed=True)._replace(depth=192, key_heads=32),
    "32,768 packed tokens": llama(32768, packed=True),
    "SmolLM2": Layer(8, 9, 3, 4096, 4096, 64, 64, mask=(8, 4096, 2), causal=1),
    "uneven tiles": llama(20001, packed=True),
    "a shard of a long row": llama(50000)._replace(
        queries=12500, diagonal=25000
    ),
}


def passes_of(name: str, layer: Layer) -> list[Pass]:
    """Returns both passes on tensors [batch, tokens, heads, features]."""
    strides = [
        (0, rows * heads * depth, depth, heads * depth)
        for rows, heads, depth in (
            (layer.queries, layer.heads, layer.depth),
            (layer.keys, layer.key_heads, layer.depth),
            (layer.keys, layer.key_heads, layer.value_depth),
            (layer.queries, layer.heads, layer.value_depth),
        )
    ]
    return [Pass(name, each, layer, strides, strides) for each in (False, True)]


def passes_in(name: str, source: str) -> Iterator[Pass]:
    """Yields the 16-bit passes that a program with equal shards constructs."""
    for text in re.findall(r"\bAttentionSizes\{[^;]*(?=\};)", source):
        for pattern, replacement in (
            (r"-std::numeric_limits<float>::infinity\(\)|false", "0"),
            ("true", "1"),
            (r"DType::(\w+)", r"'\1'"),
            (r"(?<=\d)f\b|std::uint32_t", ""),
            (r"Attention(\w+)\{", r"['\1', "),
            (r"\w*\{", "["),
            (r"\}", "]"),
        ):
            text = re.sub(pattern, replacement, text)
        sizes, *others = ast.literal_eval(f"[{text}]")
        layer = Layer(*sizes[1:])
        if others[-1][0] == "Dropout":
            layer = layer._replace(ratio=others.pop()[1])
        if layer.type != "f32":
            is_backward = len(others) == 2
            yield Pass(name, is_backward, layer, others[0][1:], others[-1][1:])
