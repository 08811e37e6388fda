# ===- test_idle_weights - weights that stay or move unexpectedly ----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""What is listed as trained moves, and what is frozen stays, or it is refused."""

import numpy as np
import pytest
from served_graph import Net, lint, randn
from train_harness import expect_text

WITHOUT_GRADIENT = {
    "round": lambda net, y: net.Round(y),
    "floor": lambda net, y: net.Floor(y),
    "ceil": lambda net, y: net.Ceil(y),
    "sign": lambda net, y: net.Sign(y),
    "lost detach": lambda net, y: net.Add(y, net.Sub(net.Round(y), y)),
    "codebook": lambda net, y: net.Add(
        y,
        net.Sub(
            net.Gather(net.weight(4, 4), net.ArgMax(y, axis=1, keepdims=0)), y
        ),
    ),
}


def codec(between):
    net = Net(x=["N", 4])
    code = net.MatMul("x", net.weight(4, 4, name="encoder"))
    net.MatMul(between(net, code), net.weight(4, 2, name="decoder"))
    net.save()


@pytest.mark.parametrize("kind", WITHOUT_GRADIENT)
def test_a_gradient_that_is_always_zero(kind):
    codec(WITHOUT_GRADIENT[kind])
    expect_text(lint(status=1), "the gradient of 'encoder' is always 0")
    assert "warning" not in lint("--freeze encoder")
    lint("--no-strict")


def test_another_path_has_a_gradient():
    codec(lambda net, y: net.Sub(y, net.Floor(y)))
    assert "warning" not in lint()


def test_a_product_with_zero_has_lost_nothing():
    codec(lambda net, y: net.Add(net.Mul(y, 0.0), "x"))
    assert "warning" not in lint()


@pytest.mark.parametrize("momentum", [0.9, 1.0])
def test_statistics_that_cannot_move(momentum):
    net = Net(opset=9, x=["N", 4])
    statistics = net.stored(randn(4)), net.stored(1 + np.random.rand(4))
    affine = net.weight(4), net.weight(4)
    x = net.linear("x", 4, 4)
    net.BatchNormalization(x, *affine, *statistics, momentum=momentum)
    net.save()
    said = lint("--batch-norm global", status=int(momentum == 1))
    assert ("momentum of 1" in said) == (momentum == 1)
    lint("--batch-norm global --no-strict")
    assert "momentum" not in lint()


def chain(*names, beside=""):
    net, y = Net(x=["N", 4]), "x"
    for name in names:
        y = net.Tanh(net.MatMul(y, net.weight(4, 4, name=name)))
    if beside:
        net.Add(y, net.MatMul("x", net.weight(4, 4, name=beside)))
    net.save()


def test_freeze_names_the_layers_that_it_skips():
    first, last = "backbone.0.weight", "backbone.3.weight"
    chain("stem", first, "462", "onnx::MatMul_7", last, "head", beside="side")
    said = lint("--freeze backbone", 1)
    expect_text(said, "does not match '462', 'onnx::MatMul_7', which")
    assert "warning" not in lint(
        "--freeze backbone --freeze 462 --unfreeze onnx*"
    )


def test_a_pattern_may_alternate_on_purpose():
    chain("blocks.0.attn.w", "blocks.0.mlp.w", "blocks.1.attn.w", "head")
    assert "warning" not in lint("--freeze attn")
    chain("0.norm", "1.w", "2.norm", "3.w")
    assert "warning" not in lint("--freeze norm")
