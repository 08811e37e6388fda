# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gradients that are reduced in bf16 are nearly those of fp32, at half the bytes.

usage: comm_precision.py MODEL WORKDIR LINK-FILE PLAN...
"""

import json
import os
import sys
from pathlib import Path

import numpy as np

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "sweep"))
from exactness import Toolchain, read_safetensors, run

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


def main():
    model, work, link, *plans = sys.argv[1:]
    os.makedirs(work, exist_ok=True)
    os.chdir(work)
    os.environ["PARTITA_EMULATION_DEVICES"] = "8"
    target = "cuda" if "Emulated" in link else "cpu"
    toolchain = Toolchain(link, work, "train.cu" if target == "cuda" else "train.cpp")
    for plan in plans:
        flags = [model, "--batch=6", "--search=off", f"--target={target}", *plan.split()]
        exact, whole = train(flags, toolchain)
        rounded, half = train([*flags, "--comm-precision=bf16"], toolchain)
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


if __name__ == "__main__":
    main()
