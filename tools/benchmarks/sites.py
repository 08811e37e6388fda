# ===- sites.py - DiLoCo between two sites ---------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""All weights of a pretrained model are tuned on two hosts with a slow link.

The text is Perl's manual, and the hosts are network namespaces. In each round
DiLoCo takes some steps, and so do the same replicas without ever mixing; the
first step of each warms up. Then DiLoCo and exact training learn the same
samples, the latter without the slow link. Needs root, Debian's perl-doc,
vde-switch and vde-wirefilter.
"""

import argparse
import json
import os
import random
import shlex
import statistics
import sys
from pathlib import Path
from typing import Any

import network
import real_data
from measuring import Failure, count, note, output_of

DILOCO = "--sync diloco --mix-every 30 --mix-bits 4"
# No run is long enough for the first mix of this.
UNMIXED = "--sync diloco --mix-every 1024 --mix-delay 0"
PARAGRAPHS = {"train": 4000, "test": 150}


class Job:
    """The data, and the programs for it."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments = arguments
        self.folder: Path = arguments.folder.resolve() / "sites"
        self.folder.mkdir(parents=True, exist_ok=True)

    def partita_torch(self, command: str, *words: object) -> None:
        output_of(
            *(
                "env",
                f"PYTHONPATH={Path(__file__).resolve().parents[1] / 'python'}",
            ),
            *(sys.executable, "-m", "partita_torch", command),
            *(self.arguments.model, *words),
            *("--sequence-length", self.arguments.length),
        )

    def write_inputs(self) -> None:
        stamp = self.folder / "inputs.json"
        wanted = json.dumps([self.arguments.model, self.arguments.length])
        if stamp.exists() and stamp.read_text() == wanted:
            return
        note("exporting and tokenizing")
        for part, pages in real_data.perl_pages().items():
            text = "".join(page.read_text("latin-1") for page in pages)
            prose = [each for each in text.split("\n\n") if len(each) > 200]
            chosen = random.Random(1).sample(prose, PARAGRAPHS[part])
            lines = self.folder / f"{part}.jsonl"
            lines.write_text(
                "".join(json.dumps({"text": each}) + "\n" for each in chosen)
            )
            self.partita_torch(
                "tokenize", lines, "--pack", "-o", self.folder / part
            )
        self.partita_torch("export", "-o", self.folder / "model.onnx")
        stamp.write_text(wanted)

    def compile(self, name: str, flags: str) -> None:
        note(f"compiling {name}")
        output_of(
            *(self.arguments.build / "bin" / "partita", "compile"),
            *(self.folder / "model.onnx", "-o", self.folder / name),
            *("--loss", "causal_lm", "--batch", self.arguments.batch),
            *("--optimizer", "adamw", "--lr", 1e-4, "--clip-norm", 1),
            *("--ranks", 2, "--search", "off", *shlex.split(flags)),
        )

    def train(
        self, cluster: Any, name: str, steps: int, *flags: object
    ) -> list[dict[str, Any]]:
        """Returns the lines of the metrics. Without hosts, ranks are threads."""
        metrics = self.folder / f"{name}.jsonl"
        words = [self.folder / name, "--data", self.folder / "train", "--quiet"]
        words += [
            "--steps",
            steps,
            "--threads",
            1,
            "--metrics",
            metrics,
            *flags,
        ]
        if not cluster:
            output_of(*words)
        elif cluster.start_mpi(list(map(str, words))).wait():
            raise Failure(f"{name} has failed on the hosts")
        return list(map(json.loads, metrics.read_text().splitlines()))


def step_seconds(lines: list[dict[str, Any]]) -> float:
    ends = [line["seconds"] for line in lines if "loss" in line]
    return float((ends[-1] - ends[0]) / (len(ends) - 1))


def compare_speeds(job: Job, cluster: Any) -> None:
    ratios = []
    for number in range(job.arguments.rounds):
        mixed, unmixed = (
            step_seconds(job.train(cluster, name, job.arguments.round_steps))
            for name in ("diloco", "unmixed")
        )
        ratios.append(100 * unmixed / mixed)
        print(
            f"round {number + 1}: a step takes {mixed:.3f} s, and {unmixed:.3f} s "
            "without communication",
            flush=True,
        )
    print(
        f"DiLoCo has {statistics.median(ratios):.1f} % of the speed without "
        f"communication ({min(ratios):.1f} to {max(ratios):.1f})"
    )


def compare_losses(job: Job, cluster: Any) -> None:
    steps = job.arguments.steps
    flags = ["--eval", "--eval-data", job.folder / "test"]
    schedule = ["--lr-schedule", "cosine", "--warmup", steps // 20]
    for title, hosts, name, length in (
        ("before", None, "exact", 0),
        ("exact", None, "exact", steps),
        ("DiLoCo", cluster, "diloco", steps),
    ):
        lines = job.train(
            hosts, name, length, *flags, *(schedule if length else [])
        )
        last = {key: value for line in lines for key, value in line.items()}
        sent = last.get("network_bytes_sent", 0) / 2 / max(length, 1)
        print(
            f"{title:<7}validation loss {last['eval_loss']:.4f} after {length} "
            f"steps, in each of which a host sends {sent / 1e6:.2f} MB",
            flush=True,
        )


def run(arguments: argparse.Namespace) -> None:
    try:
        network.check_rights()
        # A packet passes the links of both hosts.
        delay = str(arguments.latency // 2)
        network.check_delay(delay)
        job = Job(arguments)
        job.write_inputs()
        job.compile("diloco", f"{DILOCO} {arguments.diloco}")
        if arguments.rounds:
            job.compile("unmixed", UNMIXED)
        if arguments.steps:
            job.compile("exact", "")
        print(
            f"{arguments.model}, {arguments.batch} x {arguments.length} tokens; "
            f"{arguments.rate}, {arguments.latency} ms; "
            f"{len(os.sched_getaffinity(0))} cores"
        )
        with network.Cluster(2) as cluster:
            cluster.shape(arguments.rate)
            cluster.delay(delay)
            if arguments.rounds:
                compare_speeds(job, cluster)
            if arguments.steps:
                compare_losses(job, cluster)
    except (Failure, network.NetworkError) as error:
        sys.exit(f"bench: error: {error}")


def add_options(parser: Any) -> None:
    parser.add_argument(
        "--model", default="HuggingFaceTB/SmolLM2-135M-Instruct"
    )
    parser.add_argument("--length", type=count, default=128)
    parser.add_argument("--batch", type=count, default=4)
    parser.add_argument("--rate", default="100mbit")
    parser.add_argument(
        "--latency", type=count, default=20, help="one way, in ms"
    )
    parser.add_argument("--rounds", type=int, default=3, help="0: no speeds")
    parser.add_argument("--round-steps", type=count, default=8)
    parser.add_argument("--steps", type=int, default=60, help="0: no losses")
    parser.add_argument(
        "--diloco",
        metavar="ARGUMENTS",
        default="",
        help=f"of `partita compile`, which follow {DILOCO}",
    )
