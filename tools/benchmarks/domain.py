# ===- domain - ranks that share one sample --------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Two ranks that share one sample, against one core and two halves.

A step is AdamW in fp32 with a squared error. All sides get the same weights and
sample, and must have PyTorch's first loss. They take turns, and each counts its
fastest step. `tools/bench speed` has PyTorch's time for such samples.

"Two halves" are two programs at once, each with half of the sample and no
border. What they lose against half of one core's time is the machine's own.
Activations are the arena of the fullest rank less its weights, gradients and
optimizer state. Peak memory is the resident size of the process, which holds
both ranks. It needs two quiet cores.
"""

import argparse
import contextlib
import json
import math
import re
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import network
import numpy as np
import torch
from measuring import (
    Failure,
    count,
    milliseconds,
    note,
    output_of,
    print_table,
    processor,
    simulated_seconds,
)
from speed.models import monai_nets

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "python"))
import partita_torch

STEPS = 4
FLAGS = "--batch 1 --loss mse --optimizer adamw --lr 1e-4".split()
# The program and the threads of each of its ranks.
SIDES = {"one core": (1, 1), "two threads": (1, 2), "two ranks": (2, 1)}
Model = tuple[torch.nn.Module, tuple[int, ...]]


def unet3d() -> Model:
    widths = 16, 32, 64, 128, 256
    net = monai_nets().UNet(3, 1, 3, widths, [2] * 4, num_res_units=2)
    return net, (1, 96, 96, 96)


def segresnet() -> Model:
    return monai_nets().SegResNet(3, 16, 4, 3), (4, 48, 48, 48)


def unet2d() -> Model:
    import segmentation_models_pytorch as smp

    return smp.Unet("resnet18", encoder_weights=None, classes=8), (3, 384, 384)


def small() -> Model:
    layers = [torch.nn.Conv2d(4, 4, 3, padding=1) for _ in range(2)]
    return torch.nn.Sequential(*layers), (4, 64, 64)


MODELS: dict[str, Callable[[], Model]] = {
    each.__name__: each for each in (unet3d, segresnet, unet2d, small)
}


class Case:
    """A model with its sample, and its programs for one and for two ranks."""

    def __init__(
        self, name: str, arguments: argparse.Namespace, is_half: bool = False
    ) -> None:
        note(f"{name}: exporting and compiling")
        self.folder: Path = arguments.folder.resolve() / "domain" / name
        if is_half:
            self.folder /= "half"
        (self.folder / "data").mkdir(parents=True, exist_ok=True)
        torch.manual_seed(0)
        self.net, shape = MODELS[name]()
        self.x = torch.randn(1, shape[0], shape[1] // (1 + is_half), *shape[2:])
        model = self.folder / "model.onnx"
        partita_torch.export(
            self.net, self.x, model, dynamic_batch=False, input_names=["x"]
        )
        with torch.no_grad():
            y = self.net(self.x)
        self.loss = y.square().mean().item()
        np.save(self.folder / "data/x.npy", self.x)
        np.save(self.folder / "data/labels.npy", torch.zeros_like(y))
        self.partita = partita = arguments.build / "bin" / "partita"
        self.activations = {}
        for ranks in [1] if is_half else [1, 2]:
            words = [model, *FLAGS, *["--grid", "2:domain"] * (ranks - 1)]
            output_of(partita, "compile", *words, "-o", self.program(ranks))
            plan = output_of(partita, "simulate", *words, *self.machine(ranks))
            self.activations[ranks] = bytes_of(plan, "memory") - bytes_of(
                plan, "state"
            )

    def program(self, ranks: int) -> Path:
        return self.folder / f"train{ranks}"

    def machine(self, ranks: int) -> list[object]:
        """Returns a machine for `simulate`, of which only the sizes are read."""
        path = self.folder / "machine.yaml"
        group = {"nodes": ranks, "kind": "cpu-core"}
        links = {"between": "1GbE"}
        path.write_text(json.dumps({"groups": [group], "links": links}))
        return ["--machine", path]

    def partita_step(
        self,
        ranks: int,
        threads: int,
        hosts: network.Cluster | None = None,
        side: int = 0,
    ) -> tuple[float, int]:
        """Returns the seconds of the fastest step, and the resident bytes."""
        metrics = self.folder / f"metrics{side}.jsonl"
        metrics.unlink(missing_ok=True)
        command = [
            *(self.program(ranks), "--data", self.folder / "data"),
            *("--epochs", STEPS, "--threads", threads, "--metrics", metrics),
        ]
        if hosts is None:
            output_of(*command)
        else:
            pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
            job = hosts.start_mpi(list(map(str, command)), **pipes)
            said = job.communicate()[0]
            if job.returncode:
                raise Failure(f"the run on two hosts failed:\n{said.decode()}")
        lines = [json.loads(line) for line in metrics.read_text().splitlines()]
        steps = [line for line in lines if "step" in line and "loss" in line]
        if not math.isclose(steps[0]["loss"], self.loss, rel_tol=1e-3):
            raise Failure(f"the loss is {steps[0]['loss']}, not {self.loss}")
        rate = max(line["samples_per_second"] for line in steps)
        return 1 / rate, lines[-1]["resident_bytes"]

    def step_of_two(self) -> float:
        """Runs one rank twice at once, and returns the slower one's seconds."""
        with ThreadPoolExecutor(2) as pool:
            runs = pool.map(lambda i: self.partita_step(1, 1, side=i), range(2))
            return max(seconds for seconds, _ in runs)


