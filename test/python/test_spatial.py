# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Models of images and volumes export as they are, and train as in PyTorch."""

import onnx
import onnxruntime
import pytest
import torch
from harness import run
from one_step import Scored, expect_step, export_scored
from partita_torch import InputError, export
from torch import nn
from torch.nn import functional


def expect_loss(module, x, labels):
    session = onnxruntime.InferenceSession("model.onnx")
    inputs = {"x": x.numpy(), "labels": labels.numpy()}
    expected = module(x, labels).item()
    assert session.run(None, inputs)[0] == pytest.approx(expected, rel=1e-5)


SEA = torch.arange(30).reshape(5, 6) % 3 > 0
MASKED_LOSSES = {
    "mean": lambda p, y: (p - y)[y > 0].square().mean(),
    "sum": lambda p, y: (2 * p[y > 0] - y[y > 0]).abs().sum(),
    "cells": lambda p, y: functional.mse_loss(p[..., SEA], y[..., SEA]),
    "rows": lambda p, y: p[y[:, :, :, 0] > 0].exp().log().mean(),
    "select": lambda p, y: p.masked_select(y < 0).mean(),
    "logits": lambda p, y: functional.binary_cross_entropy_with_logits(
        p[:, :, SEA], y.sigmoid()[:, :, SEA]
    ),
}


@pytest.mark.parametrize("name", MASKED_LOSSES)
def test_loss_over_a_selection(name):
    module = Scored(nn.Conv2d(2, 2, 1), MASKED_LOSSES[name])
    x, labels = torch.randn(2, 3, 2, 5, 6)
    export_scored(module, x[:2], labels[:2])
    assert b"NonZero" not in onnx.load("model.onnx").SerializeToString()
    expect_loss(module, x, labels)


def test_missing_values_stay_out_of_gradients():
    def loss(p, y):
        return (p - y)[~y.isnan()].square().mean()

    x, labels = torch.randn(2, 2, 2, 7, 6)
    labels[labels > 0.5] = torch.nan
    module = Scored(nn.Conv2d(2, 2, 3, padding=1), loss)
    flags = "--grid", "2:domain", "--micro-batch", 1
    expect_step(module, x, labels, *flags, run_flags=["--allow-non-finite"])


@pytest.mark.parametrize(
    "layer, shape",
    [
        (nn.Conv3d(2, 4, 3, 2, 1, groups=2, bias=False), (2, 5, 6, 7)),
        (nn.Conv3d(2, 4, 3, padding="same", bias=False), (2, 5, 6, 7)),
        (nn.AdaptiveAvgPool1d(4), (2, 7)),
        (nn.AdaptiveAvgPool2d((6, None)), (2, 4, 9)),
        (nn.AdaptiveAvgPool3d((2, 3, 4)), (2, 5, 6, 7)),
    ],
)
def test_layer(layer, shape):
    module, x = Scored(layer, functional.mse_loss), torch.randn(3, *shape)
    labels = torch.randn_like(layer(x))
    export_scored(module, x, labels)
    expect_loss(module, x, labels)


def test_adaptive_pooling_does_not_grow_with_the_image():
    counts = set()
    for size in 16, 64:
        export(nn.AdaptiveAvgPool2d(6), torch.ones(2, 1, size, size), "a.onnx")
        counts.add(len(onnx.load("a.onnx").graph.node))
    assert len(counts) == 1


def test_export_keeps_shared_lists():
    class Writer(nn.Linear):
        def forward(self, x):
            self.heads[0] = super().forward(x)

    class Reader(nn.Module):
        def __init__(self):
            super().__init__()
            self.writer = Writer(3, 3)
            self.heads = self.writer.heads = [torch.zeros(2, 3)]

        def forward(self, x):
            self.writer(x)
            return self.heads[0]

    module = Reader()
    heads, first = module.heads, module.heads[0]
    export(module, torch.ones(2, 3), "model.onnx")
    assert module.heads is module.writer.heads is heads
    assert heads[0] is first


def test_a_refused_model_is_not_computed():
    class Branch(nn.Linear):
        def forward(self, x):
            assert type(x) is not torch.Tensor, "it runs on real values"
            return x * float(super().forward(x).sum())

    with pytest.raises(InputError, match="a branch or a shape depends"):
        export(Branch(3, 3), torch.ones(2, 3), "model.onnx")


def test_a_norm_of_one_value_is_refused():
    net = nn.Sequential(nn.AdaptiveAvgPool2d(1), nn.BatchNorm2d(2))
    x = torch.randint(2, (1, 2, 4, 4))
    export_scored(Scored(net, lambda p, y: (p - y).mean()), x / 1, x / 1)
    command = "partita compile model.onnx --loss output:loss --batch 1 -o train"
    said = run(command, status=1)
    assert "batch norm sees one value of each channel" in said


def test_a_resize_is_not_taken_for_a_linear_layer():
    resize = nn.Upsample(scale_factor=2, mode="bilinear")
    for last, is_advised in (resize, False), (nn.Linear(8, 8), True):
        net = nn.Sequential(nn.Conv2d(3, 5, 1), last)
        export(net, torch.ones(2, 3, 8, 8), "model.onnx")
        said = run("partita lint model.onnx --batch 1")
        assert ("--class-axis" in said) == is_advised
