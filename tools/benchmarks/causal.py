# ===- causal - ranks that share one causal row ----------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Two ranks that share one long row of causal attention, by three layouts.

The model is one attention block with a single key head, trained with AdamW in
fp32. Every layout must give PyTorch's first loss. The layouts take turns, and
each counts the round with the least CPU time. A rank is a thread, which sleeps
while it waits, so its CPU time holds also on a busy host. The step's wall time
and the calibration of --predict need two quiet cores. Relative figures are over
those of the first layout, and the simulated ones need no calibration.
"""

import argparse
import contextlib
import json
import math
import os
import subprocess
import sys
import time
from pathlib import Path

import numpy as np
import torch
from domain import FLAGS, predicted_step
from measuring import (
    Failure,
    count,
    milliseconds,
    note,
    output_of,
    print_table,
    simulated_seconds,
)

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "python"))
import partita_torch

DEPTH, STEPS = 64, 6
# The query heads of each layout, and its flags beside --grid 2:domain. Two
# ranks cannot divide three heads, and so get uneven shards of the queries.
LAYOUTS = {
    "equal shards of the queries": (2, ["--split", "*attention*=q:domain"]),
    "heads": (2, []),
    "uneven shards of the queries": (3, []),
}


class Block(torch.nn.Module):  # type: ignore[misc]
    def __init__(self, heads: int) -> None:
        super().__init__()
        self.heads = heads
        self.qkv = torch.nn.Linear(DEPTH, (heads + 2) * DEPTH)
        self.out = torch.nn.Linear(heads * DEPTH, DEPTH)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        heads = self.qkv(x).unflatten(2, (-1, DEPTH)).transpose(1, 2)
        q, k, v = heads.split([self.heads, 1, 1], 1)
        y = torch.nn.functional.scaled_dot_product_attention(
            q, k, v, is_causal=True, enable_gqa=True
        )
        return x + self.out(y.transpose(1, 2).flatten(2))


def thread_seconds(*command: object) -> list[float]:
    """Runs a program, and returns the CPU time of its threads, oldest first."""
    seconds = {}
    with subprocess.Popen(
        list(map(str, command)),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        while process.poll() is None:
            # A thread takes its figures with it when it ends.
            with contextlib.suppress(OSError):
                for thread in Path(f"/proc/{process.pid}/task").iterdir():
                    stat = (thread / "stat").read_text().rpartition(")")[2]
                    ticks = sum(map(int, stat.split()[11:13]))
                    seconds[int(thread.name)] = ticks / os.sysconf("SC_CLK_TCK")
            time.sleep(0.02)
        if process.returncode:
            raise Failure(f"{command[0]} failed:\n{process.communicate()[1]}")
    return [seconds[thread] for thread in sorted(seconds)]


class Layout:
    """The program of one layout, and the best round that it has had."""

    def __init__(self, name: str, arguments: argparse.Namespace) -> None:
        note(f"{name}: exporting and compiling")
        self.name = name
        self.heads, flags = LAYOUTS[name]
        folder: Path = arguments.folder.resolve() / "causal" / name.split()[0]
        self.data, self.program = folder / "data", folder / "train"
        self.data.mkdir(parents=True, exist_ok=True)
        torch.manual_seed(0)
        net, x = Block(self.heads), torch.randn(1, arguments.tokens, DEPTH)
        model = folder / "model.onnx"
        partita_torch.export(
            net, x, model, dynamic_batch=False, input_names=["x"]
        )
        with torch.no_grad():
            self.loss = net(x).square().mean().item()
        np.save(self.data / "x.npy", x)
        np.save(self.data / "labels.npy", torch.zeros_like(x))
        self.partita = arguments.build / "bin" / "partita"
        words = model, *FLAGS, "--grid", "2:domain", *flags
        output_of(self.partita, "compile", *words, "-o", self.program)
        machine = folder / "nominal.yaml"
        group = {"nodes": 2, "kind": "cpu-core"}
        links = {"between": "infiniband-400"}
        machine.write_text(json.dumps({"groups": [group], "links": links}))
        self.nominal = simulated_seconds(
            output_of(self.partita, "simulate", *words, "--machine", machine)
        )
        self.step = math.inf
        self.computing = [math.inf] * 2

    def run_round(self) -> None:
        metrics = self.program.with_name("metrics.jsonl")
        metrics.unlink(missing_ok=True)
        threads = thread_seconds(
            *(self.program, "--data", self.data, "--epochs", STEPS),
            *("--threads", 1, "--metrics", metrics),
        )
        lines = [json.loads(line) for line in metrics.read_text().splitlines()]
        steps = [line for line in lines if "step" in line and "loss" in line]
        if not math.isclose(steps[0]["loss"], self.loss, rel_tol=1e-4):
            raise Failure(f"the loss is {steps[0]['loss']}, not {self.loss}")
        rate = max(line["samples_per_second"] for line in steps)
        self.step = min(self.step, 1 / rate)
        busiest = sorted(range(len(threads)), key=threads.__getitem__)[-2:]
        ranks = [threads[i] / STEPS for i in sorted(busiest)]
        if len(ranks) < 2 or min(ranks) == 0:
            raise Failure(
                "the run is too short to be timed; give more --tokens"
            )
        self.computing = min(self.computing, ranks, key=sum)

    def row(self, first: "Layout", minutes: float | None) -> dict[str, str]:
        ratio = max(self.computing) / min(self.computing)
        relative = max(self.computing) / max(first.computing)
        row = {
            "layout": self.name,
            "query heads": str(self.heads),
            "rank 0 CPU ms": milliseconds(self.computing[0]),
            "rank 1 CPU ms": milliseconds(self.computing[1]),
            "slower over faster": f"{ratio:.2f}",
            "slower rank, relative": f"{relative:.2f}",
            "simulated, relative": f"{self.nominal / first.nominal:.2f}",
            "step ms": milliseconds(self.step),
        }
        if minutes:
            seconds = predicted_step(self.partita, self.program, minutes)
            row["predicted step ms"] = milliseconds(seconds)
        return row


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--tokens", type=count, default=8192)
    parser.add_argument("--rounds", type=count, default=3)
    parser.add_argument(
        "--predict",
        type=float,
        nargs="?",
        const=0.3,
        metavar="MINUTES",
        help="also simulate each layout, after partita profile has measured "
        "its link and its kernels for this long each (default 0.3)",
    )


def run(arguments: argparse.Namespace) -> None:
    try:
        layouts = [Layout(name, arguments) for name in LAYOUTS]
        for _ in range(arguments.rounds):
            for layout in layouts:
                layout.run_round()
        print_table([x.row(layouts[0], arguments.predict) for x in layouts])
    except Failure as error:
        sys.exit(f"bench: error: {error}")
