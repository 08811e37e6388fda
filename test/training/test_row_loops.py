# ===- test_row_loops - slices, concats and sums inside loops --------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""What lies between two matmuls is one kernel in each pass, and is right."""

import json
import re
import sys
from pathlib import Path

import pytest
import torch
import torch.nn.functional as F
from torch import nn
from train_harness import Model, expect_text, export, forms, run, write_data

BATCH, STEPS, LENGTH, FEATURES = 7, 2, 5, 6


def halves(y):
    gate, up = y.chunk(2, -1)
    return F.silu(gate) * up


def interleaved(y):
    """This is the activation of GPT-OSS."""
    gate, up = y[..., ::2].clamp(max=0.7), y[..., 1::2].clamp(-0.7, 0.7)
    return (up + 1) * gate * torch.sigmoid(1.702 * gate)


def quarters(y):
    i, f, g, o = y.chunk(4, -1)
    return o.sigmoid() * (f.sigmoid() + i.sigmoid() * g.tanh())


def unread_third(y):
    first, _, last = y.chunk(3, -1)
    return first * last.tanh()


def both_signs(y):
    return torch.cat([y.tanh(), (-y).exp()], -1)


GATES = {
    halves: (2, 1),
    interleaved: (2, 1),
    quarters: (4, 1),
    unread_third: (3, 1),
    both_signs: (1, 2),
}


def prepare(gates, width):
    """Exports a residual layer for each gate, and returns the model and its loss."""

    def formula(m, x):
        for gate, up, down in zip(gates, m.ups, m.downs, strict=True):
            x = x + down(gate(up(x)))
        return x

    sizes = [[parts * width for parts in GATES[gate]] for gate in gates]
    model = Model(
        formula,
        ups=nn.ModuleList(nn.Linear(FEATURES, read) for read, _ in sizes),
        downs=nn.ModuleList(nn.Linear(made, FEATURES) for _, made in sizes),
    )
    x, target = torch.randn(2, STEPS * BATCH, LENGTH, FEATURES)
    export(model, {"x": x}, BATCH, dynamo=True)
    write_data(x=x, labels=target)
    return model, lambda m, rows: F.mse_loss(m(x[rows]), target[rows])


@pytest.mark.parametrize(
    "width", [20, pytest.param(17, marks=pytest.mark.full)]
)
@forms("cpu cuda", full="cpu-plans cuda-plans")
def test_gates(h, width):
    """GPUs take 20 columns in groups of four, and 17 one by one."""
    model, loss_of = prepare(list(GATES), width)
    for flags in h.plans(
        "--ranks 2",
        "",
        "--ranks 3 --micro-batch 2 --zero 3",
        "--grid d=3 --split *=batch:d=4/0/3",
        "--grid 2:domain",
        "--grid 2:model",
        "--recompute * --row-slice 4",
        "--pipeline 3 --micro-batch 3 --pipeline-schedule zero-bubble",
    ):
        h.compile(f"--batch {BATCH} --loss mse {flags}")
        h.expect_training(model, loss_of, BATCH, STEPS)


@forms(full="cpu cuda")
def test_gates_in_bf16(h):
    model, loss_of = prepare([halves, quarters, unread_third, both_signs], 20)
    loss_of(model, slice(BATCH)).backward()
    h.compile(f"--batch {BATCH} --loss mse --precision bf16 --ranks 2")
    found = h.gradients()
    for name, parameter in model.named_parameters():
        error = torch.tensor(found[name]) - parameter.grad
        assert error.norm() <= 0.03 * parameter.grad.norm(), name


@pytest.mark.parametrize("gate", GATES)
@pytest.mark.parametrize("precision", ["fp32", "bf16"])
def test_one_kernel_in_each_pass(gate, precision):
    prepare([gate], 20)
    text = run(
        *f"partita compile model.onnx --batch {BATCH} --loss mse".split(),
        *f"--target cuda --precision {precision} --emit=schedule".split(),
    )
    step = next(f for f in text.split("func.func") if "phase<step>" in f)
    kernels = re.findall(r'spmd\.launch "([\w.]+)"', step)
    assert kernels.count("nn.fused_rows") == 2, kernels
    assert not {"nn.slice", "nn.concat", "nn.pad"} & set(kernels)


def test_a_launch_lists_whole_operands_and_is_priced_by_its_columns():
    """partita profile allocates the operands that a launch lists."""
    prepare([unread_third], 20)
    Path("card.yaml").write_text("groups: [{nodes: 1, devices: 1, kind: h100}]")
    run(
        *f"partita simulate model.onnx --batch {BATCH} --loss mse".split(),
        *["--machine=card.yaml", "--kernels=prices.jsonl"],
    )
    prices = map(json.loads, Path("prices.jsonl").read_text().splitlines())
    (forward,) = (x for x in prices if "tanh" in x["launch"].get("params", {}))
    launch = forward["launch"]
    assert launch["inputs"] == [f"{BATCH}x{LENGTH}x60"]
    assert launch["params"]["columns"] == [40]
    # The loop also saves the two factors for the backward pass.
    assert launch["outputs"] == 3 * [f"{BATCH}x{LENGTH}x20"]
    assert forward["bytes"] == 4 * BATCH * LENGTH * (40 + 3 * 20)


@pytest.mark.requires("gcc-x86")
@forms(full="cpu")
def test_loops_use_vectors(h):
    """A trained scale behind a ReLU makes a loop write the signs as bools."""

    def formula(m, x):
        x = m.scale * (m.up(x) * m.gain + 1).relu()
        return m.down(interleaved(m.mid(x)))

    model = Model(
        formula,
        up=nn.Linear(FEATURES, 32),
        mid=nn.Linear(32, 64),
        down=nn.Linear(32, FEATURES),
        gain=nn.Parameter(torch.ones(32)),
        scale=nn.Parameter(torch.ones(1)),
    )
    export(model, {"x": torch.randn(BATCH, LENGTH, FEATURES)}, BATCH)
    h.lower(f"--batch {BATCH} --loss mse")
    tests = Path(__file__).resolve().parents[1]
    checker = tests / "codegen/Inputs/check_vector_loops.py"
    run(
        sys.executable,
        checker,
        tests.parent / "runtime/include",
        "train.src/train.cpp",
    )
    expect_text(
        Path("train.src/train.cpp").read_text(), "<std::uint8_t *>", "void rows"
    )
