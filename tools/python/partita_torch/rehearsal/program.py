# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Takes the steps of a rehearsal in a compiled program, on this host's CPU."""

import contextlib
import csv
import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import onnx_ir as ir
import torch
from safetensors.torch import load_file

from .. import driver
from ..status import Status
from .outcome import STEPS, Outcome, SkippedError, Tensors

_CORE = {"kind": "cpu-core", "nodes": 1, "devices": 1, "memory": "100 TB"}
_STATUS = "status.json"


class Program:
    def __init__(self, model: ir.Model, flags: list[str], folder: Path) -> None:
        """`folder` is empty, and lies beside the files that `model` refers to."""
        self._model, self._folder = model, folder.absolute()
        self._flags = [*flags, "--search=off", "--frozen-type=fp32"]
        # These are the figures of the last run's evaluation.
        self.metrics: dict[str, Any] = {}

    def simulate(self, batch: int) -> tuple[float, float]:
        """Returns the seconds of a step on a nominal core, and its bytes."""
        machine = self._folder / "machine.yaml"
        machine.write_text(json.dumps({"groups": [_CORE]}))
        self._partita("simulate", batch, "--machine", machine, "--csv=cost.csv")
        lines = (self._folder / "cost.csv").read_text().splitlines()
        (row,) = csv.DictReader(lines)
        seconds = float(row["step_seconds_simulated"])
        return seconds, float(row["memory_bytes_planned"])

    def run(
        self,
        batches: Sequence[Tensors],
        rate: float,
        optimizer: Mapping[str, Any] | None = None,
    ) -> Outcome:
        """Does what `EagerStep.run` does, or steps as the `optimizer` says."""
        folder = self._folder
        flags = [
            *[f"--lr={rate!r}"] * (not optimizer),
            "--metrics=metrics",
            "--dump-step=step.safetensors",
        ]
        if batches[STEPS:]:
            flags += ["--eval", *self._write("eval-data", batches[STEPS:])]
        (folder / "metrics").unlink(missing_ok=True)
        state = self.train(batches[:STEPS], flags, optimizer or {})
        lines = (folder / "metrics").read_text().splitlines()
        rows = list(map(json.loads, lines))
        self.metrics = next((row for row in rows if "eval_loss" in row), {})
        losses = [x[k] for k in ("loss", "eval_loss") for x in rows if k in x]
        dumped = load_file(folder / "step.safetensors")
        return Outcome(
            [float("nan" if each is None else each) for each in losses],
            {name.removeprefix("grad:"): x for name, x in dumped.items()},
            state,
        )

    def train(
        self,
        batches: Sequence[Tensors],
        flags: list[str],
        optimizer: Mapping[str, Any],
    ) -> Tensors:
        """Compiles the model as it is now, and returns its trained tensors.

        `optimizer` has options of `partita train`.
        """
        compiled: list[str] = []
        flags = [*flags, *["--checkpoint=checkpoints"] * bool(optimizer)]
        for key, given in optimizer.items():
            # The files are the program's inputs.
            words = flags if isinstance(given, Path) else compiled
            for each in given if isinstance(given, list) else [given]:
                words.append(f"--{key.replace('_', '-')}={each}")
        size = len([*batches[0].values()][0])
        self._partita("compile", size, *compiled, "-o", "train")
        self._call(
            self._folder / "train",
            *self._write("data", batches),
            *flags,
            *"--epochs=1 --no-shuffle --allow-non-finite --watchdog=0".split(),
            *"--save=saved --save-frozen=off --snapshots=off".split(),
            f"--status={_STATUS}",
        )
        return load_file(self._folder / "saved/parameters.safetensors")

    def checkpoint(self) -> Path:
        """Returns that of the last training with an optimizer."""
        return max(self._folder.glob("checkpoints/step-*"))

    def _write(self, option: str, batches: Sequence[Tensors]) -> list[str]:
        (self._folder / option).mkdir(exist_ok=True)
        for name in batches[0]:
            rows = torch.cat([batch[name].detach().cpu() for batch in batches])
            rows = rows.float() if rows.is_floating_point() else rows
            np.save(self._folder / option / f"{name}.npy", rows.numpy())
        return [f"--{option}={option}"]

    @contextlib.contextmanager
    def _saved(self) -> Iterator[Path]:
        # A program is named after the file's stem. With the random part in the
        # suffix, its source is the same each time, and ccache knows it again.
        unique = self._folder.name.lstrip(".")
        file = self._folder.with_name(f".rehearsal.{unique}")
        try:
            ir.save(self._model, file, format="protobuf")
            yield file
        finally:
            file.unlink(missing_ok=True)

    def _partita(self, verb: str, batch: int, *words: object) -> None:
        with self._saved() as file:
            own = verb, file, f"--batch={batch}", *self._flags, *words
            self._call(driver.find_partita(), *own)

    def _call(self, *words: object) -> None:
        (self._folder / _STATUS).unlink(missing_ok=True)
        if not (fault := driver.run(words, self._folder)[1]):
            return
        status = Status.read(self._folder / _STATUS)
        if status.cause == "non-finite":
            # The advice after the first clause is about a real run.
            raise NotFiniteError(status.message.partition(";")[0])
        raise SkippedError(f"its program fails: {fault.splitlines()[0]}")


class NotFiniteError(Exception):
    """The program has stopped at a NaN or an infinity."""
