# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Longer rows with the same samples give the same loss, gradients and metrics."""

import shutil

import pytest
import torch
from harness import (
    export,
    load_model,
    metrics,
    save_model,
    save_tokenizer,
    tokenize,
    train,
)
from safetensors.torch import load_file

# With their eos tokens, two of these are longer than LongRoPE's 8 positions.
TEXTS = ["barley", "rye", "buckwheat", "sorghum", "amaranth", "oat"]
LONG_ROPE = dict(
    max_position_embeddings=64,
    original_max_position_embeddings=8,
    rope_parameters=dict(
        rope_type="longrope",
        rope_theta=1e4,
        short_factor=[1.0, 1.0, 1.5, 2.0],
        long_factor=[2.0, 4.0, 8.0, 16.0],
    ),
)
DYNAMIC_ROPE = dict(
    max_position_embeddings=8,
    rope_parameters=dict(rope_type="dynamic", rope_theta=1e4, factor=4.0),
)
BALANCED = dict(num_local_experts=4, router_aux_loss_coef=0.5)
MODELS = {
    "mixtral": (BALANCED, ["--balancing-loss", 0.5]),
    "phi3": (LONG_ROPE, []),
    "llama": (DYNAMIC_ROPE, []),
    "gpt2": ({}, ["--label-smoothing", 0.1]),
    "mistral": (dict(sliding_window=3), ["--ranks", 2]),
}
METRICS = "loss", "eval_loss", "eval_accuracy", "expert_imbalance"


def one_step(length, packing, flags):
    """Returns the metrics and the gradients of a step on all samples."""
    shutil.rmtree("model.run", ignore_errors=True)
    export(*packing, length=length)
    tokenize([{"text": text} for text in TEXTS], *packing, length=length)
    train(*flags, "--eval", "--dump-step", "step.safetensors")
    step = load_file("step.safetensors")
    gradients = {k: v.clone() for k, v in step.items() if k.startswith("grad:")}
    return {key: metrics(key) for key in METRICS}, gradients


def loss_in_transformers(kind, tokenizer):
    texts = [f"{text}</s>" for text in TEXTS]
    model = load_model()
    if kind == "mixtral":
        batch = tokenizer(texts, padding=True, return_tensors="pt")
        labels = batch.input_ids.masked_fill(batch.attention_mask == 0, -100)
        return model(
            **batch, labels=labels, output_router_logits=True
        ).loss.item()
    # Alone, a sample has no padding that could select LongRoPE's factors.
    samples = [tokenizer(text, return_tensors="pt").input_ids for text in texts]
    # Dynamic RoPE keeps the frequencies of the longest sample so far.
    samples.sort(key=torch.numel)
    logits = torch.cat([model(ids).logits[0, :-1] for ids in samples])
    labels = torch.cat([ids[0, 1:] for ids in samples])
    smoothing = 0.1 if kind == "gpt2" else 0
    return torch.nn.functional.cross_entropy(
        logits, labels, label_smoothing=smoothing
    ).item()


@pytest.mark.parametrize(
    ("kind", "packing"),
    [
        pytest.param(
            kind,
            packing,
            id=f"{kind}-packed" if packing else kind,
            marks=[] if kind == "mixtral" and packing else [pytest.mark.full],
        )
        for kind in MODELS
        for packing in ([], ["--pack-samples"])
    ],
)
def test_padding_changes_nothing(kind, packing):
    settings, flags = MODELS[kind]
    save_model(kind, **settings)
    tokenizer = save_tokenizer()
    short, short_gradients = one_step(11, packing, flags)
    long, long_gradients = one_step(29, packing, flags)
    expected = loss_in_transformers(kind, tokenizer)
    assert short["loss"] == pytest.approx([expected], rel=1e-5)
    for key in METRICS:
        assert short[key] or (key == "expert_imbalance" and kind != "mixtral")
        assert long[key] == pytest.approx(short[key], rel=1e-5), key
    assert short_gradients
    torch.testing.assert_close(
        long_gradients, short_gradients, atol=1e-5, rtol=1e-4
    )
