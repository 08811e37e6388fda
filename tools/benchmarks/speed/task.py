# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""What a side knows of its row, and how it reports its steps."""

import dataclasses
import json
import os
import pickle
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

import numpy as np

from .rows import Row

LEARNING_RATE, WEIGHT_DECAY = 1e-4, 0.01
EPOCH_STEPS = 100
# A side trains until it is killed.
ENDLESS = 1_000_000


@dataclasses.dataclass(frozen=True)
class Task:
    row: Row
    side: str
    # The side has this folder to itself.
    folder: Path
    # The rows of one run share this one.
    shared: Path

    @property
    def metrics(self) -> Path:
        """This file gets a line for each step, as a program's --metrics does."""
        return self.folder / "metrics.jsonl"

    @property
    def outputs(self) -> Path:
        return self.folder / "outputs.npy"

    @property
    def beginning(self) -> Path:
        """This file gets the time at which the wait for a first step begins."""
        return self.folder / "beginning"

    def report(self, loss: float | None) -> None:
        line = {"step": 0, "loss": loss, "seconds": time.perf_counter()}
        with self.metrics.open("a") as file:
            print(json.dumps(line), file=file)

    def train(self, step: Callable[[], float]) -> NoReturn:
        while True:
            self.report(step())

    def predict(self, outputs: Callable[[], Any]) -> NoReturn:
        np.save(self.outputs, outputs())
        while True:
            self.report(None)
            outputs()

    def hand_over(self, module: str) -> NoReturn:
        """Goes on in a new interpreter, which calls `handed_over`."""
        path = self.folder / "task.pickle"
        path.write_bytes(pickle.dumps(self))
        become(sys.executable, "-B", "-m", f"speed.{module}", path)


def handed_over() -> Task:
    task: Task = pickle.loads(Path(sys.argv[1]).read_bytes())
    return task


def become(*command: object) -> NoReturn:
    """Replaces this process, so that its peak memory is the command's own."""
    words = list(map(str, command))
    os.execvp(words[0], words)
