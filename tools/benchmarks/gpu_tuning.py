# ===- gpu_tuning.py - fine-tuning on a GPU ----------- ---------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""The part of tools/gpu-check that compares LoRA, NF4 and experts with the CPU.

The CPU target trains each program where the folder is prepared. This file goes
along to the GPU, so it keeps to Python 3.8.
"""

from __future__ import annotations

import json
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

TRAINING = "--loss mse --optimizer adamw --lr 0.001 --search off --quiet"
RUN = ["--synthetic", "--steps", "6", "--quiet", "--metrics"]
ADAPTERS = "--lora all-linear=4 --precision bf16"
# The model in test/Inputs, its options, and how far the losses may differ.
PROGRAMS = {
    "lora": ("exports/llama.onnx", ADAPTERS, 2e-2),
    "nf4": ("exports/llama.onnx", f"{ADAPTERS} --frozen-type nf4", 2e-2),
    "experts": ("exports/mixtral.onnx", "", 1e-3),
    "grouped": ("exports/mixtral.onnx", ADAPTERS, 2e-2),
}


def losses_in(metrics: Path) -> list[float]:
    rows = map(json.loads, metrics.read_text().splitlines())
    return [row["loss"] for row in rows if "loss" in row]


def prepare(build: Path, inputs: Path, folder: Path) -> None:
    """Emits each program for the GPU, and writes the CPU's losses beside it."""
    folder.mkdir()
    for name, (model, options, _) in PROGRAMS.items():
        command = [
            str(build / "bin" / "partita"),
            "compile",
            str(inputs / model),
        ]
        command += f"--batch 4 {TRAINING} {options}".split()
        source = [
            "--target",
            "cuda",
            "--emit=source",
            "-o",
            f"{folder}/{name}.src",
        ]
        subprocess.run([*command, *source], check=True)
        with tempfile.TemporaryDirectory() as scratch:
            subprocess.run([*command, "-o", f"{scratch}/train"], check=True)
            subprocess.run(
                [f"{scratch}/train", *RUN, f"{folder}/{name}.cpu"], check=True
            )


def check(name: str, folder: Path, run: Callable[[list[object]], str]) -> str:
    """Raises RuntimeError if a kernel or the losses are wrong."""
    run([folder / name, "--self-check"])
    run([folder / name, *RUN, folder / f"{name}.gpu"])
    found, expected = (
        losses_in(folder / f"{name}.{end}") for end in ("gpu", "cpu")
    )
    if len(found) != len(expected):
        raise RuntimeError(
            f"found {len(found)} losses, expected {len(expected)}"
        )
    error = max(
        abs(found[step] / loss - 1) for step, loss in enumerate(expected)
    )
    if not error <= PROGRAMS[name][2]:
        raise RuntimeError(f"the losses differ from the CPU's by {error:.1e}")
    return f"loss: {error:.1e}"