def predicted_step(partita: Path, program: Path, minutes: float) -> float:
    """Simulates a program of two ranks after measuring their kernels and link."""
    machine = program.with_name("measured.yaml")
    calibration = program.with_name("calibration.json")
    calibration.unlink(missing_ok=True)
    schedule = f"{program}.src/schedule.mlir"
    limit = "-o", calibration, "--minutes", minutes
    output_of(partita, "profile", "--links", *limit)
    measured = {"calibration": calibration.name}
    group = {"devices": 2, "cores": 2, "kind": "cpu-core", **measured}
    links = {"inside": {"level": "threads", **measured}}
    machine.write_text(json.dumps({"groups": [group], "links": links}))
    words = schedule, "--machine", machine
    output_of(partita, "profile", *words, *limit)
    if not json.loads(calibration.read_text()).get("launches"):
        raise Failure("no kernel was measured; give --predict more time")
    return simulated_seconds(output_of(partita, "simulate", *words))


def bytes_of(report: str, line: str) -> float:
    """Adds up the sizes in a line of a report."""
    text = re.findall(rf"^{line}  .*", report, re.M)[0]
    sizes = re.findall(r"([\d.]+) ([KMG]?)B", text)
    units = {"": 1, "K": 1e3, "M": 1e6, "G": 1e9}
    return sum(float(size) * units[unit] for size, unit in sizes)


def measure(
    name: str, arguments: argparse.Namespace, hosts: network.Cluster | None
) -> dict[str, str]:
    case, half = Case(name, arguments), Case(name, arguments, is_half=True)
    sides: dict[str, Any] = dict(SIDES)
    if hosts:
        sides["two hosts"] = 2, 1, hosts
    best = dict.fromkeys([*sides, "two halves"], math.inf)
    peaks = {}
    for _ in range(arguments.rounds):
        for side, words in sides.items():
            seconds, peaks[side] = case.partita_step(*words)
            best[side] = min(best[side], seconds)
        best["two halves"] = min(best["two halves"], half.step_of_two())
    if arguments.predict:
        best["two ranks, predicted"] = predicted_step(
            case.partita, case.program(2), arguments.predict
        )
    share = case.activations[2] / case.activations[1]
    return {
        **{f"{side} ms": milliseconds(each) for side, each in best.items()},
        "over one core": f"{best['one core'] / best['two ranks']:.2f}",
        "over two halves": f"{best['two halves'] / best['two ranks']:.2f}",
        "activations of a rank": f"{100 * share:.0f} %",
        "peak MB, one core": f"{peaks['one core'] / 1e6:.0f}",
        "peak MB, two ranks": f"{peaks['two ranks'] / 1e6:.0f}",
    }


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--models", nargs="+", choices=MODELS, default=list(MODELS)[:3]
    )
    parser.add_argument("--rounds", type=count, default=3)
    parser.add_argument(
        "--predict",
        type=float,
        nargs="?",
        const=0.3,
        metavar="MINUTES",
        help="also simulate the two ranks, after partita profile has measured "
        "their link and their kernels for this long each (default 0.3)",
    )
    parser.add_argument(
        "--rate",
        help="also run the ranks on two test hosts with links of this rate, "
        "such as 1gbit; needs root",
    )


def run(arguments: argparse.Namespace) -> None:
    try:
        with contextlib.ExitStack() as stack:
            hosts = None
            if arguments.rate:
                network.check_rights()
                hosts = stack.enter_context(network.Cluster(2))
                hosts.shape(arguments.rate)
            rows = [
                {"model": name} | measure(name, arguments, hosts)
                for name in arguments.models
            ]
    except (Failure, network.NetworkError) as error:
        sys.exit(f"bench: error: {error}")
    print(f"On {processor()}.")
    print_table(rows)
