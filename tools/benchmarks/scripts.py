# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains each of some usual scripts by its own loop, and by one call in its place.

Both get the same cores, and make their batches on them. The exit code is 1 if
the losses or the metrics differ.
"""

import argparse
import contextlib
import os
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import torch
from finetune import processor
from usual_scripts import SCRIPTS, STEPS, loop

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "python"))
import partita_torch

WARM_UP, TOLERANCE = STEPS // 2, 5e-3
Lines = list[dict[str, Any]]


def column(lines: Lines, key: str) -> list[float]:
    return [line[key] for line in lines if key in line]


def step_seconds(lines: Lines) -> float:
    seconds = column(lines, "seconds")
    return (seconds[-1] - seconds[WARM_UP - 1]) / (STEPS - WARM_UP)


def largest_difference(ours: Lines, theirs: Lines) -> float:
    return max(
        abs(found - right) / (abs(right) or 1)
        for key in ("loss", "eval_f1")
        for found, right in zip(
            column(ours, key), column(theirs, key), strict=True
        )
    )


def measure(name: str, arguments: argparse.Namespace) -> tuple[float, ...]:
    """Returns the step of the loop and of the call, the rest of the call, and how
    far their results differ."""
    torch.manual_seed(0)
    script = SCRIPTS[name]()
    theirs = loop(script, partita_torch.SeededLoader(script["dataset"]))
    torch.manual_seed(0)
    script, began = SCRIPTS[name](), time.perf_counter()
    with (
        tempfile.TemporaryDirectory(dir=arguments.folder) as folder,
        (arguments.folder / f"script-{name}.log").open("w") as log,
        contextlib.redirect_stdout(log),
    ):
        ours = partita_torch.train(
            **script,
            steps=STEPS,
            ranks=arguments.ranks,
            seed=0,
            run_dir=f"{folder}/run",
        )["history"]
    rest = time.perf_counter() - began - column(ours, "seconds")[-1]
    return (
        step_seconds(theirs),
        step_seconds(ours),
        rest,
        largest_difference(ours, theirs),
    )


def run(arguments: argparse.Namespace) -> None:
    arguments.folder.mkdir(parents=True, exist_ok=True)
    os.environ["PATH"] = f"{arguments.build.resolve()}/bin:{os.environ['PATH']}"
    print(
        f"{processor()}, {torch.get_num_threads()} threads against {arguments.ranks} rank(s)"
    )
    print(
        "| script | loop, ms | Partita, ms | ratio | rest of the call, s | largest difference |"
    )
    ratios, worst = [], 0.0
    for name in arguments.scripts:
        rounds = [measure(name, arguments) for _ in range(arguments.rounds)]
        theirs, ours, rest, differences = zip(*rounds, strict=True)
        ratios.append(statistics.median(theirs) / statistics.median(ours))
        worst = max(worst, *differences)
        print(
            f"| {name} | {1e3 * statistics.median(theirs):.0f} | {1e3 * statistics.median(ours):.0f} "
            f"| {ratios[-1]:.2f} | {max(rest):.0f} | {max(differences):.1e} |",
            flush=True,
        )
    print(f"geometric mean {statistics.geometric_mean(ratios):.2f}")
    if not worst <= TOLERANCE:
        sys.exit("bench: error: a script does not follow its loop")


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--scripts", nargs="+", choices=list(SCRIPTS), default=list(SCRIPTS))
    add("--rounds", type=int, default=2, help="default: 2")
    add("--ranks", type=int, default=2, help="default: 2")
