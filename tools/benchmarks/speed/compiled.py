# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Partita's sides that begin with an ONNX file: the program and the library."""

import collections
import json
import re
from pathlib import Path

import numpy as np
import partita_torch
from measuring import output_of, simulated_seconds

from .job import Job
from .task import ENDLESS, LEARNING_RATE, WEIGHT_DECAY, Task, become

OPTIMIZER_FLAGS = f"--optimizer adamw --lr {LEARNING_RATE} --weight-decay {WEIGHT_DECAY}".split()
# The watchdog would take the turns of the other sides for a hang.
RUN_FLAGS = "--threads", 1, "--watchdog", 0


def exported(task: Task) -> Path:
    """Returns a folder with the model and its data, which rows share."""
    row = task.row
    folder = task.shared / f"{row.model}-{row.size}-{row.predicts}"
    if not (folder / "data").exists():
        folder.mkdir(exist_ok=True)
        job = Job(row)
        partita_torch.export(
            job.module, job.inputs, folder / "model.onnx", input_names=job.names
        )
        job.write_data(folder / "data")
    return folder


def model_flags(task: Task) -> list[object]:
    row, folder = task.row, exported(task)
    labels = np.load(folder / "data/labels.npy", mmap_mode="r")
    loss = (
        ("--loss", "mse") if labels.dtype.kind == "f" else ("--class-axis", -1)
    )
    return [
        *(folder / "model.onnx", "--batch", len(labels), *loss),
        *("--precision", row.precision, "--ranks", row.ranks),
        *(
            ["--eval-precision", row.precision]
            if row.predicts
            else OPTIMIZER_FLAGS
        ),
    ]


def program_command(task: Task) -> list[object]:
    data = exported(task) / "data"
    return [task.folder / "train", "--data", data, *RUN_FLAGS]


def program(task: Task) -> None:
    path = task.folder / "train"
    output_of("partita", "compile", *model_flags(task), "--cached", "-o", path)
    become(
        *program_command(task), "--steps", ENDLESS, "--metrics", task.metrics
    )


def library(task: Task) -> None:
    output_of(
        *("partita", "compile", *model_flags(task), "--cached"),
        *("--emit", "library", "-o", task.folder / "libmodel.so"),
    )
    (task.folder / "data").symlink_to(exported(task) / "data")
    task.hand_over("library_loop")


def kernel_seconds(task: Task) -> dict[str, float]:
    """Returns a step's time by the kind of kernel, summed over the ranks."""
    trace = task.folder / "trace.json"
    flags = "--steps", 2, "--trace", trace, "--trace-steps", 1
    output_of(*program_command(task), *flags)
    seconds: dict[str, float] = collections.defaultdict(float)
    for event in json.loads(trace.read_text())["traceEvents"]:
        if event.get("cat") == "kernel":
            seconds[re.sub(r"_?\d+$", "", event["name"])] += event["dur"] / 1e6
    return dict(seconds)


def simulated_step(task: Task, minutes: float) -> float:
    machine, model = task.folder / "machine.yaml", model_flags(task)
    flags = "-o", machine, "--threads", 1, "--minutes", minutes
    output_of("partita", "profile", *model, *flags)
    report = output_of("partita", "simulate", *model, "--machine", machine)
    return simulated_seconds(report)
