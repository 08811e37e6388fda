# ===- trial.py - one program from model to verdict ------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Compiles, builds and trains the program of a case, and judges it."""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
from pathlib import Path

import numpy as np
import onnx
import torch
from blocks import STEPS
from oracle import differences, short_length, train_twin
from plans import TRAINING, joined
from safetensors.torch import load_file

SECONDS = 300

NOT_FOR_USERS = r"compiler bug|contract of|not proven|#dist|spmd\.|%[\w.]+ = |' op |emitted program|Stack dump|internal"


class Verdict(Exception):
    """The class of a result other than ok, and what was seen."""


class Trial:
    """Judges a case in a folder."""

    def __init__(self, case, folder, arguments, toolchain):
        self.toolchain = toolchain
        self.case, self.folder, self.arguments = case, folder, arguments
        shutil.rmtree(folder, ignore_errors=True)
        (folder / "data").mkdir(parents=True)
        (folder / "short").mkdir()
        net = case.network
        onnx.save(net.model(net.outputs + net.metrics()), folder / "model.onnx")
        for name, array in (
            net.data | ({} if net.labels is None else dict(labels=net.labels))
        ).items():
            np.save(folder / "data" / name, array.numpy())
            np.save(folder / "short" / name, array[: short_length(net)].numpy())
        if case.machine:
            (folder / "machine.yaml").write_text(json.dumps(case.machine))

    def call(self, *command, may_refuse=False):
        words = list(map(str, command))
        with subprocess.Popen(
            words,
            cwd=self.folder,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            start_new_session=True,
        ) as process:
            try:
                text = process.communicate(timeout=SECONDS)[0]
            except subprocess.TimeoutExpired:
                raise Verdict("HANG", shlex.join(words)) from None
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)
        with open(self.folder / "log", "a") as log:
            print("$", shlex.join(words), "\n" + text, file=log)
        if process.returncode:
            error = text.partition("error: ")[2] or text * (
                process.returncode == 2
            )
            clean = (
                may_refuse
                and process.returncode in (1, 2)
                and error
                and not re.search(NOT_FOR_USERS, error)
            )
            said = (
                error
                or f"exit {process.returncode} of {Path(words[0]).name} "
                + text[-150:].replace("\n", " ")
            )
            raise Verdict(
                "refused" if clean else "INTERNAL", said.splitlines()[0]
            )
        return text

    def compile(self, flags):
        source = self.folder / "train.src"
        shutil.rmtree(source, ignore_errors=True)
        output = ["--emit", "source", "-o", source.name]
        if self.arguments.mode == "optimized":
            output = ["-o", "train"]
        # Evaluations and predictions then run in an entry of their own.
        if self.case.seed % 6 == 0:
            output += ["--eval-entry", "optional"]
        text = self.call(
            "partita", "compile", "model.onnx", *flags, *output, may_refuse=True
        )
        # The user's micro-batches cannot join columns along the batch, and say so.
        net = self.case.network
        is_left_out = (
            "--micro-batch" in flags and "left out of the eval" in text
        )
        if net.metric_joins_samples and is_left_out:
            net.metric = None
        if self.toolchain:
            self.toolchain.build(str(source), str(self.folder / "train"))
        return text

    def run(self, *flags):
        if not self.case.cuda:
            thread = "on" if self.case.seed % 2 else "off"
            flags += "--threads", 1, "--comm-thread", thread
        elif self.case.seed % 2:
            flags += ("--autotune",)
        self.call(
            "./train",
            "--data",
            "data",
            "--no-shuffle",
            "--save",
            "saved",
            *flags,
        )
        return {
            name: value.clone()
            for name, value in load_file(
                self.folder / "saved/parameters.safetensors"
            ).items()
        }

    def whole_batches(self):
        """Returns data that fill their micro-batches, as a loss across samples needs."""
        (source,) = self.folder.glob("train.src/train.c*")
        found = re.search(r"Accumulation\{\s*(\d+)", source.read_text())
        rows = int(found[1]) if found else 1
        (self.folder / "whole").mkdir(exist_ok=True)
        for file in (self.folder / "data").iterdir():
            array = np.load(file)
            np.save(
                self.folder / "whole" / file.name, array[len(array) % rows :]
            )
        return "whole"

    def train(self, start):
        """Returns what train_twin does."""
        net, metrics = self.case.network, self.folder / "metrics"
        outputs = [] if net.labels is None else net.outputs
        metrics.unlink(missing_ok=True)
        end = self.run(
            "--steps",
            STEPS,
            "--metrics",
            "metrics",
            "--check-replicas",
            # An evaluation between two steps must leave no trace in the next.
            *["--eval-data", self.whole_batches(), "--eval-every", 1]
            * (self.case.seed % 3 == 0),
            *["--predict", "out"] * bool(outputs),
        )
        rows = map(json.loads, metrics.read_text().splitlines())
        results = {
            "losses": torch.tensor(
                [row["loss"] for row in rows if "loss" in row]
            )
        }
        results |= {
            f"update of {name}": end[name].double() - start[name]
            for name in start
        }
        for name in outputs:
            results[f"prediction {name}"] = torch.tensor(
                np.load(self.folder / "out" / f"{name}.npy")
            )
        if net.metric:
            flags = "--data short --weights saved --eval --metrics metrics"
            self.call("./train", *flags.split())
            row = json.loads(metrics.read_text())
            found = row.get(f"eval_{net.metric}", torch.nan)
            results["metric"] = torch.tensor(found)
        return results

    def train_alone(self, start):
        self.compile(self.case.flags(only=TRAINING))
        return self.train(start)

    def compare(self):
        case, start = self.case, dict(self.case.network.stored)
        if case.values("--lora"):
            drawn = self.run("--steps", 1, "--warmup", 1)  # at the rate 0
            start |= {
                name: value
                for name, value in drawn.items()
                if name.endswith(("lora_A", "lora_B"))
            }
        rounds = bool(case.values("--precision"))
        tolerance = 0.15 if rounds else 1e-3
        right, rough = (
            train_twin(case, start, torch.float64),
            train_twin(case, start, torch.float32, rounds),
        )
        noise = {key: (rough[key] - right[key]).abs().max() for key in right}
        if not noise["losses"] < tolerance * right["losses"][0]:
            raise Verdict("unstable", f"losses {right['losses'].tolist()}")
        seen = self.train(start)
        if case.network.draws:
            right = self.train_alone(start)
        if self.arguments.perturb:
            right[
                max(
                    (key for key in right if "update" in key),
                    key=lambda key: right[key].norm(),
                )
            ] *= 1 + 10 * tolerance
        if found := differences(seen, right, noise, tolerance):
            too = not case.network.draws and differences(
                self.train_alone(start), right, noise, tolerance
            )
            raise Verdict(
                "WRONG",
                f"{'on one rank too' if too else 'by the plan'}: {len(found)} of {len(right)}, {joined(found[:3], '; ')}",
            )

    def judge(self):
        try:
            text = self.compile(self.case.flags())
            if self.arguments.mode != "compile":
                self.compare()
        except Verdict as verdict:
            return verdict.args
        return "ok", joined(
            re.findall(r"^planned .*? simulated (.*)", text, re.M)
        )
