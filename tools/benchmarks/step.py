# ===- step - time of a training step against PyTorch ----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""A training step of full-size models, against PyTorch eager and torch.compile.

All sides train the same weights on the same samples, in fp32 with AdamW, and
must agree on the first loss. PyTorch gets its fused optimizer, and channels_last
unless a drawn model is faster without. The sides take turns, so that other load meets all alike; a round
counts its fastest step, and the tables give the median of the rounds.

Memory is the peak resident size of each side's process. The share of the matmul
rate counts three times the forward pass's products, half for causal attention.

The folder keeps exports, programs and torch.compile's cache, so that only
programs are built again, when Partita has changed.
"""

import argparse
import collections
import contextlib
import itertools
import json
import math
import os
import re
import resource
import subprocess
import sys
from pathlib import Path
from typing import Any

import step_draw
import step_models
import step_report
from step_report import Result


class Failure(Exception):
    """A model cannot be measured; the others still are."""


def note(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def output_of(*command: object) -> str:
    words = list(map(str, command))
    done = subprocess.run(
        words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    if done.returncode:
        raise Failure(f"'{' '.join(words)}' failed:\n{done.stdout}")
    return done.stdout


def simulated_seconds(report: str) -> float:
    """Returns the step time in a report of partita simulate."""
    found = re.search(r"step time +([\d.]+) (s|ms|us)", report)
    if not found:
        raise Failure(f"partita simulate gives no step time:\n{report}")
    return float(found[1]) * {"s": 1, "ms": 1e-3, "us": 1e-6}[found[2]]


class Torch:
    """A process of step_torch.py."""

    def __init__(self, folder: Path, threads: int, *words: object) -> None:
        self.log = folder / f"{words[0]}.log"
        settings = {
            "OMP_NUM_THREADS": str(threads),
            "OPENBLAS_NUM_THREADS": str(threads),
            "TORCHINDUCTOR_CACHE_DIR": str(folder / "inductor"),
            "TORCHINDUCTOR_COMPILE_THREADS": "1",
        }
        script = Path(__file__).with_name("step_torch.py")
        with self.log.open("w") as log:
            self.process: Any = subprocess.Popen(
                [sys.executable, script, *map(str, words)],
                env=os.environ | settings,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )

    def __enter__(self) -> "Torch":
        return self

    def __exit__(self, *_error: object) -> None:
        self.process.kill()
        self.process.wait()

    def answer(self) -> Any:
        line = self.process.stdout.readline()
        if not line:
            raise Failure(f"PyTorch failed:\n{self.log.read_text()[-2000:]}")
        return json.loads(line)

    def steps(self, count: int) -> Any:
        print(count, file=self.process.stdin, flush=True)
        return self.answer()


class Case:
    """A model, exported and compiled."""

    def __init__(self, name: str, arguments: argparse.Namespace) -> None:
        self.name, self.arguments = name, arguments
        self.folder: Path = arguments.folder
        self.partita: Path = arguments.build / "bin" / "partita"
        self.program = self.folder / name
        if not self.file("json").exists():
            note(f"{name}: exporting")
            with Torch(self.folder, 1, "export", name, self.folder) as torch:
                self.file("json").write_text(json.dumps(torch.answer()))
        self.facts = json.loads(self.file("json").read_text())
        self.model = [self.file("onnx"), *self.facts["flags"]]

    def file(self, suffix: str) -> Path:
        return self.folder / f"{self.name}.{suffix}"

    def remember(self, **facts: object) -> None:
        self.facts.update(facts)
        self.file("json").write_text(json.dumps(self.facts))

    def compile(self) -> None:
        parts = [self.partita, *self.arguments.build.glob("lib/libPartita*")]
        build = [str(self.partita), max(p.stat().st_mtime for p in parts)]
        if self.program.exists() and self.facts.get("build") == build:
            return
        note(f"{self.name}: compiling")
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        output_of(self.partita, "compile", *self.model, "-o", self.program)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        seconds = sum(after[:2]) - sum(before[:2])
        self.remember(build=build, compile_seconds=seconds)

    def fill_torch_cache(self, threads: int) -> None:
        cached = self.facts.get("cached_threads", [])
        if threads not in cached and not self.arguments.eager_only:
            note(f"{self.name}: torch.compile for {threads} thread(s)")
            with Torch(self.folder, threads, "compile", self.name) as torch:
                torch.answer()
            self.remember(cached_threads=[*cached, threads])

    def steps(self, threads: int, count: int, *flags: object) -> Any:
        """Runs the program; a first step warms up."""
        metrics = self.file("jsonl")
        metrics.unlink(missing_ok=True)
        output_of(
            *(self.program, "--data", self.file("data"), "--threads", threads),
            *("--epochs", count + 1, "--metrics", metrics, *flags),
        )
        lines = [json.loads(line) for line in metrics.read_text().splitlines()]
        ends = [line["seconds"] for line in lines if "step" in line]
        return {
            "loss": lines[0]["loss"],
            "seconds": [b - a for a, b in itertools.pairwise(ends)],
            "peak_bytes": lines[-1]["resident_bytes"],
        }

    def kernel_seconds(self, threads: int) -> dict[str, float]:
        trace = self.file("trace.json")
        self.steps(threads, 1, "--trace", trace, "--trace-steps", 1)
        seconds: dict[str, float] = collections.defaultdict(float)
        for event in json.loads(trace.read_text())["traceEvents"]:
            if event.get("cat") == "kernel":
                kind = re.sub(r"_?\d+$", "", event["name"])
                seconds[kind] += event["dur"] / 1e6
        return seconds

    def predicted_seconds(self, threads: int) -> float:
        machine = self.file("yaml")
        machine.unlink(missing_ok=True)
        output_of(
            *(self.partita, "profile", *self.model, "-o", machine),
            *("--threads", threads, "--minutes", self.arguments.predict),
        )
        text = output_of(
            self.partita, "simulate", *self.model, "--machine", machine
        )
        return simulated_seconds(text)

    def measure(self, threads: int) -> Result:
        result = {"model": self.name}
        result |= {k: self.facts[k] for k in ("flops", "compile_seconds")}
        result |= self.take_turns(threads)
        extras: Result = {}
        if self.arguments.kernels:
            extras["kernel_seconds"] = self.kernel_seconds(threads)
        if self.arguments.predict:
            extras["predicted_seconds"] = self.predicted_seconds(threads)
        return result | extras

    def take_turns(self, threads: int) -> Result:
        rounds: dict[str, list[float]] = collections.defaultdict(list)
        with contextlib.ExitStack() as stack:
            peers = {
                side: stack.enter_context(
                    Torch(self.folder, threads, side, self.name)
                )
                for side in step_report.PEERS
                if side == "eager" or not self.arguments.eager_only
            }
            first = {side: peer.answer() for side, peer in peers.items()}
            # The second step is the first with the optimizer's state in place.
            once = min(peer.steps(1)["seconds"][0] for peer in peers.values())
            count = min(math.ceil(self.arguments.seconds / once), 50)
            for _ in range(self.arguments.rounds):
                last = {"partita": self.steps(threads, count)}
                last |= {side: peers[side].steps(count) for side in peers}
                for side, answer in last.items():
                    rounds[side].append(min(answer["seconds"]))
        ours = last["partita"]["loss"]
        for side, answer in first.items():
            if ours is None or not math.isclose(
                ours, answer["loss"], rel_tol=1e-3
            ):
                raise Failure(
                    f"the first loss is {ours}, but {answer['loss']} in "
                    f"PyTorch ({side}); if the model has changed, remove "
                    f"{self.program}.*"
                )
        return {
            "steps_per_round": count,
            "rounds": rounds,
            "peak_bytes": {side: last[side]["peak_bytes"] for side in last},
            "imported_bytes": first["eager"]["imported_bytes"],
        }


def run(arguments: argparse.Namespace) -> None:
    arguments.folder = arguments.folder.resolve()
    arguments.build = arguments.build.resolve()
    arguments.folder.mkdir(parents=True, exist_ok=True)
    if not (arguments.build / "bin" / "partita").exists():
        sys.exit(
            f"bench: error: {arguments.build}/bin/partita is missing; build it "
            "with tools/quickstart --all, or name a build with --build"
        )
    sections = []
    for threads in arguments.threads:
        sections.append({"threads": threads, "models": []})
        if not arguments.prepare_only:
            with Torch(arguments.folder, threads, "rate") as torch:
                sections[-1] |= torch.answer()
    failed = []
    if arguments.draw:
        arguments.models = step_draw.draw(arguments.draw, arguments.seed)
    for name in arguments.models:
        try:
            case = Case(name, arguments)
            if arguments.prepare_only != "torch":
                case.compile()
            for section in sections:
                if arguments.prepare_only:
                    case.fill_torch_cache(section["threads"])
                else:
                    add_result(case, section)
        except Failure as failure:
            note(f"bench: error: {name}: {failure}")
            failed.append(name)
        if arguments.json:
            arguments.json.write_text(json.dumps(sections, indent=1) + "\n")
    for section in sections:
        if section["models"]:
            step_report.print_section(section)
    if failed:
        sys.exit(f"bench: error: figures are missing for {', '.join(failed)}")


def add_result(case: Case, section: dict[str, Any]) -> None:
    result = case.measure(section["threads"])
    step_report.summarize(result, section["rate"])
    section["models"].append(result)
    figures = step_report.times_of(result).items()
    note(
        f"{section['threads']} thread(s): "
        + ", ".join(f"{key} {value}" for key, value in figures)
    )


def positive(text: str) -> float:
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError(f"found {text}, expected more than 0")
    return float(text)


def count(text: str) -> int:
    positive(text)
    return int(text)


def model_name(text: str) -> str:
    known = [*step_models.MODELS, *step_models.SMALL]
    kinds = tuple(f"{kind}." for kind in step_draw.KINDS)
    if text not in known and not text.startswith(kinds):
        choices = ", ".join([*known, *(f"{kind}NAME" for kind in kinds)])
        raise argparse.ArgumentTypeError(
            f"invalid choice: {text!r} (choose from {choices})"
        )
    return text


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "--models",
        nargs="+",
        metavar="NAME",
        type=model_name,
        default=list(step_models.MODELS),
        help=f"default: {' '.join(step_models.MODELS)}; or such as timm.resnet26",
    )
    add(
        "--draw",
        type=count,
        metavar="N",
        help="so many models of timm, audio and diffusion instead, which --seed picks",
    )
    add("--seed", type=int, default=0, help="default: 0")
    add("--threads", nargs="+", type=count, default=[1, 2], help="default: 1 2")
    add("--rounds", type=count, default=3, help="default: 3")
    add(
        "--seconds",
        type=positive,
        default=1.0,
        help="of steps for each side in a round (default 1); one step at least",
    )
    add("--eager-only", action="store_true", help="leave torch.compile out")
    add("--kernels", action="store_true", help="time by kind of kernel, too")
    add(
        "--predict",
        type=positive,
        nargs="?",
        const=0.3,
        metavar="MINUTES",
        help="the step time simulated after partita profile, too, which gets "
        "this long for each model and thread count (default 0.3)",
    )
    add("--json", type=Path, metavar="FILE", help="write all figures")
    add(
        "--prepare-only",
        nargs="?",
        choices=["all", "torch"],
        const="all",
        help="only export and compile, which needs no quiet machine; torch: "
        "without Partita's programs",
    )
