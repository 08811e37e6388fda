# ===- finetune - LoRA on chats against Trainer and TRL --------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""LoRA on packed chats, against Trainer with dynamic padding and TRL's packing.

The chats are made up, with log-normal lengths. All sides get the same tokens
and labels, train the same adapters in fp32 with AdamW and clipping and without
recomputation, and must agree on the loss before training. Trainer takes as many
chats in a step as the packed rows hold on average.

With --loss dpo each chat gets a second answer, and the peer is TRL's DPOTrainer,
which pads. Both sides measure the reference before the steps that are timed.

A round is one epoch of each side in turn, of which the first step warms up.
Only tokens of chats count, not padding. The table gives the median of the
rounds. Memory is the peak resident size of each side's process.
"""

import argparse
import collections
import json
import math
import os
import platform
import re
import shutil
import statistics
import sys
from pathlib import Path
from typing import Any

import numpy as np
from step import Failure, count, note, output_of
from step_report import Result, print_table

HERE = Path(__file__).resolve().parent
SIDES = {
    "partita": "Partita, packed",
    "trainer": "Trainer + PEFT, dynamic padding",
    "trl": "TRL, packed",
    "dpo": "TRL's DPOTrainer, dynamic padding",
}
ADAPTED = [
    f"{name}_proj" for name in ("q", "k", "v", "o", "gate", "up", "down")
]


class Job:
    """The chats, and the model exported and compiled for them."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments = arguments
        self.folder: Path = arguments.folder.resolve() / "finetune"
        self.folder.mkdir(parents=True, exist_ok=True)
        self.settings: dict[str, Any] = {
            name: getattr(arguments, name)
            for name in ("model", "chats", "length", "rows", "rank", "loss")
        } | {"folder": str(self.folder), "adapted": ADAPTED, "rate": 2e-4}

    def python(self, *words: object, path: Path | None = None) -> None:
        paths = [HERE.parent / "python", *([path] if path else [])]
        output_of(
            "env",
            f"OMP_NUM_THREADS={self.arguments.threads}",
            f"PYTHONPATH={os.pathsep.join(map(str, paths))}",
            *(sys.executable, *words),
        )

    def ask(self, side: str, **settings: object) -> Any:
        job, answer = self.folder / "job.json", self.folder / f"{side}.json"
        job.write_text(json.dumps(self.settings | settings))
        path = self.folder / "packages" if side in ("trl", "dpo") else None
        self.python(HERE / "finetune_torch.py", side, job, answer, path=path)
        return json.loads(answer.read_text())

    def install_trl(self) -> None:
        pins, packages = (
            HERE / "finetune_requirements.txt",
            self.folder / "packages",
        )
        stamp = packages / pins.name
        if stamp.exists() and stamp.read_text() == pins.read_text():
            return
        note("installing TRL")
        shutil.rmtree(packages, ignore_errors=True)
        self.python(
            *("-m", "pip", "install", "--no-deps"),
            *("--target", packages, "-r", pins),
        )
        shutil.copy(pins, stamp)

    def prepare(self) -> None:
        """Does what the folder does not hold yet for these settings."""
        if self.arguments.peers != ["trainer"]:
            self.install_trl()
        build = self.arguments.build
        parts = [build / "bin" / "partita", *build.glob("lib/libPartita*")]
        parts += (HERE.parent / "python").glob("partita_torch/*.py")
        wanted = json.dumps(
            [self.settings, str(build), max(p.stat().st_mtime for p in parts)]
        )
        stamp = self.folder / "prepared.json"
        if not stamp.exists() or stamp.read_text() != wanted:
            stamp.unlink(missing_ok=True)
            self.write_data()
            self.compile()
            stamp.write_text(wanted)

    def partita_torch(self, command: str, *words: object) -> None:
        self.python(
            *("-m", "partita_torch", command, self.arguments.model, *words),
            *("--sequence-length", self.arguments.length),
        )

    def write_data(self) -> None:
        note("making up chats")
        self.ask("chats")
        for name, flags in ("packed", ["--pack-samples"]), ("unpacked", []):
            shutil.rmtree(self.folder / name, ignore_errors=True)
            if self.arguments.loss == "dpo" and not flags:
                continue
            self.partita_torch(
                *("tokenize", self.folder / "chats.json"),
                *("-o", self.folder / name, *flags),
            )

    def compile(self) -> None:
        note("exporting and compiling")
        model = self.folder / "model.onnx"
        self.partita_torch("export", "--pack-samples", "-o", model)
        output_of(
            *(self.arguments.build / "bin" / "partita", "compile", model),
            *("--loss", self.arguments.loss, "--batch", self.arguments.rows),
            *("--optimizer", "adamw", "--lr", self.settings["rate"]),
            *("--clip-norm", 1, "-o", self.folder / "train"),
            *(f"--lora={name}={self.arguments.rank}" for name in ADAPTED),
        )

    def tokens_of_rows(self) -> list[int]:
        lengths = np.load(self.folder / "packed" / "sample_lengths.npy")
        return list(map(int, (lengths > 1).sum(1)))

    def run_program(self, *flags: object) -> list[Any]:
        metrics = self.folder / "metrics.jsonl"
        metrics.unlink(missing_ok=True)
        output_of(
            *(self.folder / "train", "--data", self.folder / "packed", *flags),
            *("--threads", self.arguments.threads, "--metrics", metrics),
        )
        return [json.loads(line) for line in metrics.read_text().splitlines()]

    def partita_epoch(self, evaluates: bool) -> Result:
        lines = self.run_program("--epochs", 1, "--no-shuffle")
        ends = [line["seconds"] for line in lines if "step" in line]
        tokens, rows = self.tokens_of_rows(), self.arguments.rows
        answer = {
            "ends": ends,
            "tokens": [
                sum(tokens[i * rows :][:rows]) for i in range(len(ends))
            ],
            "peak_bytes": lines[-1]["resident_bytes"],
        }
        for line in self.run_program("--eval") if evaluates else []:
            if "eval_loss" in line:
                answer["loss"] = line["eval_loss"]
        return answer

    def measure(self) -> Result:
        arguments, tokens = self.arguments, self.tokens_of_rows()
        if len(tokens) < 3 * arguments.rows:
            raise Failure("the chats fill fewer than 3 steps; raise --chats")
        per_step = round(arguments.rows * arguments.chats / len(tokens))
        rates: dict[str, list[float]] = collections.defaultdict(list)
        peaks: dict[str, int] = collections.defaultdict(int)
        losses = {}
        for turn in range(arguments.rounds):
            for side in ("partita", *arguments.peers):
                if side == "partita":
                    answer = self.partita_epoch(evaluates=not turn)
                else:
                    answer = self.ask(
                        side, evaluates=not turn, chats_per_step=per_step
                    )
                if not turn:
                    losses[side] = answer["loss"]
                    require_agreement(losses, side)
                ends = answer["ends"]
                trained = sum(answer["tokens"][1 : len(ends)])
                rates[side].append(trained / (ends[-1] - ends[0]))
                peaks[side] = max(peaks[side], answer["peak_bytes"])
                note(f"round {turn + 1}: {side} {rates[side][-1]:.0f} tokens/s")
        return {
            "processor": processor(),
            "threads": arguments.threads,
            "tokens": sum(tokens),
            "packed_rows": len(tokens),
            "chats_per_step": per_step,
            "losses": losses,
            "tokens_per_second": rates,
            "peak_bytes": peaks,
        } | self.settings


