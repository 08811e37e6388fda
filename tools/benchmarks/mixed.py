# ===- mixed - training on a fast and a slow rank -------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Throughput of two ranks of which one is slowed down from outside.

Each rank has one core. partita profile measures both, and the plan follows from
that machine file alone. It is compared with the sum of what the ranks do alone,
with equal shares, and with PyTorch's DDP and FSDP under the same slowdown.
"""

import argparse
import json
import os
import re
import statistics
import subprocess
import sys
from pathlib import Path
from typing import Any

import mixed_drift
import mixed_torch
import numpy as np
import torch

HERE = Path(__file__).resolve().parent
LEARNING_RATE = "0.001"
WARM_UP_STEPS = 1
Steps = list[dict[str, float]]


class Bench:
    def __init__(self, arguments: argparse.Namespace) -> None:
        self.folder: Path = arguments.folder.resolve() / "mixed"
        self.partita = str(arguments.build.resolve() / "bin" / "partita")
        self.batch: int = arguments.batch
        self.steps: int = WARM_UP_STEPS + arguments.steps
        self.shares: list[float] = []
        cores = sorted(os.sched_getaffinity(0))
        if len(cores) < 2 or self.batch % 2:
            sys.exit("bench: error: needs two cores and an even --batch")
        throttle = [sys.executable, str(HERE / "throttle.py")]
        # What precedes the command of each rank.
        self.fast = ["taskset", "-c", str(cores[0])]
        self.slow = ["taskset", "-c", str(cores[-1]), *throttle]
        self.slow.append(str(arguments.slowdown))

    def call(self, *command: str) -> str:
        result = subprocess.run(
            command,
            cwd=self.folder,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        if result.returncode:
            sys.exit(f"{result.stdout}bench: error: {' '.join(command)} failed")
        return result.stdout

    def on_both(self, *command: str) -> str:
        mpirun = ["mpirun", "--oversubscribe", "--bind-to", "none"]
        mpirun += ["--allow-run-as-root"] if os.geteuid() == 0 else []
        first = ["-np", "1", *self.fast, *command]
        return self.call(*mpirun, *first, ":", "-np", "1", *self.slow, *command)

    def write_model_and_data(self) -> None:
        sys.path.insert(0, str(HERE.parent / "python"))
        import partita_torch

        (self.folder / "data").mkdir(parents=True, exist_ok=True)
        partita_torch.export(
            mixed_torch.build(),
            torch.zeros(2, *mixed_torch.IMAGE),
            self.folder / "model.onnx",
            input_names=["input"],
        )
        generator = np.random.default_rng(1)
        samples = self.batch * self.steps
        images = generator.random((samples, *mixed_torch.IMAGE), np.float32)
        np.save(self.folder / "data" / "input.npy", images)
        labels = generator.integers(0, mixed_torch.CLASSES, samples)
        np.save(self.folder / "data" / "labels.npy", labels)

    def profile_and_compile(self, minutes: float) -> None:
        model = ["model.onnx", "--batch", str(self.batch)]
        limit = ["--minutes", str(minutes)]
        print(self.on_both(self.partita, "profile", *model, *limit), end="")
        # The baselines get the micro-batch at which rank 0 is fastest.
        machine = (self.folder / "machine.yaml").read_text()
        best = re.findall(r"each at micro-batch (\d+)", machine)[0]
        fixed = f"--search off --micro-batch {best} --ranks"
        for name, flags in (
            ("solo", f"{fixed} 1"),
            ("equal", f"{fixed} 2"),
            ("planned", "--machine machine.yaml"),
        ):
            self.call(
                self.partita, "compile", *model, *flags.split(), "-o", name
            )

    def train(self, program: str, alone: list[str] | None = None) -> Steps:
        command = (
            f"./{program} --data data --no-shuffle --quiet --metrics metrics"
            f" --steps {self.steps} --lr {LEARNING_RATE}"
        ).split()
        if alone:
            self.call(*alone, *command)
        else:
            self.on_both(*command)
        lines = (self.folder / "metrics").read_text().splitlines()
        *steps, closing = map(json.loads, lines)
        if program == "planned":
            self.shares = [rank["samples"] for rank in closing["ranks"]]
        return steps

    def train_with_torch(self) -> dict[str, Steps]:
        (self.folder / "store").unlink(missing_ok=True)
        script = [sys.executable, "-B", str(HERE / "mixed_torch.py")]
        sizes = [str(self.batch), str(self.steps), LEARNING_RATE]
        ranks = [
            subprocess.Popen(
                [*prefix, *script, str(self.folder), str(rank), *sizes],
                env={**os.environ, "GLOO_SOCKET_IFNAME": "lo"},
            )
            for rank, prefix in enumerate((self.fast, self.slow))
        ]
        try:
            if any(rank.wait() for rank in ranks):
                sys.exit("bench: error: PyTorch failed")
        finally:
            for rank in ranks:
                rank.terminate()
        results = json.loads((self.folder / "torch.json").read_text())
        return {f"PyTorch {name}": steps for name, steps in results.items()}

    def measure_drift(self, slowdown: float) -> tuple[float, float]:
        """Samples per second of a run that adapts, and of its hosts alone."""

        def alone(core: int) -> float:
            first, *_, last = self.train("solo", ["setsid", "-w", "taskset", "-c", str(core)])
            return (last["step"] - first["step"]) / (last["seconds"] - first["seconds"])

        train = f"train model.onnx --data data --batch {self.batch} --lr {LEARNING_RATE}"
        together, summed = mixed_drift.measure(
            [self.partita, *train.split()], self.folder / "drift", 2 * self.steps, slowdown, alone
        )
        return self.batch * together, self.batch * summed

    def measure_round(self) -> dict[str, float]:
        """Samples per second of every side."""
        sides = {
            "fast rank alone": self.train("solo", self.fast),
            "slow rank alone": self.train("solo", self.slow),
            "profiled plan": self.train("planned"),
            "equal shares": self.train("equal"),
            **self.train_with_torch(),
        }
        expected = sides["fast rank alone"][-1]["loss"]
        rates = {}
        for name, steps in sides.items():
            if abs(steps[-1]["loss"] - expected) > 1e-3 * expected:
                sys.exit(
                    f"bench: error: {name} ends at loss {steps[-1]['loss']}, "
                    f"one rank at {expected}"
                )
            seconds = steps[-1]["seconds"] - steps[WARM_UP_STEPS - 1]["seconds"]
            rates[name] = self.batch * (self.steps - WARM_UP_STEPS) / seconds
        rates["sum of both alone"] = (
            rates["fast rank alone"] + rates["slow rank alone"]
        )
        return rates


def run(arguments: argparse.Namespace) -> None:
    bench = Bench(arguments)
    bench.write_model_and_data()
    bench.profile_and_compile(arguments.profile_minutes)
    rounds = [bench.measure_round() for _ in range(arguments.rounds)]
    print(
        f"\nmeasured, in turns; PyTorch {torch.__version__}; the plan's shares "
        f"are {' and '.join(f'{share:g}' for share in bench.shares)} samples"
    )
    print(f"{'':<20}{'samples/s':>10}   profiled plan / this (range)")
    targets = {"sum of both alone": 0.9, "equal shares": 1.7}
    for name in rounds[0]:
        ratios = [each["profiled plan"] / each[name] for each in rounds]
        print(
            f"{name:<20}{statistics.median(r[name] for r in rounds):>10.1f}"
            f"   {statistics.median(ratios):.2f}"
            f" ({min(ratios):.2f} to {max(ratios):.2f})"
            + (f", target {targets[name]}" if name in targets else "")
        )
    if os.geteuid() != 0:
        print("a host that slows down: left out, as test hosts need root")
        return
    drifts = [bench.measure_drift(arguments.slowdown) for _ in range(arguments.rounds)]
    ratios = [together / summed for together, summed in drifts]
    print(
        "a host slows down, without profile or machine file: "
        f"{statistics.median(rate for rate, _ in drifts):.1f} samples/s once planned "
        f"again, {statistics.median(ratios):.2f} ({min(ratios):.2f} to "
        f"{max(ratios):.2f}) of the sum of both alone, target 0.9"
    )


def add_options(parser: Any) -> None:
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--steps", type=int, default=4, help="measured steps")
    parser.add_argument("--batch", type=int, default=128, help="of both ranks")
    parser.add_argument("--slowdown", type=float, default=3)
    parser.add_argument("--profile-minutes", type=float, default=1)
