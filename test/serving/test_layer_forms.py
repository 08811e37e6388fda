# ===- test_layer_forms - other frameworks' spellings ----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Norms fuse and sequences split, however a framework has written them."""

import re
from pathlib import Path

from served_graph import Net, expect_step, lint, randn
from train_harness import expect_text, forms


def by_moments(net, x, axes, gamma, beta):
    mean = net.ReduceMean(x, axes)
    variance = net.Sub(net.ReduceMean(net.Mul(x, x), axes), net.Mul(mean, mean))
    root = net.Sqrt(net.Add(net.Max(variance, 0.0), 1e-3))
    scale = net.Mul(net.Reciprocal(root), gamma)
    return net.Add(net.Mul(net.Sub(x, mean), scale), beta)


def by_scale_and_shift(net, x, axes, gamma, beta):
    mean = net.ReduceMean(x, axes)
    variance = net.ReduceMean(net.Pow(net.Sub(x, mean), 2.0), axes)
    scale = net.Mul(net.Pow(net.Add(variance, 1e-3), -0.5), gamma)
    return net.Add(net.Mul(x, scale), net.Sub(beta, net.Mul(mean, scale)))


def rms_by_sum(net, x, count):
    mean = net.Div(net.ReduceSum(net.Mul(x, x), [3], keepdims=0), count)
    root = net.Sqrt(net.Add(net.Unsqueeze(mean, [3]), 1e-3))
    return net.Mul(x, net.Mul(net.Reciprocal(root), net.weight(6)))


@forms("cpu", full="cuda")
def test_norms(h):
    net = Net(x=["N", 3, 4, 6])
    w, y = net.weight, net.linear("x", 6, 6)
    y = by_moments(net, y, [3], w(6), w(6))
    y = by_scale_and_shift(net, y, [2], w(4, 1), w(4, 1))
    y = by_moments(
        net, net.Reshape(y, [0, 3, 4, 2, 3]), [1, 2, 4], w(2, 3), w(2, 3)
    )
    y = rms_by_sum(net, net.Reshape(y, [0, 3, 4, 6]), 6.0)
    y = by_scale_and_shift(net, y, [1, 2], w(6), w(6))
    # This one divides by n - 1, and so is no layer norm.
    rms_by_sum(net, y, 5.0)
    expect_step(h, net, x=randn(4, 3, 4, 6))
    expect_text(
        lint(), "fused       3 x layer norm", "fused       2 x group norm"
    )


def mlp(length, flattens):
    net, y = Net(x=["N", length, 8]), "x"
    for inputs, outputs in (8, 64), (64, 8):
        if flattens:
            y = net.Reshape(y, [-1, inputs])
        y = net.Reshape(net.linear(y, inputs, outputs), [-1, length, outputs])
        y = net.Tanh(y)
    return net


@forms("cpu", full="cuda")
def test_a_sequence_split_survives_flattening(h):
    def arena(flattens, plan="--grid 4:domain"):
        mlp(4096, flattens).save()
        said = h.lower(f"--batch 2 --loss mse {plan}")
        return re.search(r"arena [\d.]+ \w+", said)[0]

    assert arena(False) == arena(True)
    Path("train.src/plan.json").rename("plan.json")
    assert arena(False) == arena(True, "--plan plan.json")
    expect_step(h, mlp(7, True), flags="--grid 3:domain", x=randn(2, 7, 8))


@forms("cpu")
def test_layer_norm_by_batch_norm(h):
    """Keras 2 makes each token a channel, and computes its statistics."""
    net = Net(x=["N", 3, 6])
    x = net.Reshape(net.linear("x", 6, 6), [1, -1, 6, 1])
    mean = net.ReduceMean(x, [0, 2, 3])
    squares = net.ReduceSumSquare(net.Sub(x, mean), [0, 2, 3], keepdims=0)
    tokens = net.Shape(squares)
    y = net.BatchNormalization(
        x,
        net.Expand(1.0, tokens),
        net.Expand(0.0, tokens),
        net.Squeeze(mean, [0, 2, 3]),
        net.Div(squares, 6.0),
        epsilon=1e-3,
    )
    y = net.Mul(net.Reshape(y, [-1, 3, 6]), net.weight(6))
    net.linear(net.Add(y, net.weight(6)), 6, 2)
    expect_step(h, net, x=randn(4, 3, 6))
    expect_text(lint(), "fused       1 x layer norm")
