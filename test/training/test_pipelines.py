# ===- test_pipelines - stages against PyTorch and against one rank -------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""--pipeline trains like one rank, whatever the stages and their schedule."""

import json
from pathlib import Path

import numpy as np
import torch
import torch.nn.functional as F
from safetensors.numpy import load_file
from test_accumulation import TRAINING, classifier, sequences
from torch import nn, randint, randn
from train_harness import (
    Model,
    expect_close,
    expect_text,
    export,
    forms,
    metric,
    write_data,
)

ADAMW = "--optimizer adamw --lr 0.003"
# The first steps overflow, and all stages must skip them.
FP16 = "--precision fp16 --loss-scale 1e7"
ZERO_BUBBLE = "--pipeline-schedule zero-bubble"


def blocks(dropout=0.0):
    """Tied weights, a mask for every block, a long skip and ignored labels."""

    def formula(m, tokens):
        mask = (tokens != 0).float()[..., None]
        x = first = m.embed(tokens)
        for block in m.blocks:
            x = x + m.drop(block(x)) * mask
        return F.linear(m.norm(x + first), m.embed.weight).transpose(1, 2)

    def block():
        return nn.Sequential(
            nn.LayerNorm(6), nn.Linear(6, 10), nn.Tanh(), nn.Linear(10, 6)
        )

    model = Model(
        formula,
        embed=nn.Embedding(7, 6),
        blocks=nn.ModuleList(block() for _ in range(4)),
        norm=nn.LayerNorm(6),
        drop=nn.Dropout(dropout),
    )
    return model, sequences(model)


def certificate():
    return json.loads(Path("train.src/certificate.json").read_text())


def outcome(h):
    h.start("--steps 20 --save saved --check-replicas")
    return {"losses": metric("loss"), **load_file("saved/parameters.safetensors")}


def expect_alike(found, expected, tolerance=1e-5):
    assert found.keys() == expected.keys()
    for name, values in expected.items():
        error = np.linalg.norm(np.subtract(found[name], values))
        assert error <= tolerance * np.linalg.norm(values), (name, error)


def expect_like(h, flags, reference, plans, tolerance=1e-5):
    h.compile(f"{flags} {reference}")
    expected = outcome(h)
    for plan in plans:
        h.compile(f"{flags} {plan}")
        expect_alike(outcome(h), expected, tolerance)
    return expected


@forms("cpu", full="cpu-plans cuda")
def test_one_rank(h):
    """Twenty steps of AdamW with dropout and clipping, as threads and by MPI."""
    blocks(dropout=0.2)
    flags = f"{ADAMW} --clip-norm 0.5"
    plans = [
        "--ranks 4 --pipeline 2 --micro-batch 2",
        f"--ranks 3 --pipeline 2 --micro-batch 2 {ZERO_BUBBLE}",
    ]
    expected = expect_like(h, flags, "", plans)
    for ranks, plan in zip((4, 3), plans, strict=True) if h.full else ():
        h.compile(f"{flags} {plan}")
        h.launcher = ["mpirun", "--oversubscribe", "-np", ranks]
        expect_alike(outcome(h), expected)
        h.launcher = []


@forms(full="cpu-plans")
def test_schedules(h):
    blocks(dropout=0.2)
    expect_like(
        h,
        ADAMW,
        "",
        [
            "--ranks 3 --pipeline 3 --micro-batch 1 --pipeline-schedule gpipe",
            "--ranks 3 --pipeline 3 --micro-batch 13",
            "--ranks 3 --pipeline 3 --micro-batch 2 --pipeline-warmup 2",
            "--ranks 2 --pipeline 4 --micro-batch 2",
            "--ranks 2 --pipeline 3 --micro-batch 3 --pipeline-placement ends",
            f"--ranks 2 --pipeline 4 --micro-batch 1 --pipeline-placement v "
            f"{ZERO_BUBBLE}",
            "--ranks 4 --pipeline 2 --micro-batch 2 --overlap off",
        ],
    )


@forms(full="cpu-plans")
def test_inside_stages(h):
    blocks(dropout=0.2)
    expect_like(
        h,
        ADAMW,
        "",
        [
            "--ranks 4 --pipeline 2 --micro-batch 2 --zero 1 --clip-norm 99",
            f"--ranks 4 --pipeline 4 --pipeline-placement v --micro-batch 2 "
            f"--zero 2 {ZERO_BUBBLE}",
            "--ranks 5 --pipeline 2 --micro-batch 1 --zero 3 --recompute *",
            "--grid 2:model --pipeline 2 --micro-batch 3 --recompute *",
        ],
    )


