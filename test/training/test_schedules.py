# ===- test_schedules - micro-batches in orders that are written by hand --===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Replaces the schedules of partitioned programs, which must not change a bit."""

import re
import shutil
from pathlib import Path

import numpy as np
from safetensors.numpy import load_file
from test_accumulation import classifier, tagger
from torch import nn
from train_harness import RATE, forms, metric, run

# Both run four micro-batches.
GPIPE = """
    spmd.call forward batch 0
    spmd.call forward batch 1 slot 1
    spmd.call forward batch 2 slot 2
    spmd.call last forward batch 3 slot 3
    spmd.call backward batch 0
    spmd.call backward batch 1 slot 1
    spmd.call backward batch 2 slot 2
    spmd.call last backward batch 3 slot 3
    spmd.call update
"""
ONE_F_ONE_B = """
    spmd.call forward batch 0
    spmd.repeat 1 {
      spmd.call forward batch 1 slot 1
      spmd.call backward batch 0
      spmd.call forward batch 2
      spmd.call backward batch 1 slot 1
    }
    spmd.call last forward batch 3 slot 1
    spmd.call backward batch 2
    spmd.call last backward batch 3 slot 1
    spmd.call update
"""


def train(h, text):
    Path("order.mlir").write_text(text)
    shutil.rmtree("train.src", ignore_errors=True)
    flags = ["--target", h.target, "--emit=source", "-o", "train.src"]
    run("partita", "compile", "order.mlir", *flags)
    h.toolchain.build("train.src", "train")
    h.start("--steps 3 --save saved --debug-collectives")
    return metric("loss"), load_file("saved/parameters.safetensors")


def expect_alike(h, plan, orders):
    print("  ", plan, flush=True)
    flags = f"--lr {RATE} --search off {plan} --emit=spmd -o spmd.mlir"
    run("partita", "compile", "model.onnx", *flags.split())
    sequential = Path("spmd.mlir").read_text()
    losses, tensors = train(h, sequential)
    for order in orders:
        text, count = re.subn(
            r"(?ms)^(  spmd\.schedule @\w+ \{).*?^  \}",
            rf"\1{order}  }}",
            sequential,
        )
        assert count > 0
        other_losses, other_tensors = train(h, text)
        assert other_losses == losses, (other_losses, losses)
        for name, tensor in tensors.items():
            np.testing.assert_array_equal(other_tensors[name], tensor, name)


@forms("cpu", full="cpu-plans cuda")
def test_batch_norm(h):
    """Each forward pass finds the statistics that the one before has left."""
    classifier(nn.BatchNorm2d(4), batch=14)
    for plan in h.plans(
        "--ranks 2 --micro-batch 2 --zero 3",
        "--ranks 2 --micro-batch 2 --batch-norm local --clip-norm 1",
        "--ranks 2 --micro-batch 2 --sync gossip",
        "--ranks 2 --micro-batch 2 --sync *=parameter_server --servers 1",
        "--grid 3:domain --micro-batch 4",
    ):
        expect_alike(h, plan, h.plans(ONE_F_ONE_B, GPIPE))


@forms("cpu", full="cpu-plans cuda")
def test_dropout(h):
    """A backward pass uses the masks and the tokens of its own micro-batch."""
    tagger(dropout=0.4)
    for plan in h.plans(
        "--grid 2:model --micro-batch 4 --recompute *",
        "--ranks 2 --micro-batch 2 --zero 2 --precision bf16",
    ):
        expect_alike(h, plan, h.plans(GPIPE, ONE_F_ONE_B))
