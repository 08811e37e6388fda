# ===- checkpoint - what a checkpoint costs -------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""How long a checkpoint of a pretrained language model with AdamW pauses training.

Each round trains on one thread with one checkpoint half way. The pause is the
gap before the next step; the writer may also slow the steps after it. Then
torch.save writes and flushes the same tensors.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import numpy as np
import torch
from safetensors.torch import load

PACKAGE = Path(__file__).resolve().parents[1] / "python"


def torch_save_seconds(checkpoint: Path) -> float:
    state = [
        load(file.read_bytes()) for file in checkpoint.glob("*.safetensors")
    ]
    start = time.perf_counter()
    with open(checkpoint / "state.pt", "wb") as file:
        torch.save(state, file)
        file.flush()
        os.fsync(file.fileno())
    return time.perf_counter() - start


def measure(folder: Path, half: int) -> dict[str, float]:
    shutil.rmtree(folder / "run", ignore_errors=True)
    command = (
        f"./train --synthetic --quiet --threads 1 --steps {2 * half} --metrics m"
        f" --checkpoint run --checkpoint-every {half} --keep 1"
    )
    subprocess.run(command.split(), cwd=folder, check=True)
    *rows, closing = map(json.loads, (folder / "m").read_text().splitlines())
    batch = closing["samples"] / closing["steps"]
    steps = np.array([batch / row["samples_per_second"] for row in rows])
    step = float(np.median(steps[1:half]))
    return {
        "step": step,
        "pause": rows[half]["seconds"]
        - rows[half - 1]["seconds"]
        - steps[half],
        "slower steps after it": float(np.sum(steps[half:] - step)),
        "torch.save": torch_save_seconds(next((folder / "run").iterdir())),
    }


def run(arguments: argparse.Namespace) -> None:
    folder: Path = arguments.folder.resolve() / "checkpoint"
    folder.mkdir(parents=True, exist_ok=True)
    model = folder / "model.onnx"
    subprocess.run(
        [
            sys.executable,
            "-B",
            "-m",
            "partita_torch",
            "export",
            arguments.model,
            "-o",
            model,
            f"--sequence-length={arguments.sequence_length}",
        ],
        env=dict(os.environ, PYTHONPATH=str(PACKAGE)),
        check=True,
    )
    flags = f"--loss causal_lm --optimizer adamw --lr 2e-5 --batch {arguments.batch}"
    subprocess.run(
        [
            arguments.build / "bin/partita",
            "compile",
            model,
            "-o",
            folder / "train",
            *flags.split(),
        ],
        check=True,
    )
    rounds = [measure(folder, arguments.steps) for _ in range(arguments.rounds)]
    print(f"{'measured':<24}{'seconds':>8}   of a step, median (range)")
    for name in rounds[0]:
        seconds = np.array([each[name] for each in rounds])
        share = seconds / [each["step"] for each in rounds]
        print(
            f"{name:<24}{np.median(seconds):>8.3f}   {np.median(share):.2f}"
            f" ({share.min():.2f} to {share.max():.2f})"
        )


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--model", default="distilbert/distilgpt2")
    parser.add_argument("--sequence-length", type=int, default=128)
    parser.add_argument("--batch", type=int, default=2)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--steps",
        type=int,
        default=4,
        help="before the checkpoint, and after it",
    )
