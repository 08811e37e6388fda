# ===- convergence - what gossip and smaller state learn -------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Gossip, DiLoCo and state in fewer bits beside all-reduce Adam, at equal samples.

LeNet-5 learns Fashion-MNIST, and a small GPT the characters of Perl's manual.
For a seed, all methods get the same initial weights, batches and learning
rates. Needs Debian's dataset-fashion-mnist and perl-doc.
"""

import argparse
import json
import shlex
import statistics
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import onnx_file
import real_data
import torch
from character_gpt import CONTEXT, Transformer
from safetensors.numpy import save_file
from torch import nn

BASELINE = "--optimizer adam --sync all_reduce"
GOSSIP = "--optimizer accum_adam --sync gossip:exp"
# Without weight decay, AdamW is Adam.
SMALL_STATE = {
    "bf16_state": f"{BASELINE} --state-type bf16",
    "adamw_8bit": "--optimizer adamw_8bit --sync all_reduce",
}
EVERY, BITS = 30, 4
DILOCO = f"--optimizer adam --sync diloco --mix-bits {BITS}"
METHODS = ["gossip", "diloco", "rare_gossip", *SMALL_STATE]
VALIDATION_WINDOWS = 2048


def lenet5() -> Any:
    return nn.Sequential(
        *(nn.Conv2d(1, 6, 5, padding=2), nn.ReLU(), nn.MaxPool2d(2)),
        *(nn.Conv2d(6, 16, 5), nn.ReLU(), nn.MaxPool2d(2), nn.Flatten()),
        *(nn.Linear(400, 120), nn.ReLU(), nn.Linear(120, 84), nn.ReLU()),
        nn.Linear(84, 10),
    )


def text(_: Path) -> real_data.Parts:
    parts = real_data.perl_manual(CONTEXT)
    inputs, labels = parts["test"]
    parts["test"] = inputs[:VALIDATION_WINDOWS], labels[:VALIDATION_WINDOWS]
    return parts


@dataclass
class Task:
    build: Callable[[], Any]
    read: Callable[[Path], real_data.Parts]
    batch: int
    steps: int
    rate: float
    gossip: str = GOSSIP


TASKS = {
    "fashion-mnist": Task(lenet5, real_data.fashion_mnist, 256, 1170, 0.003),
    # Moments advance every fourth step, and 0.66 is 0.9 to the fourth.
    "gpt": Task(
        lambda: Transformer(64, 2),
        text,
        32,
        8000,
        0.005,
        f"{GOSSIP} --beta1 0.66",
    ),
}


def call(folder: Path, *command: object) -> None:
    words = list(map(str, command))
    if subprocess.call(words, cwd=folder):
        sys.exit(f"bench: error: {shlex.join(words)} failed")


def rare_gossip(ranks: int) -> str:
    """Returns the flags of gossip that sends as many bytes as DILOCO in a long run."""
    # Each block of 128 differences has a scale of four bytes.
    of_step = 2 * (ranks - 1) / ranks * (BITS / 8 + 4 / 128) / EVERY
    every = round(4 / of_step) if of_step else 1
    return f"--optimizer adam --sync gossip:exp --mix-every {every}"


def prepare(
    task: Task, folder: Path, steps: int, arguments: argparse.Namespace
) -> None:
    """Writes the data, and a program for each method."""
    parts = task.read(folder)
    for part, arrays in parts.items():
        real_data.write(folder / part, *arrays)
    example = parts["test"][0][:2]
    if example.dtype == "uint8":
        example = example.astype("float32")
    onnx_file.write(task.build(), example, folder / "model.onnx")
    gossip = arguments.gossip or task.gossip
    flags = {
        "all_reduce": BASELINE,
        "gossip": gossip,
        "diloco": f"{DILOCO} --expected-steps {steps} {arguments.diloco}",
        "rare_gossip": rare_gossip(arguments.ranks),
        **SMALL_STATE,
    }
    for method in "all_reduce", *arguments.methods:
        call(
            folder,
            arguments.build.resolve() / "bin" / "partita",
            *("compile", "model.onnx", "--quiet", "--search", "off"),
            *("--ranks", arguments.ranks, "--batch", task.batch),
            *("--class-axis=-1", "--lr", task.rate, "-o", method),
            *shlex.split(flags[method]),
        )


def train(task: Task, folder: Path, method: str, seed: int, steps: int) -> Any:
    """Returns the evaluation at the end, and the closing figures."""
    torch.manual_seed(seed)
    weights = {k: v.numpy() for k, v in task.build().state_dict().items()}
    save_file(weights, folder / "initial.safetensors")
    call(
        folder,
        *(f"./{method}", "--quiet", "--data", "train", "--steps", steps),
        "--drop-last",
        *("--seed", seed, "--weights", "initial.safetensors"),
        *("--lr-schedule", "cosine", "--warmup", steps // 20),
        *("--eval", "--eval-data", "test", "--metrics", "metrics"),
    )
    lines = map(json.loads, (folder / "metrics").read_text().splitlines())
    return {key: value for line in lines for key, value in line.items()}


def compare(name: str, arguments: argparse.Namespace) -> None:
    task, folder = (
        TASKS[name],
        arguments.folder.resolve() / "convergence" / name,
    )
    steps = max(1, round(task.steps * arguments.length))
    prepare(task, folder, steps, arguments)
    size = sum(tensor.numel() for tensor in task.build().parameters())
    print(
        f"\n{name}: {size} parameters, "
        f"{steps} steps of {task.batch} samples on {arguments.ranks} ranks"
    )
    print(
        f"  {'':<12}{'validation loss':>16}{'accuracy, %':>13}"
        f"{'bytes/step':>12}  by seed"
    )
    means = []
    for method in "all_reduce", *arguments.methods:
        ends = [
            train(task, folder, method, seed, steps)
            for seed in range(1, arguments.seeds + 1)
        ]
        pairs = [(end["eval_loss"], 100 * end["eval_accuracy"]) for end in ends]
        loss, accuracy = map(statistics.mean, zip(*pairs, strict=True))
        means.append((loss, accuracy))
        each = ", ".join(f"{a:.4f} / {b:.2f}" for a, b in pairs)
        sent = ends[0]["network_bytes_sent"] / steps / arguments.ranks
        print(
            f"  {method:<12}{loss:>16.4f}{accuracy:>13.2f}{sent:>12.0f}  {each}",
            flush=True,
        )
        if method != "all_reduce":
            print(
                f"  {'difference':<12}{100 * (loss / means[0][0] - 1):>+14.2f} %"
                f"{accuracy - means[0][1]:>+13.2f}"
            )


def run(arguments: argparse.Namespace) -> None:
    if min(arguments.seeds, arguments.ranks, arguments.length) <= 0:
        sys.exit("bench: error: --seeds, --ranks and --length must be above 0")
    for name in arguments.tasks:
        compare(name, arguments)


def add_options(parser: Any) -> None:
    parser.add_argument("--tasks", nargs="+", choices=TASKS, default=TASKS)
    parser.add_argument(
        "--methods", nargs="+", choices=METHODS, default=METHODS
    )
    parser.add_argument("--ranks", type=int, default=8)
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument(
        "--length", type=float, default=1, help="multiplies the steps"
    )
    parser.add_argument(
        "--diloco",
        metavar="ARGUMENTS",
        default="",
        help=f"of `partita compile`, which follow {DILOCO}",
    )
    parser.add_argument(
        "--gossip",
        metavar="ARGUMENTS",
        help="of `partita compile` for gossip (default: "
        f"{GOSSIP}, for gpt with --beta1 0.66)",
    )
