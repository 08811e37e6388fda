# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains the models of Inputs/exports and compares with PyTorch's results."""

import argparse
import json
import os
import sys
from pathlib import Path

import numpy as np
from safetensors.numpy import load_file

TESTS = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(TESTS / "sweep"))
from exactness import Toolchain, run

EXPORTS = TESTS / "Inputs" / "exports"


def state_dict(model, weights):
    said = run(["partita", "export", model, "--weights", weights,
                "--format", "torch", "-o", "state.safetensors"]).stderr
    return load_file("state.safetensors"), said


def check(name, plan, arguments, toolchain):
    model = str(EXPORTS / f"{name}.onnx")
    expected = np.load(EXPORTS / f"{name}.npz")
    flags = [model, "--strict", "--batch", str(len(expected["y"])), "--lr",
             "0.05", f"--class-axis={expected['class_axis']}", *plan.split()]
    if not toolchain:
        assert "can be trained" in run(["partita", "lint", *flags]).stdout
        return
    os.makedirs(name, exist_ok=True)
    np.save(f"{name}/labels.npy", expected["y"])
    for key in expected:
        if key.startswith("in:"):
            np.save(f"{name}/{key[3:]}.npy", expected[key])
    run(["partita", "compile", *flags, "--target", arguments.target,
         "--emit=source", "-o", "train.src"])
    toolchain.build("train.src", "train")
    train = ["./train", "--data", name, "--no-shuffle", "--check-replicas"]
    run([*train, "--lr", "1e-30", "--save", "before"])
    run([*train, "--epochs", "3", "--metrics", "metrics", "--save", "after"])
    rows = map(json.loads, Path("metrics").read_text().splitlines())
    np.testing.assert_allclose([row["loss"] for row in rows if "step" in row],
                               expected["losses"], rtol=1e-4)
    before, _ = state_dict(model, "before")
    after, said = state_dict(model, "after")
    for key in expected:
        kind, _, tensor = key.partition(":")
        if kind != "after" and "running_" not in tensor:
            continue
        # The file has no trace of T5's name for its tied embedding.
        tensor = "lm_head.weight" if tensor == "shared.weight" else tensor
        if f"'{tensor}' was trained but is left out" in said:
            continue
        assert after[tensor].shape == expected[key].shape, tensor
        update = np.linalg.norm(expected[key] - before[tensor])
        rounding = 5e-7 * np.linalg.norm(expected[key]) + 1e-7
        error = np.linalg.norm(after[tensor] - expected[key])
        assert error <= 1e-3 * update + rounding, (tensor, error, update)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workdir", type=os.path.abspath)
    parser.add_argument("names", nargs="*", help="models; default: all")
    parser.add_argument("--link", help="link file; without it, lint only")
    parser.add_argument("--target", default="cpu")
    parser.add_argument("--plan", action="append", required=True)
    arguments = parser.parse_args()
    os.makedirs(arguments.workdir, exist_ok=True)
    source = "train.cu" if arguments.target == "cuda" else "train.cpp"
    toolchain = arguments.link and Toolchain(
        arguments.link, arguments.workdir, source)
    os.chdir(arguments.workdir)
    os.environ["PARTITA_EMULATION_DEVICES"] = "8"
    names = arguments.names or sorted(p.stem for p in EXPORTS.glob("*.npz"))
    assert names
    for name in names:
        for plan in arguments.plan:
            print(name, plan, flush=True)
            check(name, plan, arguments, toolchain)


if __name__ == "__main__":
    main()
