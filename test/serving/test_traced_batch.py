# ===- test_traced_batch - files with a fixed batch ------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""A file that was traced at one batch trains at another."""

import re

import numpy as np
import pytest
import torch
from served_graph import INT64, Net, expect_step, lint, randn
from train_harness import expect_text, Model, export, forms, run, write_data


def attention(net, batch=1):
    """The heads are merged with the batch, and a -1 would hide a wrong guess."""

    def heads():
        y = net.Reshape(net.linear("x", 8, 8), [batch, -1, 4, 2])
        return net.Reshape(
            net.Transpose(y, perm=[0, 2, 1, 3]), [4 * batch, -1, 2]
        )

    scores = net.MatMul(heads(), net.Transpose(heads(), perm=[0, 2, 1]))
    y = net.Reshape(net.MatMul(net.Softmax(scores), heads()), [batch, 4, 3, 2])
    net.Reshape(net.Transpose(y, perm=[0, 2, 1, 3]), [batch, 3, 8])


def class_token(net):
    net.linear(net.Concat(net.weight(1, 1, 8), "x", axis=1), 8, 2)


def without_the_batch(net):
    y = net.Gemm(net.Gather("x", 0), net.weight(8, 4), net.weight(4))
    y = net.Div(y, net.ReduceL2(y, keepdims=0))
    y = net.Concat(net.CumSum(y, 0), net.weight(2, 4), axis=0)
    y = net.Slice(net.Pad(y, [1, 0, 0, 1]), [1], [5], [0])
    net.Unsqueeze(net.MatMul(net.weight(2, 4), net.Softmax(y, axis=0)), [0])


def own_indices(net):
    y = net.Squeeze(net.linear("x", 8, 5), [0])
    best = net.ArgMax(
        net.Slice(net.Squeeze("x", [0]), [0], [3], [1]), keepdims=0
    )
    y = net.Add(net.Gather(y, best), net.Gather(net.weight(3, 5), best))
    columns = net.Gather(net.weight(5, 3), best, axis=1)
    y = net.ScatterND(
        y, net.Unsqueeze(best, [1]), net.Transpose(columns), reduction="add"
    )
    net.Unsqueeze(y, [0])


def own_filters(net):
    filters = net.Reshape(net.linear("x", 8, 2), [3, 1, 2])
    y = net.Conv(net.Reshape("x", [3, 1, 8]), net.weight(1, 1, 3))
    net.Reshape(net.Conv(y, filters), [1, -1])


def time_first(net):
    x = net.Transpose("x", perm=[1, 0, 2])
    weights = net.weight(1, 8, 8), net.weight(1, 8, 2), net.weight(1, 16)
    y = net.LSTM(x, *weights, "", net.weight(1, 1, 2), hidden_size=2)
    net.Reshape(net.linear(net.Squeeze(y, [1]), 2, 2), [1, 6])


@pytest.mark.parametrize(
    "build",
    [
        attention,
        class_token,
        without_the_batch,
        own_indices,
        own_filters,
        time_first,
    ],
)
@forms("cpu", full="cpu-plans cuda")
def test_one_sample(h, build):
    net = Net(x=[1, 3, 8])
    build(net)
    for batch, plan in h.plans((4, ""), (3, ""), (7, "--micro-batch 2")):
        if plan and build is own_filters:
            said = h.lower(f"--batch {batch} --loss mse {plan}", status=1)
            expect_text(said, "'Conv5'", "leave out --micro-batch")
        else:
            expect_step(h, net, flags=plan, x=randn(batch, 3, 8))


@forms("cpu")
def test_two_samples(h):
    one, two = Net(x=[1, 3, 8]), Net(x=[2, 3, 8])
    for batch, net in enumerate((one, two), 1):
        np.random.seed(0)
        attention(net, batch)
    expect_step(h, one, file=two.model(), x=randn(5, 3, 8))


@forms("cpu")
def test_each_sample_draws_for_itself(h):
    net = Net()
    y = net.Gather(net.weight(2, 4), net.input("x", [1], INT64))
    net.Add(y, net.RandomUniform(shape=[1, 4]))
    net.save()
    write_data(x=np.zeros(4, "i8"))
    h.compile("--batch 4 --loss mse")
    h.start("--predict out.npy")
    assert len(np.unique(np.load("out.npy"))) == 16


@pytest.mark.parametrize("grid", ["2", "2:model", "2:domain"])
def test_the_cost_is_that_of_a_free_batch(grid):
    layer = torch.nn.TransformerEncoderLayer(64, 4, 128, 0, batch_first=True)
    model = Model(lambda m, x: m.layer(x), layer=layer)
    x = torch.randn(4, 32, 64)

    def figures():
        command = f"partita compile model.onnx --batch 4 --loss mse --grid {grid} --emit schedule"
        program = run(*command.split())
        arena = int(re.search(r"arena_bytes = (\d+)", program)[1])
        fused = re.findall("^.*fused .*", lint(), re.M)
        return fused, program.count("spmd.launch"), arena

    export(model, dict(x=x), 4)
    fused, launches, arena = figures()
    torch.onnx.export(
        model,
        x[:1],
        "model.onnx",
        dynamo=False,
        training=torch.onnx.TrainingMode.TRAINING,
    )
    traced = figures()
    assert traced[0] == fused
    assert traced[1] <= launches and traced[2] <= arena
