# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Partita's sides in a script: `partita_torch.compile` and `train`."""

from typing import Any

import partita_torch
from torch.utils.data import DataLoader

from .job import Job
from .task import ENDLESS, Task

EPOCH_STEPS = 100


def compile_module(task: Task, job: Job | None = None) -> None:
    # A given job is that of a first step, which includes the rehearsal.
    rehearse, job = job is not None, job or Job(task.row)
    module = partita_torch.compile(
        job.module,
        ranks=task.row.ranks,
        threads=1,
        strict=True,
        rehearse=rehearse,
    )
    task.train(job.stepper(module, job.loss))


def train(task: Task, job: Job | None = None) -> None:
    rehearse, job = job is not None, job or Job(task.row)
    batches: Any = [job.batch] * EPOCH_STEPS
    partita_torch.train(
        job.module,
        DataLoader(batches, None),
        step=job.loss,
        optimizer=job.optimizer(),
        rehearse=rehearse,
        steps=ENDLESS,
        ranks=task.row.ranks,
        precision=task.row.precision,
        threads=1,
        watchdog=0,
        checkpoint_every=ENDLESS,
        run_dir=task.folder / "run",
        metrics=task.metrics,
    )
