# ===- test_inference - evaluation and prediction in chunks ---------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""--eval and --predict need no more memory than training, and equal PyTorch."""

import collections
import math
import re
import sys
from pathlib import Path

import numpy as np
import torch
import torch.nn.functional as F
from torch import nn, randint, randn
from train_harness import (
    Model,
    expect_close,
    export,
    forms,
    metric,
    run,
    write_data,
)

LLAMA = Path(__file__).resolve().parents[1] / "Inputs/python/llama_shapes.py"
QLORA = "--lora all-linear=8 --frozen-type nf4"


@forms("cpu", full="cpu-plans cuda")
def test_language_model(h):
    """Rows that no chunk divides, and a last batch that is not full."""
    classes = 33001

    def formula(m, tokens):
        return F.linear(m.norm(m.fc(m.embed(tokens))), m.embed.weight, m.bias)

    model = Model(
        formula,
        embed=nn.Embedding(classes, 4),
        fc=nn.Linear(4, 4),
        norm=nn.LayerNorm(4),
        bias=nn.Parameter(randn(classes)),
    )
    tokens = randint(classes, (7, 67))
    export(model, {"tokens": tokens}, 5)
    logits = model(tokens).detach()
    # Labels of the first, third and ninth rank, and ignored ones.
    best = logits.topk(9).indices
    labels = best[..., 0].clone()
    labels[:, 1::3], labels[:, 2::5] = best[:, 1::3, 2], best[:, 2::5, 8]
    labels[1, 5:] = -100
    write_data(tokens=tokens, labels=labels)
    counted = labels >= 0
    loss = F.cross_entropy(logits.transpose(1, 2), labels)
    hits = (best == labels[..., None])[counted].float()
    for plan in h.plans(
        "--grid d=3 --split *=batch:d=4/1/0",
        "--ranks 1",
        "--micro-batch 2",
        "--ranks 2 --zero 3",
        "--grid 2:model",
        "--grid 2:domain",
        "--pipeline 2 --micro-batch 2",
        "--precision bf16",
    ):
        h.compile(f"--class-axis -1 {plan}")
        schedule = Path("train.src/schedule.mlir").read_text()
        copies = schedule.count('"copy_to_host"')
        assert copies > (0 if "model" in plan else 2), copies
        h.start("--epochs 0 --eval --top-k 5 --predict y.npy")
        expect_close(metric("eval_loss"), [loss.item()], "loss")
        expect_close(metric("eval_accuracy"), [hits[:, 0].mean()], "hits")
        expect_close(
            metric("eval_top_k_accuracy"), [hits[:, :5].sum(1).mean()], "top 5"
        )
        assert np.abs(np.load("y.npy") - logits.numpy()).max() < 1e-4
        Path("y.npy").unlink()


@forms("cpu", full="cuda")
def test_several_outputs(h):
    """Two large predictions and a small one, of a model that trains the last."""

    def formula(m, x):
        hidden = m.fc(x).tanh()
        wide = 3 * (m.wide(hidden) / 3).tanh()
        return m.small(hidden).mean(1), wide, wide.softmax(-1)

    model = Model(
        formula,
        fc=nn.Linear(4, 4),
        small=nn.Linear(4, 3),
        wide=nn.Linear(4, 33001),
    )
    x = randn(3, 65, 4)
    names = ["small", "wide", "softmax"]
    torch.onnx.export(
        model, (x[:2],), "model.onnx", input_names=["x"], output_names=names,
        dynamo=False,
    )  # fmt: skip
    write_data(x=x)
    h.compile()
    h.start("--predict out")
    for name, expected in zip(names, model(x), strict=True):
        expect_close(np.load(f"out/{name}.npy"), expected.detach(), name)


def arenas(flags):
    """Returns the scheduled IR, and by class its arena and that of its step."""
    run(
        *"partita compile llama.onnx --loss causal_lm --init zeros".split(),
        *f"--target cuda --search off {flags} --emit schedule -o s.mlir".split(),
    )
    text = Path("s.mlir").read_text()
    ends = collections.Counter()
    for function in text.split("func.func @")[1:]:
        phase, rank_class = re.match(r"([a-z]+)_(\w+)", function).groups()
        buffers = re.findall(r"spmd.buffer .* at (\d+)(.*)<(.*)>", function)
        for offset, attributes, shape in buffers if phase == "step" else []:
            *dims, element = shape.split("x")
            size = math.prod(map(int, dims)) * int(element.lstrip("bfi")) // 8
            ring = re.search(r"depth = (\d+).* stride = (\d+)", attributes)
            last = (int(ring[1]) - 1) * int(ring[2]) if ring else 0
            ends[rank_class] = max(ends[rank_class], int(offset) + last + size)
    found = re.findall(r"spmd.class @(\w+) .*arena_bytes = (\d+)", text)
    return text, [(int(arena), ends[name]) for name, arena in found]


@forms("cpu", full="cpu-plans")
def test_arena_of_step(h):
    """The logits of one sample have 1 GB, several times its activations."""
    sizes = "--blocks 2 --width 512 --heads 4 --mlp 2048 --vocabulary 128000"
    run(sys.executable, LLAMA, "llama.onnx", *sizes.split())
    plans = [
        f"--batch 1 --recompute layers --precision bf16 {QLORA}",
        f"--batch 1 --recompute layers --precision fp16 {QLORA}",
        "--batch 8 --ranks 2 --micro-batch 1 --zero 3 --precision bf16",
        "--batch 4 --pipeline 2 --micro-batch 1",
    ]
    if h.full:
        plans += [
            "--batch 2",
            "--batch 3 --ranks 2 --zero 2 --precision fp16 --recompute *",
            "--batch 2 --precision bf16 --eval-precision bf16",
            "--batch 2 --grid 2:domain --precision bf16",
            "--batch 2 --grid 2:model",
            "--batch 2 --label-smoothing 0.1 --precision bf16",
            "--batch 2 --lora lm_head=8 --precision bf16",
        ]
    for plan in plans:
        text, classes = arenas(plan)
        for arena, of_step in classes:
            assert arena <= 1.005 * of_step, (plan, arena, of_step)
        if "fp16" in plan:
            assert "nn.linear_cross_entropy" in text, plan
    Path("llama.onnx.data").unlink()
