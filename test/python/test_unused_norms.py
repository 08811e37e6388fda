# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Batch norms that the loss does not use update their statistics all the same."""

import copy

import onnx
import partita_torch
import pytest
import torch
from safetensors.torch import load_file, save_file
from torch import nn
from torch.nn import functional as F
from train_harness import RATE, Model, expect_close, forms, run, write_data


def heads(m, x):
    """Each norm has a call that looks needless, in a way of its own."""
    h = m.trunk(x).tanh() + m.twice(x) * m.twice(x)
    m.second(m.first(m.side(h)).relu_())
    with torch.no_grad():
        m.trunk(x.flip(1))
    y = m.out(h) + torch.zeros_like(m.for_shape(h))
    # The two modes differ, so the compiler removes the other's operations.
    return y * (1 if m.training else 2), m.auxiliary(h)


def network(formula):
    names = "first", "second", "for_shape", "auxiliary", "twice"
    return Model(
        formula,
        trunk=nn.Sequential(nn.Linear(4, 4, bias=False), nn.BatchNorm1d(4)),
        side=nn.Linear(4, 4),
        out=nn.Linear(4, 4),
        **{name: nn.BatchNorm1d(4) for name in names},
    )


def expect_state(h, module, x, labels, micro_batch):
    """Compares every tensor of the state dict after two steps of 8 samples."""
    module = copy.deepcopy(module)
    for each in module.parameters():
        nn.init.normal_(each, 0.5, 0.3)
    save_file(module.state_dict(), "start.safetensors")
    h.start(
        "--steps 2 --weights start.safetensors --save saved --check-replicas"
    )
    optimizer = torch.optim.SGD(module.parameters(), RATE)
    for batch in torch.arange(16).split(8):
        optimizer.zero_grad()
        for rows in batch.split(micro_batch):
            loss = F.mse_loss(module(x[rows])[0], labels[rows])
            (loss * micro_batch / 8).backward()
        optimizer.step()
    run(
        *"partita export model.onnx --weights saved --format torch -o state".split()
    )
    saved = load_file("state")
    for name, wanted in module.state_dict().items():
        expect_close(saved[name], wanted, name, 1e-3)


@forms("cpu", full="cpu-plans cuda")
def test_statistics_move_as_in_pytorch(h):
    module, x, labels = network(heads), torch.randn(16, 4), torch.randn(16, 4)
    partita_torch.export(module, x[:8], "model.onnx", input_names=["x"])
    write_data(x=x, labels=labels)
    for plan, micro_batch in h.plans(
        ("--ranks 2", 8),
        ("--ranks 3 --zero 3", 8),
        ("--grid 2:model --recompute *", 8),
        ("--micro-batch 4", 4),
        ("--ranks 2 --pipeline 2 --micro-batch 4", 4),
    ):
        assert "warning" not in h.compile(f"--batch 8 --loss mse {plan}")
        expect_state(h, module, x, labels, micro_batch)


@pytest.mark.full
@forms("cpu")
def test_statistics_as_outputs_of_an_onnx_file(h):
    """ONNX itself says so by an output for the statistics alone."""
    module = Model(
        lambda m, x: (m.out(x), m.norm(x)),
        out=nn.Linear(4, 4),
        norm=nn.BatchNorm1d(4),
    )
    x, labels = torch.randn(16, 4), torch.randn(16, 4)
    torch.onnx.export(
        module,
        x[:8],
        "model.onnx",
        input_names=["x"],
        dynamo=False,
        do_constant_folding=False,
        training=torch.onnx.TrainingMode.TRAINING,
    )
    model = onnx.load("model.onnx")
    (norm,) = (x for x in model.graph.node if x.op_type == "BatchNormalization")
    model.graph.output[1].CopyFrom(
        onnx.helper.make_tensor_value_info(
            norm.output[1], onnx.TensorProto.FLOAT, [4]
        )
    )
    onnx.save(model, "model.onnx")
    write_data(x=x, labels=labels)
    h.compile("--loss mse --ranks 2")
    h.start("--steps 1 --save saved")
    found = load_file("saved/parameters.safetensors")["norm.running_mean"]
    # The export itself has moved the mean once.
    expect_close(found, 0.19 * x[:8].mean(0), "running mean")
