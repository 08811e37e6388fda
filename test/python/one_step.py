# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Compares one step of a module that returns its own loss with PyTorch's."""

import copy
import re
from pathlib import Path

import pytest
import torch
from harness import metrics, run, write_arrays
from partita_torch import export
from quick_build import toolchain_for
from safetensors.torch import load_file
from torch import nn

DOMAIN_PLANS = {
    "rows": "--grid 2:domain",
    "uneven": "--grid 3:domain",
    "tiles": "--grid a=2,b=2 --split *conv*=domain.h:a,domain.w:b",
}


def sampled(*by_default, plans=tuple(DOMAIN_PLANS)):
    """Returns each plan on CPUs, and the last on CUDA too.

    Only --full runs those that are not named.
    """
    return [
        pytest.param(
            plan,
            target,
            marks=[] if f"{plan}-{target}" in by_default else pytest.mark.full,
        )
        for plan, target in [*((each, "cpu") for each in plans), (plans[-1], "cuda")]
    ]


class Between(nn.Module):
    """A function between two convolutions of two channels."""

    def __init__(self, function, dims=2):
        super().__init__()
        conv = getattr(nn, f"Conv{dims}d")
        self.function = function
        self.first, self.last = conv(2, 2, 3, padding=1), conv(2, 2, 1)

    def forward(self, x):
        return self.last(self.function(self.first(x)))


class Scored(nn.Module):
    """A network that returns its own loss."""

    def __init__(self, net, loss):
        super().__init__()
        self.net, self.loss = net, loss

    def forward(self, x, labels):
        return self.loss(self.net(x), labels)


def export_scored(module, x, labels, **options):
    export(module, (x, labels), "model.onnx", output_names=["loss"], **options)


def compile_model(batch, *flags):
    command = "partita compile model.onnx --loss output:loss --batch"
    return run(command, batch, *flags)


def schedule(batch, *flags):
    compile_model(batch, *flags, "--emit", "schedule", "-o", "right.mlir")
    return Path("right.mlir").read_text()


def expect_small_messages(text, most):
    """Checks the elements of every message of activations in a schedule."""
    step = "".join(re.findall(r"func @step.*?return", text, re.S))
    sizes = re.findall(r"communicate .*reshard = .*: memref<(\d+)x", step)
    assert sizes and max(map(int, sizes)) <= most


def take_step(batch, *flags, run_flags=()):
    """Returns what compiler and program say. CUDA runs on the emulation."""
    if "cuda" in flags:
        said = compile_model(batch, *flags, "--emit=source", "-o", "train.src")
        tools = toolchain_for("cuda")
        tools.build("train.src", "train")
    else:
        said = compile_model(batch, *flags, "-o", "train")
    return said + run(
        "./train --data data --no-shuffle --threads 1 --steps 1 --metrics log",
        *("--dump-step", "step.safetensors", *run_flags),
    )


def widened(tensor):
    if tensor.is_complex():
        return tensor.cdouble()
    return tensor.double() if tensor.is_floating_point() else tensor


def expect_step(module, x, labels, *flags, tolerance=2e-3, run_flags=(), **options):
    """Checks the loss and the gradients against those in fp64."""
    export_scored(module, x, labels, dynamic_batch=False, dropout=False, **options)
    write_arrays(x=x, labels=labels)
    take_step(len(x), *flags, run_flags=run_flags)
    twin = copy.deepcopy(module)._apply(widened)
    loss = twin(x.double(), widened(labels))
    loss.backward()
    found_loss = metrics("loss", "log")[0]
    assert found_loss == pytest.approx(loss.item(), rel=tolerance / 20)
    found = load_file("step.safetensors")
    gradients = {
        name: torch.view_as_real(weight.grad)
        if weight.is_complex()
        else weight.grad
        for name, weight in twin.named_parameters()
        if weight.grad is not None
    }
    # A bias before a norm has a gradient of nothing but rounding errors.
    floor = 1e-5 * max(each.norm() for each in gradients.values())
    for name, expected in gradients.items():
        error = (found["grad:" + name] - expected).norm()
        assert error <= tolerance * expected.norm() + floor, name


def expect_mse_step(net, shape, plan, target):
    """Takes random data of `shape`, and a key of DOMAIN_PLANS."""
    x = torch.randn(shape)
    flags = *DOMAIN_PLANS[plan].split(), "--target", target
    module = Scored(net, nn.functional.mse_loss)
    expect_step(module, x, torch.randn_like(net(x)), *flags)