def require_agreement(losses: dict[str, float], side: str) -> None:
    if not math.isclose(losses[side], losses["partita"], rel_tol=1e-3):
        raise Failure(
            f"the loss before training is {losses['partita']}, but "
            f"{losses[side]} with {SIDES[side]}"
        )


def processor() -> str:
    names = re.findall(
        r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text()
    )
    return str(names[0]) if names else platform.machine()


def print_result(result: Result) -> None:
    filled = result["tokens"] / result["packed_rows"] / result["length"]
    print(
        f"{result['model']}, LoRA of rank {result['rank']}, "
        f"{result['threads']} thread(s) of {result['processor']}\n"
        f"{result['chats']} chats of {result['tokens'] / result['chats']:.0f} "
        f"tokens on average fill {filled:.0%} of {result['packed_rows']} rows "
        f"of {result['length']}; a step takes {result['rows']} rows or "
        f"{result['chats_per_step']} chats"
    )
    rates, peaks = result["tokens_per_second"], result["peak_bytes"]
    rows = []
    for side, theirs in rates.items():
        ratios = [a / b for a, b in zip(rates["partita"], theirs, strict=True)]
        comparison = {
            "Partita's speed-up": f"{statistics.median(ratios):.2f} "
            f"({min(ratios):.2f} to {max(ratios):.2f})",
            "Partita's share of it": f"{peaks['partita'] / peaks[side]:.0%}",
        }
        if side == "partita":
            comparison = dict.fromkeys(comparison, "")
        speed_up, share = comparison.items()
        rows.append(
            dict(
                [
                    ("trained by", SIDES[side]),
                    ("tokens/s", f"{statistics.median(theirs):.0f}"),
                    speed_up,
                    ("peak MB", f"{peaks[side] / 1e6:.0f}"),
                    share,
                ]
            )
        )
    print_table(rows)


def run(arguments: argparse.Namespace) -> None:
    arguments.build = arguments.build.resolve()
    if not (arguments.build / "bin" / "partita").exists():
        sys.exit(
            f"bench: error: {arguments.build}/bin/partita is missing; build it "
            "with tools/quickstart, or name a build with --build"
        )
    if arguments.loss == "dpo":
        arguments.peers = ["dpo"]
    job = Job(arguments)
    try:
        job.prepare()
        if arguments.prepare_only:
            return
        result = job.measure()
    except Failure as failure:
        sys.exit(f"bench: error: {failure}")
    if arguments.json:
        arguments.json.write_text(json.dumps(result, indent=1) + "\n")
    print_result(result)


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "--model",
        default="HuggingFaceTB/SmolLM2-135M-Instruct",
        help="a Llama with a chat template (default %(default)s)",
    )
    for flag, default, text in (
        ("--chats", 48, "in the data"),
        ("--length", 512, "tokens in a row"),
        ("--rows", 2, "in a step"),
        ("--rank", 8, "of the adapters"),
        ("--threads", 2, "of each side"),
        ("--rounds", 3, "epochs of each side"),
    ):
        add(
            flag,
            type=count,
            default=default,
            help=f"{text} (default {default})",
        )
    add(
        "--loss",
        choices=["causal_lm", "dpo"],
        default="causal_lm",
        help="default: %(default)s",
    )
    peers = ["trainer", "trl"]
    add(
        "--peers", nargs="+", choices=peers, default=peers, help="default: both"
    )
    add("--json", type=Path, metavar="FILE", help="write all figures")
    add(
        "--prepare-only",
        action="store_true",
        help="only install, export and compile, which needs no quiet machine",
    )
