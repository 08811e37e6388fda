# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gradients that are reduced in bf16 are nearly those of fp32, at half the bytes."""

import json
from pathlib import Path

import numpy as np
from exactness import read_safetensors, run
from train_harness import forms

MODEL = str(Path(__file__).parents[1] / "Inputs/models/mlp.onnx")
FIRST_LAYER = 256 * (784 + 1)


def train(flags, toolchain):
    """The gradients of the first step, and the bytes that three steps send."""
    run(["partita", "compile", *flags, "--emit=source", "-o", "train.src"])
    toolchain.build("train.src", "train")
    run(["./train", "--synthetic", "--steps=3", "--check-replicas",
         "--debug-collectives", "--dump-step=gradients", "--metrics=metrics"])
    end = json.loads(Path("metrics").read_text().splitlines()[-1])
    gradients = read_safetensors("gradients")
    return np.concatenate([gradients[key].ravel() for key in sorted(gradients)]), end


@forms("cpu cuda", full="cpu-plans")
def test_reductions_in_bf16(h):
    plans = ["--ranks 3 --sync all_reduce", "--ranks 3 --zero 2"]
    if h.full:
        plans = ["--grid 3:model", "--grid m=3 --split *=model.in:m"]
    for plan in plans:
        flags = [MODEL, "--batch=6", "--search=off", f"--target={h.target}", *plan.split()]
        exact, whole = train(flags, h.toolchain)
        rounded, half = train([*flags, "--comm-precision=bf16"], h.toolchain)
        scatters = "model.in" in plan
        if scatters:
            # Rounded sums move a few of the first layer's units across the kink
            # of their ReLU, which changes whole rows of its gradient.
            exact, rounded = exact[FIRST_LAYER:], rounded[FIRST_LAYER:]
        error = np.linalg.norm(rounded - exact) / np.linalg.norm(exact)
        share = half["network_bytes_sent"] / whole["network_bytes_sent"]
        print(f"{plan}: off by {error:.1e} with {share:.3f} of the bytes")
        assert 1e-4 < error < 2**-7
        # Sharded parameters are still gathered in fp32.
        expected = 0.75 if "zero" in plan else 0.5
        # The statistics of a loss whose classes are sharded stay fp32 too.
        assert abs(share - expected) < (0.03 if scatters else 0.01)