@forms(full="cpu-plans cuda")
def test_options(h):
    """What changes the results changes them as it does without stages."""
    blocks()
    stages = ["--ranks 3 --pipeline 3 --micro-batch 4"]
    for flags, tolerance in (
        ("--lora all-linear=2 --frozen-type nf4", 1e-5),
        ("--lora all-linear=2 --precision bf16 --frozen-type fp32", 1e-2),
        ("--freeze * --unfreeze blocks.3* --clip-norm 0.1", 1e-5),
        (FP16 if h.target == "cuda" else "--precision bf16", 1e-2),
        # Adam would magnify the rounding of gradients that are near zero.
        ("--comm-precision bf16 --optimizer sgd", 1e-2),
    ):
        expect_like(h, f"{ADAMW} {flags}", "--micro-batch 4", stages, tolerance)


@forms(full="cpu-plans")
def test_gossip(h):
    """With equal trip counts, replicas get the same samples as without stages."""
    blocks()
    expect_like(
        h,
        f"{ADAMW} --sync gossip --micro-batch 4",
        "--ranks 2",
        ["--ranks 4 --pipeline 2"],
    )


@forms("cpu", full="cpu-plans cuda")
def test_pytorch(h):
    """Training, evaluation and prediction of a convolutional network."""
    middle = (nn.ReLU(), nn.Conv2d(4, 4, 3, padding=1))
    model, x, labels = classifier(*middle)
    for plan in h.plans(
        "--ranks 3 --pipeline 3",
        "--grid 2:domain --pipeline 2 --micro-batch 5",
        "--pipeline 2 --pipeline-widths 2,3 --micro-batch 2",
    ):
        h.compile(plan)
        h.expect_training(
            model, lambda m, r: F.cross_entropy(m(x[r]), labels[r]), 13, 3
        )
        h.expect_evaluation(F.cross_entropy(model(x), labels))
        h.start("--epochs 0 --predict y.npy")
        expect_close(np.load("y.npy"), model(x).detach(), "predictions")
        h.start("--steps 2 --debug-collectives")


@forms(full="cpu-plans")
def test_batch_norm(h):
    """Each forward call finds the statistics that the one before has left."""
    between = (nn.Tanh(), nn.Conv2d(4, 4, 1, bias=False))
    classifier(nn.BatchNorm2d(4), *between, nn.BatchNorm2d(4), batch=14)
    expect_like(
        h,
        "--lr 0.01",
        "--micro-batch 4",
        [
            "--ranks 3 --pipeline 3 --micro-batch 4",
            "--ranks 4 --pipeline 2 --micro-batch 2 --pipeline-schedule gpipe",
        ],
        1e-4,
    )


@forms(full="cpu-plans")
def test_own_loss(h):
    """A loss that divides by a count, and one whose samples mix."""
    x, labels = randn(14, 5), randint(3, (14,))
    labels[:3] = -100
    write_data(x=x, labels=labels)

    def contrastive(m, x, y):
        z = m.b(m.a(x).tanh()) * y.sign()[:, None]
        return F.cross_entropy(z @ z.T, torch.arange(7))

    for formula in (
        lambda m, x, y: F.cross_entropy(m.b(m.a(x).tanh()), y),
        contrastive,
    ):
        model = Model(formula, a=nn.Linear(5, 4), b=nn.Linear(4, 3))
        export(model, {"x": x, "labels": labels}, 7, training=TRAINING)
        h.compile("--loss output:y --ranks 2 --pipeline 2")
        h.expect_training(model, lambda m, r: m(x[r], labels[r]), 7, 2)


@forms("cpu", full="cpu-plans")
def test_counts(h):
    """Memory follows the micro-batches that are alive, and not their number."""
    layers = [m for _ in range(4) for m in (nn.Linear(64, 64), nn.Tanh())]
    axes = {"x": {0: "batch"}}
    export(nn.Sequential(*layers), {"x": randn(4, 64)}, 4, dynamic_axes=axes)

    def arenas(flags):
        said = h.lower(f"--micro-batch 8 {ADAMW} {flags}")
        return [each["arena"] for each in certificate()["classes"]], said

    (whole,), _ = arenas("--batch 256")
    few, said = arenas("--batch 256 --ranks 4 --pipeline 4")
    expect_text(said, "4 stages")
    assert max(few) < 0.4 * whole, (few, whole)
    many, _ = arenas("--batch 2048 --ranks 4 --pipeline 4")
    assert many == few, (many, few)
    gpipe, _ = arenas("--batch 256 --ranks 4 --pipeline 4 --pipeline-schedule gpipe")
    assert gpipe[0] - few[0] >= (32 - 4) * 8 * 64 * 4, (gpipe, few)
