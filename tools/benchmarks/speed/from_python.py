# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Partita's sides in a script: `partita_torch.compile` and `train`.

A job is given only for a first step. That includes the rehearsal, as a user's
does, which the other rows need not wait for.
"""

from typing import Any

import partita_torch
from torch.utils.data import DataLoader

from .job import Job
from .task import ENDLESS, EPOCH_STEPS, Task


def compiled(task: Task, module: Any, rehearse: bool = False) -> Any:
    return partita_torch.compile(
        module, ranks=task.row.ranks, threads=1, strict=True, rehearse=rehearse
    )


def call_train(
    task: Task, script: dict[str, Any], rehearse: bool = False
) -> None:
    partita_torch.train(
        **script,
        rehearse=rehearse,
        steps=ENDLESS,
        seed=0,
        ranks=task.row.ranks,
        precision=task.row.precision,
        threads=1,
        watchdog=0,
        checkpoint_every=ENDLESS,
        run_dir=task.folder / "run",
        metrics=task.metrics,
    )


def compile_module(task: Task, given: Job | None = None) -> None:
    job = given or Job(task.row)
    task.train(job.stepper(compiled(task, job.module, bool(given)), job.loss))


def train(task: Task, given: Job | None = None) -> None:
    job = given or Job(task.row)
    batches: Any = [job.batch] * EPOCH_STEPS
    script = {
        "module": job.module,
        "dataset": DataLoader(batches, None),
        "step": job.loss,
        "optimizer": job.optimizer(),
    }
    call_train(task, script, bool(given))
