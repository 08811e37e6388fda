# ===- test_zero - sharded optimizer state, gradients and parameters ------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""--zero against PyTorch and one rank; its memory and traffic."""

import json
import shutil
from itertools import product
from pathlib import Path

import numpy as np
import torch.nn.functional as F
from resumable import mpirun, write_network
from test_accumulation import UNEVEN, certificate, classifier, tagger
from test_checkpoints import build, expect_all_pairs, expect_bit_equal_resume
from test_clipping import expect_clipped, images
from test_recipes import (
    Reference,
    adapters_and_head,
    language_model,
    llama,
    named,
)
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

SMALL_BUCKETS = "--bucket-size 256"


@forms("cpu", full="cpu-plans")
def test_plans(h):
    model, x, labels = classifier()
    for plan in h.plans(
        f"--zero 3 {UNEVEN} --micro-batch 2,3,1 --state-shares 1,9,4",
        "--zero 1 --ranks 3 --micro-batch 2,1,4",
        "--zero 2 --ranks 2",
        "--zero 2 --ranks 4 --micro-batch 1 --overlap off",
        "--zero 3 --ranks 2 --micro-batch 2 --overlap off",
        "--zero 3 --ranks 3 --overlap-steps off",
        "--zero 3 --grid d=3 --split *=batch:d=6/0/7",
        "--zero 2 --grid d=3 --split *=batch:d=0/6/7 --micro-batch 4",
        "--zero 3 --grid 2x2 --micro-batch 2",
        "--zero 3 --grid 6x2 --state-shares 1,2,3,4,5,6,7,8,9,1,2,3",
        "--zero 2 --grid 2x2:paper --micro-batch 2",
        "--zero 3 --grid 3:domain --micro-batch 4",
        "--zero 1 --ranks 4 --zero-group 2 --micro-batch 1",
        "--zero 3 --ranks 6 --zero-group 3 --state-shares 1,2,3,3,2,2",
        "--zero 2 --ranks 4 --zero-group 2 --micro-batch 2 --overlap off",
        "--zero 3 --ranks 2 --sync 0.weight=parameter_server --servers 1",
        "--ranks 2 --sync 0.weight=zero2 --sync 3.weight=zero3",
    ):
        h.compile(f"{plan} {SMALL_BUCKETS}")
        h.expect_training(
            model, lambda m, r: F.cross_entropy(m(x[r]), labels[r]), 13, 3
        )
        h.expect_evaluation(F.cross_entropy(model(x), labels))
        h.start("--epochs 0 --predict y.npy")
        expect_close(np.load("y.npy"), model(x).detach(), "predictions")
        h.start("--steps 2 --debug-collectives")
        model.zero_grad()
        F.cross_entropy(model(x[:13]), labels[:13]).backward()
        for name, found in h.gradients().items():
            expect_close(found, model.get_parameter(name).grad, name)


@forms("cpu", full="cuda-plans")
def test_unequal_shares(h):
    """Twenty AdamW steps are those of one rank."""
    tagger(dropout=0.2)
    adamw = f"--optimizer adamw --lr 0.01 {SMALL_BUCKETS}"

    def losses(flags):
        h.compile(f"{adamw} {flags}")
        h.start("--steps 20 --check-replicas")
        return metric("loss")

    expected = losses("")
    assert len(expected) == 20
    if h.target == "cpu":
        h.launcher = mpirun(3).split()
    for stage in (0, 1, 2, 3):
        flags = f"--zero {stage} {UNEVEN} --micro-batch 1,3,2"
        found = losses(f"{flags} --state-shares 5,1,2")
        np.testing.assert_allclose(found, expected, rtol=1e-5)
    h.launcher = []


@forms("cpu", full="cpu-plans cuda-plans")
def test_clipping(h):
    model, loss_of = images()
    for plan in h.plans(
        "--zero 2 --ranks 4 --zero-group 2 --micro-batch 2",
        "--zero 1 --ranks 4 --zero-group 2",
        "--zero 1 --ranks 3 --state-shares 1,2,3",
        "--zero 3 --grid 2x2 --overlap off",
    ):
        h.compile(f"--clip-norm 0.5 {plan} {SMALL_BUCKETS}")
        expect_clipped(h, model, loss_of, 0.5)


@forms("cuda", full="cuda-plans")
def test_mixed_precision(h):
    model, loss_of = images()
    for plan, tolerance in h.plans(
        ("fp16 --zero 3 --ranks 2 --micro-batch 4", 3e-3),
        ("fp16 --zero 1 --ranks 3", 3e-3),
        ("bf16 --zero 3 --grid 2x2", 2e-2),
        ("bf16 --zero 2 --ranks 2", 2e-2),
    ):
        h.compile(f"--clip-norm 0.5 --precision {plan}")
        expect_clipped(h, model, loss_of, 0.5, tolerance=tolerance)


@forms("cpu", full="cpu-plans")
def test_complete_gradients(h):
    """Stage 1 divides a whole gradient at the end, and later ones count ahead."""
    x, labels = randn(14, 200), randint(30, (14,))
    labels[:3] = -100
    model = Model(
        lambda m, x, y: F.cross_entropy(m.fc(x), y), fc=nn.Linear(200, 30)
    )
    export(model, {"x": x, "labels": labels}, 7)
    write_data(x=x, labels=labels)
    flags = "--loss output:y --micro-batch 1 --ranks"
    for plan in h.plans(
        "2 --zero 3 --state-shares 1,3",
        "3 --zero 1 --clip-norm 100",
        "4 --zero 2 --zero-group 2 --overlap off",
    ):
        h.compile(f"{flags} {plan}")
        h.expect_training(model, lambda m, r: m(x[r], labels[r]), 7, 2)
    kept = []
    for stage in (0, 1, 3):
        h.lower(f"{flags} 2 --optimizer adam --zero {stage}")
        kept.append(certificate()["classes"][0]["persistent"] / (4 * 6030))
    # Stage 1 halves two moments, and stage 3 also the weights and one gradient.
    assert abs(kept[0] - kept[1] - 1) < 0.05 and abs(kept[2] / 2 - 1) < 0.05, kept


