# ===- gpu_attention - cuDNN's attention on padded and packed rows ---------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""The part of tools/gpu-check that trains on padded and on packed rows in bf16.

Each program must reach cuDNN, pass its self-check, and give PyTorch's gradients.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from gpu_step import output_of

HERE = Path(__file__).resolve().parent
FOLDER = "attention"
# The job of each program, and its further flags.
PROGRAMS = {
    "padded": ("padded", []),
    "packed": ("packed", []),
    "packed-fast": ("packed", ["--attention", "fast"]),
}
# Of the norm of each gradient, for the rounding to bf16.
TOLERANCE = 5e-2


def prepare(build: Path, folder: Path) -> None:
    """Exports the jobs, and emits their programs."""
    print("attention: exporting it, and emitting its programs", flush=True)
    work = folder / FOLDER
    work.mkdir()
    python = build.parent / "python" / "bin" / "python3"
    output_of(None, python, HERE / "gpu_attention_jobs.py", work)
    for name, (job, flags) in PROGRAMS.items():
        output_of(
            *(None, build / "bin" / "partita", "compile", work / f"{job}.onnx"),
            *("--loss", "causal_lm", "--precision", "bf16", *flags),
            *("--target", "cuda", "--emit=source", "-o", work / f"{name}.src"),
        )


def check(
    name: str, run: Callable[..., str], read: Callable[[Path], dict[str, Any]]
) -> str:
    """Returns the largest error; `run` returns all that a command prints."""
    import numpy as np

    work = HERE / FOLDER
    step = work / f"{name}.safetensors"
    data = work / f"{PROGRAMS[name][0]}.data"
    said = run([work / name, "--self-check"])
    said += run(
        [work / name, "--data", data, "--steps", 1, "--dump-step", step]
    )
    for line in said.splitlines():
        if "without cuDNN" in line:
            raise RuntimeError(line)
    found = read(step)
    error = np.max(
        [
            np.linalg.norm(found[f"grad:{key}"] - exact) / np.linalg.norm(exact)
            for key, exact in np.load(work / "gradients.npz").items()
        ]
    )
    if not error <= TOLERANCE:
        raise RuntimeError(
            f"gradient: relative error {error:.1e}, expected at most {TOLERANCE}"
        )
    return f"gradient: {error:.1e}"
