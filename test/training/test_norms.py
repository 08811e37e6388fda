# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Norms behind convolutions, and their statistics across ranks."""

from pathlib import Path

import pytest
import torch
import torch.nn.functional as F
from safetensors.numpy import load_file
from torch import nn
from train_harness import expect_close, export, forms, write_data

TRAINING = dict(training=torch.onnx.TrainingMode.TRAINING)


@forms("cpu cuda", full="cpu-plans cuda-plans")
def test_biases_before_norms(h):
    model = nn.Sequential(
        *(nn.Conv2d(2, 4, 3, padding=1), nn.BatchNorm2d(4), nn.Tanh()),
        *(nn.Conv2d(4, 4, 1), nn.InstanceNorm2d(4, affine=True), nn.Tanh()),
        *(nn.Conv2d(4, 4, 1), nn.GroupNorm(2, 4), nn.Conv2d(4, 3, 1)),
    )
    x, labels = torch.randn(8, 2, 7, 5), torch.randn(8, 3, 7, 5)
    export(model, dict(x=x), 4, **TRAINING)
    write_data(x=x, labels=labels)
    of_batch = model[0](x[:4]).mean((0, 2, 3)).detach()
    running = model[1].running_mean.lerp(of_batch, 0.1)
    for plan in h.plans(
        "--grid 3:domain",
        "--ranks 3 --zero 3",
        "--ranks 5",
        "--pipeline 3 --micro-batch 4",
        "--grid 2:model",
        "--grid 2:domain --recompute *",
    ):
        h.compile(f"--loss mse {plan}")
        h.expect_training(
            model, lambda m, rows: F.mse_loss(m(x[rows]), labels[rows]), 4, 2
        )
        h.start("--steps 1 --save saved")
        mean = load_file("saved/parameters.safetensors")["1.running_mean"]
        expect_close(mean, running, "running mean")


@pytest.mark.parametrize("precision", ["fp32", "bf16"])
@forms("cpu")
def test_one_message_each_way(h, precision):
    model = nn.Sequential(
        nn.Conv2d(2, 4, 1), nn.BatchNorm2d(4), nn.Conv2d(4, 3, 1)
    )
    export(model, dict(x=torch.randn(4, 2, 6, 6)), 4, **TRAINING)
    h.lower(f"--loss mse --ranks 2 --precision {precision}")
    schedule = Path("train.src/schedule.mlir").read_text()
    assert schedule.count('label "values of /1/BatchNormalization') == 2


@forms("cpu")
def test_a_variance_far_from_zero(h):
    """In f32, the mean of the squares would leave no digit of it."""
    x = 3000 + torch.randn(5, 2, 8, 8) + torch.arange(5.0).view(5, 1, 1, 1)
    export(nn.BatchNorm2d(2, momentum=1), dict(x=x), 5, **TRAINING)
    write_data(x=x, labels=torch.zeros_like(x))
    h.compile("--loss mse --ranks 3")
    h.start("--steps 1 --save saved")
    found = load_file("saved/parameters.safetensors")["running_var"]
    expect_close(found, x.double().var((0, 2, 3)), "variance", 5e-4)
