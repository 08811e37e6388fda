# ===- function.py - a function against a training program -----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Times the two calls of --function against the same passes of a training step.

The function is called by examples/function.c. The baseline is a traced step of
the training program, from its first kernel to its end, less the kernels of its
loss and of its updates. Both are data parallel, with one thread for each rank.
They take turns. A round counts the fastest of five steps, and the table gives
the median of the rounds.
"""

import argparse
import collections
import json
import re
import statistics
import sys
from collections.abc import Callable
from pathlib import Path

import step_models
import torch
from partita_torch import export
from partita_torch.timed_step import UNet
from step import Failure, count, note, output_of
from step_models import Job
from step_report import milliseconds, print_table

ROOT = Path(__file__).resolve().parents[2]
STEPS = 5


def unet() -> Job:
    volumes = {"x": torch.randn(2, 1, 32, 32, 32)}
    return Job(UNet(16), volumes, torch.randn(2, 4, 32, 32, 32))


# A larger vocabulary would let training fuse the last layer into its loss.
MODELS: dict[str, Callable[[], Job]] = {
    "resnet18": lambda: step_models.vision("resnet18", 8),
    "gpt": lambda: step_models.gpt(8, 128, words=1024),
    "unet3d": unet,
    "gpt_small": lambda: step_models.gpt(4, 16, words=100, width=64, depth=1),
}


def seconds_of_passes(trace: Path) -> float:
    """Returns the fastest step of a trace, on the rank that takes longest."""
    spans = collections.defaultdict(list)
    for event in json.loads(trace.read_text())["traceEvents"]:
        if event.get("cat") in ("kernel", "step"):
            spans[event["args"]["step"], event["pid"]].append(event)
    steps: dict[int, float] = collections.defaultdict(float)
    for (step, _), events in spans.items():
        kernels = [each for each in events if each["cat"] == "kernel"]
        end = max(each["ts"] + each["dur"] for each in events)
        others = sum(
            each["dur"]
            for each in kernels
            if each["args"].get("phase") in ("loss", "update")
        )
        own = end - min(each["ts"] for each in kernels) - others
        steps[step] = max(steps[step], own / 1e6)
    return min(steps.values())


class Pair:
    """A model as a function and as a training program."""

    def __init__(
        self, name: str, ranks: int, arguments: argparse.Namespace
    ) -> None:
        self.folder: Path = arguments.folder / "function" / f"{name}-{ranks}"
        self.folder.mkdir(parents=True, exist_ok=True)
        job, model = MODELS[name](), self.folder.with_name(f"{name}.onnx")
        note(f"{name}: compiling for {ranks} rank(s)")
        if not model.exists():
            export(job.module, job.inputs, model)
        job.write_data(self.folder / "data")
        flags = job.compile_flags()
        batch, loss = flags[:2], flags[2:4]
        command = [arguments.build / "bin/partita", "compile", model, *batch]
        command += ["--ranks", ranks, "--search", "off"]
        command += ["--overlap-steps", "off"]
        library = self.folder / "libmodel.so"
        output_of(*command, *loss, "--lr", 1e-6, "-o", self.folder / "train")
        output_of(*command, "--function", "-o", library)
        output_of(
            *("cc", "-O2", ROOT / "examples/function.c", library),
            *(f"-I{ROOT}/runtime/include", "-Wl,-rpath,$ORIGIN"),
            *("-o", self.folder / "call"),
        )

    def time_function(self) -> float:
        return min(map(float, output_of(self.folder / "call").split()))

    def time_training(self) -> float:
        trace = self.folder / "trace.json"
        output_of(
            *(self.folder / "train", "--data", self.folder / "data"),
            *("--threads", 1, "--epochs", STEPS, "--trace", trace),
        )
        return seconds_of_passes(trace)


def add_options(parser: argparse.ArgumentParser) -> None:
    usual = [name for name in MODELS if name != "gpt_small"]
    parser.add_argument("--models", nargs="+", choices=MODELS, default=usual)
    parser.add_argument("--ranks", nargs="+", type=count, default=[1, 2])
    parser.add_argument("--rounds", type=count, default=3)


def measure(
    name: str, ranks: int, arguments: argparse.Namespace
) -> dict[str, str]:
    pair = Pair(name, ranks, arguments)
    rounds = [
        (pair.time_function(), pair.time_training())
        for _ in range(arguments.rounds)
    ]
    function, training = map(statistics.median, zip(*rounds, strict=True))
    ratios = [own / other for own, other in rounds]
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
    return {
        "model": name,
        "ranks": str(ranks),
        "function, ms": milliseconds(function),
        "training's passes, ms": milliseconds(training),
        "ratio": f"{statistics.median(ratios):.2f} ({spread})",
    }


def run(arguments: argparse.Namespace) -> None:
    try:
        rows = [
            measure(name, ranks, arguments)
            for name in arguments.models
            for ranks in arguments.ranks
        ]
    except Failure as error:
        sys.exit(f"bench: error: {error}")
    cpus = Path("/proc/cpuinfo").read_text()
    processor = [*re.findall(r"model name\s*: (.*)", cpus), "this processor"][0]
    print(f"On {processor}.")
    print_table(rows)
