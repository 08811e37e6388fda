# ===- train_harness - programs beside their PyTorch models ---------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Exports a model, compiles it and compares the program with PyTorch."""

import copy
import json
import os
import shutil
import subprocess
from pathlib import Path

import numpy as np
import pytest
import torch
from quick_build import toolchain_for
from safetensors.numpy import load_file

RATE = 0.1


class Model(torch.nn.Module):
    """`formula(model, *inputs)` with the given layers and parameters."""

    def __init__(self, formula, **members):
        super().__init__()
        self.formula = formula
        for name, member in members.items():
            setattr(self, name, member)

    def forward(self, *inputs):
        return self.formula(self, *inputs)


def run(*command, status=0):
    result = subprocess.run(
        list(map(str, command)),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert result.returncode == status, f"{command}\n{result.stdout}"
    return result.stdout


def export(model, inputs, batch, dynamo=False, opset=17, **options):
    if not dynamo:
        options.update(opset_version=opset, do_constant_folding=False)
    torch.onnx.export(
        model,
        tuple(x[:batch] for x in inputs.values()),
        "model.onnx",
        input_names=list(inputs),
        verbose=False,
        output_names=["y"],
        dynamo=dynamo,
        **options,
    )


def write_data(**arrays):
    os.makedirs("data", exist_ok=True)
    for name, array in arrays.items():
        np.save(f"data/{name}.npy", np.ascontiguousarray(array))


def expect_text(text, *parts):
    for part in parts:
        assert part in text, f"expected '{part}' in\n{text}"


def metric(key):
    rows = map(json.loads, Path("metrics.jsonl").read_text().splitlines())
    return [row[key] for row in rows if key in row]


def expect_close(found, expected, what, tolerance=1e-4):
    expected = np.asarray(expected)
    assert np.isfinite(expected).all(), f"{what}: PyTorch gives {expected}"
    np.testing.assert_allclose(
        found, expected, rtol=tolerance, atol=tolerance / 50, err_msg=what
    )


class Harness:
    def __init__(self, target, full, optimized):
        self.target, self.full, self.optimized = target, full, optimized
        self.launcher = []

    @property
    def toolchain(self):
        return toolchain_for(self.target)

    def plans(self, first, *others):
        return [first, *others] if self.full else [first]

    def lower(self, flags="", status=0):
        """Emits the source, which proves its certificate, too."""
        print("  ", flags, flush=True)
        shutil.rmtree("train.src", ignore_errors=True)
        return run(
            "partita",
            "compile",
            "model.onnx",
            "--target",
            self.target,
            "--lr",
            RATE,
            "--search",
            "off",
            *flags.split(),
            "--emit=source",
            "-o",
            "train.src",
            status=status,
        )

    def compile(self, flags=""):
        said = self.lower(flags)
        self.toolchain.build("train.src", "train")
        return said

    def start(self, flags="", status=0):
        return run(
            *self.launcher,
            "./train",
            "--data",
            "data",
            "--no-shuffle",
            "--metrics",
            "metrics.jsonl",
            *flags.split(),
            status=status,
        )

    def gradients(self):
        self.start("--steps 1 --dump-step step.safetensors")
        return {
            name.removeprefix("grad:"): value
            for name, value in load_file("step.safetensors").items()
        }

    def expect_training(self, model, loss_of, batch, steps, tolerance=1e-4):
        """Losses and updates are those of SGD on `loss_of(model, rows)`."""
        said = self.start(f"--steps {steps} --save saved --check-replicas")
        trained = copy.deepcopy(model)
        optimizer = torch.optim.SGD(trained.parameters(), lr=RATE)
        losses = []
        for step in range(steps):
            optimizer.zero_grad()
            loss = loss_of(trained, slice(step * batch, (step + 1) * batch))
            loss.backward()
            optimizer.step()
            # PyTorch's mean over no labels is NaN, with gradients of 0.
            losses.append(loss.nan_to_num(0).item())
        expect_close(metric("loss"), losses, "losses", tolerance)
        saved = load_file("saved/parameters.safetensors")
        for name, after in trained.named_parameters():
            before = model.get_parameter(name).detach().numpy()
            expect_close(
                saved[name] - before,
                after.detach().numpy() - before,
                f"update of {name}",
                tolerance,
            )
        return said

    def expect_evaluation(self, loss, hits=None):
        self.start("--epochs 0 --eval")
        expect_close(metric("eval_loss"), [loss.item()], "evaluation")
        if hits is not None:
            expect_close(metric("eval_accuracy"), [hits.float().mean()], "hits")


def forms(default="", full=""):
    """Runs a test with a harness `h` for each of the forms that the texts list.

    A form is "cpu", or "cuda" for the emulation. With "-plans" after it, the test
    takes all of `h.plans` instead of the first. The forms in `full` are long.
    """
    long = [pytest.param(x, marks=pytest.mark.full) for x in full.split()]
    return pytest.mark.parametrize("h", default.split() + long, indirect=True)
