# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Compares one step of a module that returns its own loss with PyTorch's."""

import copy
import os
import sys
from pathlib import Path

import pytest
from harness import metrics, run, write_arrays
from partita_torch import export
from safetensors.torch import load_file
from torch import nn

sys.path.insert(0, str(Path(__file__).parents[1] / "sweep"))
from exactness import Toolchain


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


def take_step(batch, *flags, run_flags=()):
    """Returns what compiler and program say. CUDA runs on the emulation."""
    if "cuda" in flags:
        said = compile_model(batch, *flags, "--emit=source", "-o", "train.src")
        tools = Toolchain(os.environ["PARTITA_EMULATION_LINK"], ".", "train.cu")
        tools.build("train.src", "train")
    else:
        said = compile_model(batch, *flags, "-o", "train")
    return said + run(
        "./train --data data --no-shuffle --threads 1 --steps 1 --metrics log",
        *("--dump-step", "step.safetensors", *run_flags),
    )


def expect_step(module, x, labels, *flags, tolerance=2e-3, run_flags=()):
    """Checks the loss and the gradients against those in fp64."""
    export_scored(module, x, labels, dynamic_batch=False, dropout=False)
    write_arrays(x=x, labels=labels)
    take_step(len(x), *flags, run_flags=run_flags)
    twin = copy.deepcopy(module).double()
    loss = twin(
        x.double(), labels.double() if labels.is_floating_point() else labels
    )
    loss.backward()
    found_loss = metrics("loss", "log")[0]
    assert found_loss == pytest.approx(loss.item(), rel=tolerance / 20)
    found = load_file("step.safetensors")
    gradients = {
        name: weight.grad
        for name, weight in twin.named_parameters()
        if weight.grad is not None
    }
    # A bias before a norm has a gradient of nothing but rounding errors.
    floor = 1e-5 * max(each.norm() for each in gradients.values())
    for name, expected in gradients.items():
        error = (found["grad:" + name] - expected).norm()
        assert error <= tolerance * expected.norm() + floor, name
