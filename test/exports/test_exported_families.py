# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains the models of Inputs/exports and compares with PyTorch's results."""

import json
import os
import subprocess
from itertools import product
from pathlib import Path

import numpy as np
import pytest
from quick_build import run, toolchain_for
from safetensors.numpy import load_file, save_file

EXPORTS = Path(__file__).resolve().parents[1] / "Inputs" / "exports"
FAMILIES = sorted(path.stem for path in EXPORTS.glob("*.npz"))
STAGED = "bert dlrm encoder llama lstm t5 vit-static".split()
SHORT = [(name, "cpu", "--grid 2x2") for name in ("gpt2", "t5")]
# Three ranks have uneven and empty shards.
ALL = [
    *product(FAMILIES, ["cpu"], ["--ranks 3", "--grid 2x2", "--grid 3:model"]),
    *product(FAMILIES, ["cuda"], ["--grid 2x2"]),
    *product([*STAGED, "mixtral"], ["cpu"], ["--ranks 2 --micro-batch 3"]),
    *product(STAGED, ["cpu"], ["--ranks 3 --pipeline 3"]),
]


# The files of these families hold only the rows of a table that they use.
TABLES = {"bert": "position_embeddings", "gpt2": "wpe", "t5": "attention_bias"}


def state_dict(model, weights, *flags):
    run(["partita", "export", model, "--weights", weights, *flags,
         "--format", "torch", "-o", "state.safetensors"])
    return load_file("state.safetensors")


def tables_in(weights, name):
    saved = load_file(f"{weights}/parameters.safetensors")
    return {key.removesuffix("[rows]"): value for key, value in saved.items()
            if name in TABLES and f"{TABLES[name]}.weight" in key}


def open_family(name, plan):
    model = str(EXPORTS / f"{name}.onnx")
    expected = np.load(EXPORTS / f"{name}.npz")
    flags = [model, "--strict", "--batch", str(len(expected["y"])), "--lr",
             "0.05", f"--class-axis={expected['class_axis']}", *plan.split()]
    return model, expected, flags


@pytest.mark.parametrize("name", FAMILIES)
def test_is_proven(name):
    _, _, flags = open_family(name, "--grid 2x2")
    assert "can be trained" in run(["partita", "lint", *flags]).stdout


@pytest.mark.parametrize(
    ("name", "target", "plan"),
    SHORT
    + [pytest.param(*x, marks=pytest.mark.full) for x in ALL if x not in SHORT],
)
def test_trains_as_in_pytorch(name, target, plan, many_gpus):
    model, expected, flags = open_family(name, plan)
    os.makedirs(name, exist_ok=True)
    np.save(f"{name}/labels.npy", expected["y"])
    for key in expected:
        if key.startswith("in:"):
            np.save(f"{name}/{key[3:]}.npy", expected[key])
    run(["partita", "compile", *flags, "--target", target,
         "--emit=source", "-o", "train.src"])
    toolchain_for(target).build("train.src", "train")
    train = ["./train", "--data", name, "--no-shuffle", "--check-replicas"]
    run([*train, "--lr", "1e-30", "--save", "before"])
    run([*train, "--epochs", "3", "--metrics", "metrics", "--save", "after"])
    rows = map(json.loads, Path("metrics").read_text().splitlines())
    np.testing.assert_allclose([row["loss"] for row in rows if "step" in row],
                               expected["losses"], rtol=1e-4)
    tables, base = tables_in("after", name), []
    if tables:
        said = subprocess.run(
            ["partita", "export", model, "--weights", "after", "--format",
             "torch", "-o", "no.safetensors"], capture_output=True, text=True)
        assert said.returncode == 1 and "--base FILE" in said.stderr
        save_file(tables_in("before", name), "base.safetensors")
        base = ["--base", "base.safetensors"]
    before = state_dict(model, "before", *base)
    after = state_dict(model, "after", *base)
    for key in expected:
        kind, _, tensor = key.partition(":")
        if kind != "after" and "running_" not in tensor:
            continue
        # The file has no trace of T5's name for its tied embedding.
        tensor = "lm_head.weight" if tensor == "shared.weight" else tensor
        if tensor in tables:
            np.testing.assert_array_equal(after[tensor], tables[tensor])
            continue
        assert after[tensor].shape == expected[key].shape, tensor
        update = np.linalg.norm(expected[key] - before[tensor])
        rounding = 5e-7 * np.linalg.norm(expected[key]) + 1e-7
        error = np.linalg.norm(after[tensor] - expected[key])
        assert error <= 1e-3 * update + rounding, (tensor, error, update)