@forms(full="cpu-plans")
def test_llama_recipe(h):
    reference = Reference(*llama(), lambda name: {})
    for plan in (
        "--zero 3 --ranks 3 --micro-batch 1",
        "--zero 2 --grid 2x2 --micro-batch 2",
        "--zero 3 --grid 2x2 --bucket-size 1K",
    ):
        reference.check(h, f"--loss causal_lm {plan}")
    reference.check_export()


@forms(full="cpu-plans")
def test_gpt2_lora(h):
    """Frozen and tied weights are sharded too."""
    model, *data = language_model("gpt2")
    linear = named(model, r"c_attn\.weight")
    reference = Reference(
        model, *data, adapters_and_head, dict.fromkeys(linear, 4), linear
    )
    for plan in ("--ranks 3 --micro-batch 1", "--grid 2x2"):
        reference.check(h, f"--loss causal_lm --lora c_attn=2 --zero 3 {plan}")
    reference.check_export()


@forms("cpu", full="cpu-plans cuda-plans")
def test_checkpoints(h):
    write_network()
    flags = h.plans(
        "--zero 3 --ranks 3 --state-shares 4,1,2",
        "--zero 2 --ranks 4 --zero-group 2",
        "--zero 1 --grid a=2,b=2 --split /5/*=model.in:a,batch:b",
    )
    programs = [
        build(h, f"plan{i}", f"{plan} --freeze 0.weight")
        for i, plan in enumerate([*flags, "--ranks 1"])
    ]
    expect_all_pairs(programs)
    if h.full and h.target == "cpu":
        expect_bit_equal_resume(mpirun(3) + "./plan0", "processes")


def deep_network():
    """Returns the bytes of its parameters."""
    layers = [m for _ in range(40) for m in (nn.Linear(128, 128), nn.Tanh())]
    model = nn.Sequential(*layers)
    x = randn(24, 128)
    export(model, {"x": x}, 24)
    write_data(x=x, labels=randint(128, (24,)))
    return 4 * sum(p.numel() for p in model.parameters())


@forms("cpu", full="cpu-plans")
def test_counts(h):
    """The table of Rajbhandari et al. for fp32 Adam, on four ranks."""
    size, ranks = deep_network(), 4

    def memory():
        return [(c["persistent"], c["arena"]) for c in certificate()["classes"]]

    for stage, steps in product((0, 1, 2, 3), h.plans(3, 1)):
        h.compile(
            f"--zero {stage} --ranks {ranks} --optimizer adam --lr 1e-4 "
            f"--micro-batch {6 // steps} --bucket-size 64K"
        )
        sharded = (0, 2, 3, 4)[stage]
        state = size * (4 - sharded + sharded / ranks)
        for persistent, arena in memory():
            assert abs(persistent / state - 1) < 0.05, (persistent, state)
            # Activations and a few buckets, never the whole model.
            assert arena - persistent < size / 4, (arena, persistent)
        h.start("--steps 1")
        moved = (2, 2, steps + 1, 3 * steps)[stage] * size * (ranks - 1)
        (sent,) = metric("network_bytes_sent")
        assert abs(sent / moved - 1) < 0.05, (stage, sent, moved)

    h.lower("--zero 3 --ranks 3 --optimizer adam --state-shares 5,2,1")
    for (persistent, _), share in zip(memory(), (5, 2, 1), strict=True):
        assert abs(persistent / (4 * size * share / 8) - 1) < 0.05
    h.lower("--zero 3 --ranks 4 --optimizer adam --zero-group 2")
    assert abs(memory()[0][0] / (2 * size) - 1) < 0.05
    h.lower("--zero 3 --ranks 4 --freeze * --unfreeze 0.bias")
    assert abs(memory()[0][0] / (size / 4) - 1) < 0.05
    # A rank without samples takes part in all gathers, in little memory.
    h.lower(
        "--zero 3 --grid d=3 --split *=batch:d=12/0/12 --bucket-size 64K"
    )
    assert all(arena - kept < size / 4 for kept, arena in memory()), memory()


@forms("cpu")
def test_plan_files(h):
    classifier()
    flags = "--zero 3 --ranks 4 --zero-group 2 --state-shares 2,1,2,1"
    h.lower(f"{flags} --freeze 0.weight")
    first = Path("train.src/train.cpp").read_text()
    shutil.copy("train.src/plan.json", "plan.json")
    h.lower("--plan plan.json --freeze 0.weight")
    assert Path("train.src/train.cpp").read_text() == first
    h.lower("--plan plan.json --zero 0")
    assert "zero3" not in Path("train.src/plan.json").read_text()
    plan = {"version": 1, "zero": 2}
    Path("plan.json").write_text(json.dumps(plan))
    h.lower("--plan plan.json --ranks 2")
    expect_text(Path("train.src/plan.json").read_text(), "zero2")


@forms("cpu")
def test_refusals(h):
    classifier()
    for flags, status, text in (
        ("--zero 4", 2, "0|1|2|3|auto"),
        ("--zero 1 --ranks 2 --state-shares 1,0", 2, "from 1 to 4096"),
        ("--zero 1 --ranks 2 --state-shares 1,2,3", 1, "each of the 2 ranks"),
        ("--zero 1 --ranks 4 --zero-group 3", 1, "a divisor of --ranks"),
    ):
        expect_text(h.lower(flags, status), text)
