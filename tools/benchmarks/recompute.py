# ===- recompute - a model that just does not fit --------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Times the search's recomputation against that of every block, on two ranks.

A Llama has one row on each rank. The ranks get so little memory that a share of
the temporaries of a step is missing. The sides run in turns, and must have the
same losses. The side that recomputes nothing does not fit that memory, and
shows what the others lose.
"""

import argparse
import json
import resource
import statistics
import sys
from pathlib import Path
from typing import Any

from measuring import Failure, output_of, simulated_seconds

SHAPES = Path(__file__).resolve().parents[2] / "test/Inputs/python/llama_shapes.py"
WARM_UP_STEPS = 1
NOMINAL_LINK = {"bandwidth": "10 GB/s", "latency": "5 us"}
SIDES = {
    "nothing": "--search off --recompute off",
    "search": "",
    "blocks": "--search off --recompute layers",
}


class Bench:
    def __init__(self, arguments: argparse.Namespace) -> None:
        self.folder: Path = arguments.folder.resolve() / "recompute"
        self.folder.mkdir(parents=True, exist_ok=True)
        self.partita = arguments.build.resolve() / "bin" / "partita"
        self.steps: int = arguments.steps
        self.model = self.folder / "model.onnx"
        width = arguments.width
        sizes = f"--blocks 8 --width {width} --heads 4 --mlp {3 * width}"
        sizes += f" --vocabulary 256 --sequence {4 * width} --seed 1"
        output_of(sys.executable, SHAPES, self.model, *sizes.split())

    def machine(self, link: dict[str, str], **more: object) -> list[object]:
        group = {"devices": 2, "cores": 2, "kind": "cpu-core", **more}
        path = self.folder / "machine.yaml"
        path.write_text(json.dumps({"groups": [group], "links": {"inside": link}}))
        return ["--machine", path]

    def compile(self, side: str, *more: object) -> None:
        flags = f"--batch 2 --ranks 2 --loss causal_lm {SIDES[side]}".split()
        output_of(
            self.partita, "compile", self.model, *flags, *more, "-o", self.folder / side
        )

    def stored(self, side: str, name: str) -> Any:
        return json.loads((self.folder / f"{side}.src" / name).read_text())

    def first_class(self, side: str) -> Any:
        return self.stored(side, "certificate.json")["classes"][0]

    def train(self, side: str) -> tuple[float, float, float]:
        """Returns the seconds and the CPU seconds of a step, and the last loss."""

        def cpu_seconds() -> float:
            used = resource.getrusage(resource.RUSAGE_CHILDREN)
            return used.ru_utime + used.ru_stime

        metrics, steps = self.folder / "metrics.jsonl", WARM_UP_STEPS + self.steps
        before = cpu_seconds()
        words = f"--synthetic --quiet --threads 1 --steps {steps} --metrics".split()
        output_of(self.folder / side, *words, metrics)
        cpu = (cpu_seconds() - before) / steps
        rows = [json.loads(line) for line in metrics.read_text().splitlines()]
        rows = [row for row in rows if "loss" in row]
        seconds = rows[-1]["seconds"] - rows[WARM_UP_STEPS - 1]["seconds"]
        return seconds / self.steps, cpu, rows[-1]["loss"]

    def predict(self, minutes: float) -> dict[str, float]:
        """Simulates each side after measuring the link and the kernels of all."""
        calibration = self.folder / "calibration.json"
        calibration.unlink(missing_ok=True)
        limit = "-o", calibration, "--minutes", minutes
        output_of(self.partita, "profile", "--links", *limit)
        measured = {"calibration": calibration.name}
        machine = self.machine({"level": "threads", **measured}, **measured)
        schedules = {s: self.folder / f"{s}.src" / "schedule.mlir" for s in SIDES}
        for schedule in schedules.values():
            output_of(self.partita, "profile", schedule, *machine, *limit)
        return {
            side: simulated_seconds(output_of(self.partita, "simulate", path, *machine))
            for side, path in schedules.items()
        }


def compare(arguments: argparse.Namespace) -> None:
    bench = Bench(arguments)
    bench.compile("nothing")
    whole = bench.first_class("nothing")
    missing = arguments.missing * (whole["arena"] - whole["persistent"])
    memory = int(whole["arena"] - missing)
    bench.compile("search", *bench.machine(NOMINAL_LINK, memory=f"{memory} B"))
    bench.compile("blocks")
    predicted = bench.predict(arguments.predict) if arguments.predict else {}
    rounds = [
        {side: bench.train(side) for side in SIDES} for _ in range(arguments.rounds)
    ]
    losses = [loss for _, _, loss in rounds[0].values()]
    if max(losses) - min(losses) > 1e-4 * min(losses):
        raise Failure(f"the sides end at different losses: {losses}")
    print(f"A rank has {memory / 1e6:.1f} MB. Median and range of the rounds:\n")
    print("| side | recomputes | arena, MB | step, ms | CPU, ms | predicted, ms |")
    print("|---|---|---|---|---|---|")
    for side in SIDES:
        steps, cpu = ([1e3 * each[side][i] for each in rounds] for i in (0, 1))
        cells = [
            side,
            " ".join(bench.stored(side, "plan.json").get("recompute", [])),
            f"{bench.first_class(side)['arena'] / 1e6:.1f}",
            f"{statistics.median(steps):.0f} ({min(steps):.0f} to {max(steps):.0f})",
            f"{statistics.median(cpu):.0f}",
            f"{1e3 * predicted[side]:.0f}" if predicted else "",
        ]
        print(f"| {' | '.join(cells)} |")


def run(arguments: argparse.Namespace) -> None:
    try:
        compare(arguments)
    except Failure as failure:
        sys.exit(f"bench: error: {failure}")


def add_options(parser: Any) -> None:
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--steps", type=int, default=4, help="measured steps")
    parser.add_argument(
        "--width", type=int, default=256, help="features; a row has four times as many"
    )
    parser.add_argument(
        "--missing", type=float, default=0.2, help="the share of the temporaries"
    )
    parser.add_argument(
        "--predict",
        type=float,
        nargs="?",
        const=0.5,
        metavar="MINUTES",
        help="also simulate the sides, after partita profile has measured each",
    )
