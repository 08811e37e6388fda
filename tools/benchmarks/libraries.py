# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The share of transformers, timm and diffusers that trains as in PyTorch.

A seed draws equally many architectures from each field. Nothing is downloaded.
The folder keeps each model's verdict and log, so that a sweep goes on where it
stopped; remove a verdict to try that model again. The exit code is 1 if any
model trains to other numbers.
"""

import argparse
import contextlib
import json
import multiprocessing
import os
import random
import signal
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import torch
from libraries_models import Step, catalogue
from libraries_trial import (
    FAILS,
    LEFT_OUT,
    TRAINS,
    WRONG,
    trial,
)

# Each field has the verdict and the detail of each of its models.
Results = dict[str, dict[str, list[str]]]


def verdict_on(
    make: Callable[[], Step], file: Path, arguments: argparse.Namespace
) -> list[str]:
    """A model gets a process of its own, which may crash or take too long."""
    partita = arguments.build.resolve() / "bin" / "partita"

    def work(folder: str) -> None:
        os.setsid()
        os.chdir(folder)
        with file.with_suffix(".log").open("w") as log:
            os.dup2(log.fileno(), 1)
            os.dup2(log.fileno(), 2)
        file.write_text(json.dumps(trial(make, partita)))

    if not file.exists():
        file.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory() as folder:
            child = multiprocessing.get_context("fork").Process(
                target=work, args=[folder]
            )
            child.start()
            assert child.pid
            try:
                child.join(arguments.seconds)
                cause = (
                    f"takes over {arguments.seconds} s"
                    if child.is_alive()
                    else "crashes"
                )
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(child.pid, signal.SIGKILL)
        if not file.exists():
            file.write_text(json.dumps([FAILS, cause]))
    return list(json.loads(file.read_text()))


def verdicts_in(results: Results) -> list[str]:
    return [x for models in results.values() for x, _ in models.values()]


def tally(results: Results) -> str:
    verdicts = verdicts_in(results)
    return f"{verdicts.count(TRAINS)} of {len(verdicts) - verdicts.count(LEFT_OUT)}"


def run(arguments: argparse.Namespace) -> None:
    # A forked process cannot use the threads of its parent.
    torch.set_num_threads(1)
    fields, wanted = catalogue(), set(arguments.models)
    if unknown := wanted.difference(*fields.values()):
        sys.exit(
            f"bench: error: no library has {', '.join(sorted(unknown))}; try llama, resnet or UNet2DModel"
        )
    results: Results = {}
    for field, models in fields.items():
        names = sorted(wanted & models.keys() if wanted else models)
        random.Random(arguments.seed).shuffle(names)
        missing = len(names) if wanted else arguments.each
        while names and missing > 0:
            name = names.pop()
            file = (
                arguments.folder.resolve()
                / "libraries"
                / field
                / f"{name}.json"
            )
            verdict, detail = verdict_on(models[name], file, arguments)
            results.setdefault(field, {})[name] = [verdict, detail]
            missing -= verdict != LEFT_OUT
            print(f"{field}, {name}: {verdict} ({detail})", flush=True)
    print(f"{tally(results)} train")
    if WRONG in verdicts_in(results):
        sys.exit(
            "bench: error: a model trains to other numbers than in PyTorch"
        )


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--each", type=int, default=5, help="models of each field; default: 5")
    add("--seed", type=int, default=0, help="default: 0")
    add(
        "--models",
        nargs="+",
        default=[],
        metavar="NAME",
        help="these instead of a draw",
    )
    add(
        "--seconds",
        type=int,
        default=900,
        help="at most, for a model; default: 900",
    )
