# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Lets the sides of a row take turns, and checks that they agree."""

import argparse
import contextlib
import functools
import math
import time
from pathlib import Path
from typing import Any

import numpy as np
import torch
from measuring import Failure

from . import compiled, first_step, scripts
from .process import POLL_SECONDS, Process, free_cores
from .report import Result
from .rows import Row
from .sides import Side
from .task import Task

# Rounding to bf16 moves single outputs far more than their mean loss.
LOSS_TOLERANCE = {"fp32": 1e-3, "bf16": 2e-2}
OUTPUT_TOLERANCE = {"fp32": 1e-3, "bf16": 0.15}


def require_agreement(row: Row, answers: dict[str, Any]) -> None:
    """The answers are each side's first loss, or its outputs."""
    ours = np.array(answers["partita"], float)
    tolerance = (OUTPUT_TOLERANCE if row.predicts else LOSS_TOLERANCE)[
        row.precision
    ]
    for side, answer in answers.items():
        theirs = np.array(answer, float)
        error = np.linalg.norm(ours - theirs) / np.linalg.norm(theirs)
        if side == "partita" or error <= tolerance:
            continue
        raise Failure(
            f"the outputs differ from those of {side} by {error:.2g} of their norm"
            if row.predicts
            else f"the first loss is {ours:.6g}, but {theirs:.6g} with {side}"
        )


def with_threads(side: Side, task: Task) -> None:
    torch.set_num_threads(task.row.ranks)
    side(task)


class Contest:
    def __init__(
        self,
        row: Row,
        sides: dict[str, Side],
        folder: Path,
        wish: argparse.Namespace,
    ) -> None:
        self.sides, self.wish, self.cores = sides, wish, free_cores()
        self.result = Result(row)
        # After so many steps, the shapes of the batches repeat.
        self.period = scripts.EPOCH_STEPS if row.kind == "scripts" else 1
        self.deadline = time.monotonic() + 60 * wish.timeout
        self.tasks = {
            name: Task(row, name, folder / str(row) / name, folder / "shared")
            for name in sides
        }

    def start(self, name: str, cores: int) -> Process:
        side = functools.partial(with_threads, self.sides[name])
        return Process(
            side, self.tasks[name], self.cores[:cores], self.deadline
        )

    def first_answers(self, running: dict[str, Process]) -> dict[str, Any]:
        """Stops each side once it is warm, and drops the peers that fail."""
        answers: dict[str, Any] = {}
        while waiting := [
            x for x in running.values() if x.task.side not in answers
        ]:
            time.sleep(POLL_SECONDS)
            for each in waiting:
                task = each.task
                try:
                    if each.read() > self.period:
                        each.stop()
                        answers[task.side] = (
                            np.load(task.outputs)
                            if task.row.predicts
                            else each.steps[0]["loss"]
                        )
                except Failure as failure:
                    if task.side == "partita" or len(running) == 2:
                        raise
                    self.result.lost_peers.append(str(failure))
                    del running[task.side]
        return answers

    def time_steps(self) -> None:
        row, result = self.result.row, self.result
        with contextlib.ExitStack() as stack:
            # All sides compile at once, since nothing is timed yet.
            running = {
                x: stack.enter_context(self.start(x, 2)) for x in self.sides
            }
            require_agreement(row, self.first_answers(running))
            for _ in range(self.wish.rounds):
                for name, each in running.items():
                    seconds = each.turn(
                        self.cores[: row.ranks], self.wish.seconds, self.period
                    )
                    result.rounds.setdefault(name, []).append(seconds)
            result.peak_bytes = {x: y.peak_bytes() for x, y in running.items()}
        ours = self.tasks["partita"]
        if row.interface == "program" and self.wish.kernels:
            result.kernel_seconds = compiled.kernel_seconds(ours)
        if row.interface == "program" and self.wish.simulate and row.ranks == 1:
            result.simulated = compiled.simulated_step(ours, self.wish.simulate)

    def first_step(self, name: str) -> tuple[float, float]:
        """Returns the seconds to the end of a new process's step, and its loss."""
        with self.start(name, len(self.cores)) as process:
            process.wait_for(1)
            seconds = time.monotonic() - float(
                process.task.beginning.read_text()
            )
            return seconds, process.steps[0]["loss"]

    def time_first_steps(self) -> None:
        row, losses = self.result.row, dict.fromkeys(self.sides, math.nan)
        for name, task in self.tasks.items():
            if row.cache == "warm" and not first_step.cache_of(task).exists():
                self.first_step(name)
        for _ in range(self.wish.rounds):
            for name in self.sides:
                seconds, losses[name] = self.first_step(name)
                self.result.rounds.setdefault(name, []).append(seconds)
            require_agreement(row, losses)

    def run(self) -> Result:
        row = self.result.row
        try:
            if len(self.cores) < row.ranks:
                raise Failure(f"{row.ranks} ranks need as many cores")
            (self.time_first_steps if row.cache else self.time_steps)()
        except Failure as failure:
            return Result(row, failure=str(failure))
        return self.result
