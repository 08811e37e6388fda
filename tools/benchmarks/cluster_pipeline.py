# ===- cluster_pipeline - a language model in two stages -------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""The part of `tools/bench cluster` that --pipeline selects."""

import argparse
import csv
import dataclasses
import functools
import json
import math
import os
import re
import shlex
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
from measuring import Failure, note, output_of, print_table, processor

HERE = Path(__file__).resolve().parent
HOSTS = 2
PORT = 29500
LEARNING_RATE = 1e-5
PEERS = {
    "fsdp": "PyTorch FSDP",
    "1f1b": "torch.distributed.pipelining, 1F1B",
    "zbv": "torch.distributed.pipelining, ZB-V",
}


@dataclasses.dataclass
class Row:
    """What was measured of one way to train, with an entry for each round."""

    name: str
    plan: str = ""
    predicted: float | None = None
    seconds: list[float] = dataclasses.field(default_factory=list)
    losses: list[float] = dataclasses.field(default_factory=list)
    peak_bytes: list[int] = dataclasses.field(default_factory=list)


class Comparison:
    """The sides of one link rate, on a cluster of two hosts."""

    def __init__(self, arguments: argparse.Namespace, cluster: Any) -> None:
        self.arguments, self.cluster = arguments, cluster
        self.folder: Path = arguments.folder / "cluster" / "pipeline"
        self.partita = arguments.build / "bin" / "partita"
        self.batch: int = HOSTS * arguments.batch
        self.steps: int = arguments.warm_up + arguments.steps
        self.training = [
            *(self.folder / "model.onnx", "--loss", "causal_lm"),
            *("--optimizer", "adamw", "--batch", self.batch),
        ]
        self.throttle = [sys.executable, str(HERE / "throttle.py")]
        self.throttle.append(str(arguments.straggler))
        self.runs: list[Callable[[], None]] = []
        self.even: list[Row] = []
        self.slowed: list[Row] = []
        self.peers: list[Row] = []
        self.fast, self.slow = Row("one rank"), Row("one rank, slowed")
        self.smallest = Row("one rank, the pipeline's micro-batch")

    def write_model_and_data(self) -> None:
        """Exports the model unless the folder holds it already."""
        arguments, data = self.arguments, self.folder / "data"
        data.mkdir(parents=True, exist_ok=True)
        wanted = json.dumps([arguments.pipeline, arguments.length])
        stamp = self.folder / "exported.json"
        if not stamp.exists() or stamp.read_text() != wanted:
            note("exporting")
            stamp.unlink(missing_ok=True)
            output_of(
                *("env", f"PYTHONPATH={HERE.parent / 'python'}"),
                *(sys.executable, "-m", "partita_torch", "export"),
                *(arguments.pipeline, "--sequence-length", arguments.length),
                *("-o", self.folder / "model.onnx"),
            )
            stamp.write_text(wanted)
        import transformers

        config = transformers.AutoConfig.from_pretrained(arguments.pipeline)
        shape = self.steps * self.batch, arguments.length
        tokens = np.random.default_rng(0).integers(0, config.vocab_size, shape)
        np.save(data / "input_ids.npy", tokens)
        np.save(data / "attention_mask.npy", np.ones_like(tokens))

    def wait(self, name: str, *children: Any) -> None:
        """Waits for all; if one fails, its peers would wait for ever."""
        while True:
            codes = [child.poll() for child in children]
            if any(codes):
                log = (self.folder / "log").read_text()
                raise Failure(f"{name} has failed:\n{log}")
            if None not in codes:
                return
            time.sleep(0.2)

    def start(
        self, host: int | None, command: list[Any], slowed: bool, **options: Any
    ) -> Any:
        """Starts a command on a host, or without one under MPI on both."""
        words = list(map(str, command))
        prefix = self.throttle if slowed else []
        with open(self.folder / "log", "a") as log:
            options |= {"stdout": log, "stderr": subprocess.STDOUT}
            if host is None:
                return self.cluster.start_mpi(
                    words, last_prefix=prefix, **options
                )
            return self.cluster.start(host, prefix + words, **options)

    def profile(self, name: str, slowed: bool) -> Path:
        note(f"profiling the {name} hosts")
        machine = self.folder / f"{name}.yaml"
        machine.unlink(missing_ok=True)
        command = [self.partita, "profile", *self.training, "--threads", 1]
        command += ["--minutes", self.arguments.profile_minutes, "-o", machine]
        self.wait("partita profile", self.start(None, command, slowed))
        return machine

    def compile(self, name: str, *flags: object) -> Path:
        note(f"compiling {name}")
        program = self.folder / re.sub(r"\W+", "-", name)
        output_of(
            self.partita, "compile", *self.training, *flags, "-o", program
        )
        return program

    def add_partita(
        self, name: str, options: str, machine: Path, slowed: bool
    ) -> dict[str, Any]:
        """Plans for a profile, and returns the plan."""
        planned = ["--machine", machine, *shlex.split(options)]
        file = self.compile(f"{name} plan", *planned, "--emit", "plan-file")
        planned += ["--plan", file]
        table = self.folder / "simulated.csv"
        output_of(
            self.partita, "simulate", *self.training, *planned, "--csv", table
        )
        simulated = next(csv.DictReader(table.read_text().splitlines()))
        plan: dict[str, Any] = json.loads(file.read_text())
        keys = [key for key in plan if re.match("pipeline|stage|micro_", key)]
        row = Row(
            name,
            json.dumps({key: plan[key] for key in keys}),
            self.batch / float(simulated["samples_per_second_simulated"]),
        )
        program = self.compile(name, *planned)

        def run() -> None:
            self.wait(name, self.start(None, self.train(program), slowed))
            self.record(row, program, range(HOSTS))

        self.runs.append(run)
        (self.slowed if slowed else self.even).append(row)
        return plan

    def watched(self, *command: object) -> list[Any]:
        return [sys.executable, HERE / "peak_memory.py", self.folder, *command]

    def train(self, program: Path, metrics: Path | None = None) -> list[Any]:
        return self.watched(
            *(program, "--threads", 1, "--data", self.folder / "data"),
            *("--no-shuffle", "--quiet", "--steps", self.steps),
            *("--lr", LEARNING_RATE),
            *("--metrics", f"{metrics or program}.jsonl"),
        )

    def record(self, row: Row, metrics: Path, hosts: range) -> None:
        file = Path(f"{metrics}.jsonl")
        lines = map(json.loads, file.read_text().splitlines())
        steps = [line for line in lines if "step" in line]
        file.unlink()
        ends = [0, *(line["seconds"] for line in steps)]
        count = self.arguments.steps
        row.seconds.append((ends[-1] - ends[-1 - count]) / count)
        row.losses = [line["loss"] for line in steps]
        row.peak_bytes = [
            int((self.folder / f"bench-host{host + 1}.peak").read_text())
            for host in hosts
        ]
        note(f"{row.name}: {row.seconds[-1]:.2f} s a step")

    def add_single_ranks(self, machine: Path, micro_batch: int) -> None:
        """One rank runs at its fastest for speed, and at the pipeline's
        micro-batch for memory. Both hosts run at once, as in a pipeline."""
        best = re.findall(r"each at micro-batch (\d+)", machine.read_text())[0]
        if self.arguments.slowed_only:
            micro_batch = int(best)
        programs = {
            size: self.compile(
                f"one rank, micro-batch {size}",
                *("--search", "off", "--ranks", 1, "--micro-batch", size),
            )
            for size in {int(best), micro_batch}
        }
        fastest = programs[int(best)]
        if len(programs) == 1:
            self.smallest = self.fast

        def run_on_first(row: Row, program: Path) -> None:
            self.wait(row.name, self.start(0, self.train(program), False))
            self.record(row, program, range(1))

        def run() -> None:
            metrics = self.folder / "slow"
            command = self.train(fastest, metrics)
            slow = self.start(1, command, True) if self.slowed else None
            run_on_first(self.fast, fastest)
            if self.smallest is not self.fast:
                run_on_first(self.smallest, programs[micro_batch])
            if slow:
                self.wait(self.slow.name, slow)
                self.record(self.slow, metrics, range(1, 2))

        self.runs.append(run)

    def run_peer(self, side: str, row: Row, micro_batch: int) -> None:
        job, metrics = self.folder / "job.json", self.folder / side
        # A step of FSDP waits for the link far longer than it warms up.
        steps = self.arguments.steps if side == "fsdp" else self.steps
        # PyTorch's schedules need a micro-batch for each stage.
        size = math.gcd(micro_batch, self.batch // math.gcd(self.batch, 4))
        settings = {
            "model": self.arguments.pipeline,
            "tokens": str(self.folder / "data" / "input_ids.npy"),
            "batch": self.batch,
            "micro_batches": self.batch // size,
            "steps": steps,
            "rate": LEARNING_RATE,
            "metrics": f"{metrics}.jsonl",
        }
        job.write_text(json.dumps(settings))
        script = HERE / "cluster_pipeline_torch.py"
        command = self.watched(sys.executable, "-B", script, side, job)
        environment = os.environ | {
            "WORLD_SIZE": str(HOSTS),
            "MASTER_ADDR": self.cluster.address(0),
            "MASTER_PORT": str(PORT),
            "GLOO_SOCKET_IFNAME": "eth0",
            "OMP_NUM_THREADS": "1",
        }
        ranks = [
            self.start(i, command, False, env=environment | {"RANK": str(i)})
            for i in range(HOSTS)
        ]
        self.wait(row.name, *ranks)
        self.record(row, metrics, range(HOSTS))

    def prepare(self, configurations: list[tuple[str, str]]) -> None:
        self.write_model_and_data()
        (self.folder / "log").write_text("")
        machines, plans = [], []
        if not self.arguments.slowed_only:
            machines.append(even := self.profile("even", slowed=False))
            # The search would otherwise spend spare memory on shorter bubbles.
            limit = rf"\1 {self.arguments.memory} MB"
            even.write_text(re.sub("( memory:).*", limit, even.read_text()))
            plans += [
                self.add_partita(name, options, even, slowed=False)
                for name, options in configurations
            ]
        if self.arguments.straggler > 1:
            machines.append(uneven := self.profile("uneven", slowed=True))
            plans += [
                self.add_partita(f"{name}, slowed", options, uneven, True)
                for name, options in configurations
            ]
        micro_batch = int(np.max(plans[0].get("micro_batch", self.batch)))
        self.add_single_ranks(machines[0], micro_batch)
        alone = self.arguments.without_pytorch or self.arguments.slowed_only
        for side in [] if alone else PEERS:
            self.peers.append(Row(PEERS[side]))
            self.runs.append(
                functools.partial(
                    self.run_peer, side, self.peers[-1], micro_batch
                )
            )

    def rows(self) -> list[Row]:
        rows = [*self.even, *self.peers, *self.slowed, self.fast, self.slow]
        if self.smallest is not self.fast:
            rows.append(self.smallest)
        return [row for row in rows if row.seconds]

    def check_losses(self) -> None:
        """Equal losses after an update show that the gradients are right."""
        for row in self.rows():
            for found, expected in zip(
                row.losses, self.fast.losses, strict=False
            ):
                if not math.isclose(found, expected, rel_tol=1e-3):
                    raise Failure(
                        f"the losses are {row.losses} with {row.name}, but "
                        f"{self.fast.losses} with one rank"
                    )

    def cells_of(self, row: Row) -> dict[str, str]:
        seconds = statistics.median(row.seconds)
        first = self.rows()[0]
        turns = zip(row.seconds, first.seconds, strict=True)
        ratio = statistics.median(a / b for a, b in turns)
        whole = self.smallest.peak_bytes[0]
        return {
            "trained by": row.name,
            "step, s": f"{seconds:.3g} ({min(row.seconds):.3g} to "
            f"{max(row.seconds):.3g})",
            "tokens/s": f"{self.batch * self.arguments.length / seconds:.0f}",
            f"step / {first.name}'s": f"{ratio:.2f}",
            "predicted, s": f"{row.predicted:.3g} "
            f"({100 * (row.predicted / seconds - 1):+.0f} %)"
            if row.predicted
            else "",
            "peak MB of each host (of one rank's)": ", ".join(
                f"{peak / 1e6:.0f} ({100 * peak / whole:.0f} %)"
                for peak in row.peak_bytes
            ),
        }

    def report(self, rate: str) -> None:
        arguments = self.arguments
        print(
            f"\n{arguments.pipeline}, fp32, AdamW, {self.batch} samples of "
            f"{arguments.length} tokens a step; links of {rate}; {processor()}"
        )
        print_table([self.cells_of(row) for row in self.rows()])
        print()
        for row in self.slowed:
            turns = zip(
                row.seconds, self.fast.seconds, self.slow.seconds, strict=True
            )
            share = statistics.median(
                1 / both / (1 / fast + 1 / slow) for both, fast, slow in turns
            )
            print(
                f"{row.name}: {100 * share:.0f} % of the sum of the speeds "
                "that the two hosts have alone"
            )
        for row in self.even + self.slowed:
            print(f"plan of {row.name}: {row.plan}")


def run(
    arguments: argparse.Namespace,
    cluster: Any,
    rate: str,
    configurations: list[tuple[str, str]],
) -> list[dict[str, Any]]:
    """Measures on links of `rate`, prints a table and returns its figures."""
    cluster.shape(rate)
    comparison = Comparison(arguments, cluster)
    try:
        comparison.prepare(configurations or [("Partita", f"--ranks {HOSTS}")])
        for _ in range(arguments.rounds):
            for side in comparison.runs:
                side()
        comparison.check_losses()
    except Failure as failure:
        sys.exit(f"bench cluster: error: {failure}")
    comparison.report(rate)
    setting = {
        "model": arguments.pipeline,
        "rate": rate,
        "processor": processor(),
        "straggler": arguments.straggler,
    }
    return [setting | dataclasses.asdict(row) for row in comparison.rows()]
