# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The sides of a first step, each in a new interpreter with its own caches."""

import importlib
import os
import shutil
import time
from collections.abc import Callable
from pathlib import Path

import partita_torch
import torch

from . import from_python, peers
from .job import Job
from .task import Task, handed_over


def cache_of(task: Task) -> Path:
    return task.shared / f"cache-{task.row.interface}-{task.side}"


def start(task: Task) -> None:
    cache = cache_of(task)
    if task.row.cache == "empty":
        shutil.rmtree(cache, ignore_errors=True)
    cache.mkdir(exist_ok=True)
    # Inductor keeps its precompiled headers in the temporary folder.
    for name in "XDG_CACHE_HOME", "TMPDIR", "TORCHINDUCTOR_CACHE_DIR":
        os.environ[name] = str(cache)
    os.environ["CCACHE_DISABLE"] = "1"
    task.hand_over("first_step")


def main(task: Task) -> None:
    torch.set_num_threads(task.row.ranks)
    job, name = Job(task.row), task.row.interface
    side: Callable[[Task, Job], None]
    # Both sides import much only at their first use.
    if task.side == "partita":
        getattr(partita_torch, name)
        side = {
            "train": from_python.train,
            "compile": from_python.compile_module,
        }[name]
    else:
        importlib.import_module("torch._inductor.compile_fx")
        side = peers.train
    task.beginning.write_text(str(time.monotonic()))
    side(task, job)


if __name__ == "__main__":
    main(handed_over())
