# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The samples per second of a Dataset, for a program and for DataLoader.

Both feed a model that does next to nothing, on all cores.
"""

import itertools
import json
import os
import subprocess
import sys
import time
from pathlib import Path

import datasets_to_load
import numpy as np
import torch
from torch import nn

SECONDS, LEAST_STEPS = 3, 16


def rate_of_data_loader(
    name: str, model: nn.Module, batch: int, workers: int
) -> float:
    dataset = getattr(datasets_to_load, name)()
    batches = iter(
        torch.utils.data.DataLoader(
            dataset, batch, shuffle=True, num_workers=workers
        )
    )
    optimizer = torch.optim.SGD(model.parameters(), 0)
    ends: list[float] = []
    for x, y in itertools.takewhile(
        lambda _: len(ends) < LEAST_STEPS or ends[-1] < ends[0] + SECONDS,
        batches,
    ):
        nn.functional.cross_entropy(model(x), y).backward()
        optimizer.step()
        ends.append(time.perf_counter())
    return _rate(ends, batch)


def rate_of_program(
    name: str, program: Path, batch: int, workers: int, steps: int
) -> float:
    metrics = program.with_suffix(".jsonl")
    flags = f"--quiet --threads 1 --lr 0 --workers {workers} --steps {steps}"
    data = f"{datasets_to_load.__file__}:{name}"
    subprocess.run(
        [program, "--data", data, "--metrics", metrics, *flags.split()],
        check=True,
        env=os.environ | {"PARTITA_PYTHON": sys.executable},
    )
    rows = map(json.loads, metrics.read_text().splitlines())
    return _rate([row["seconds"] for row in rows if "loss" in row], batch)


def _rate(ends: list[float], batch: int) -> float:
    """Leaves out both ends of a run, where batches lie ready or none is made."""
    first, last = len(ends) // 8, len(ends) * 7 // 8
    return batch * (last - first) / (ends[last] - ends[first])


def compare(
    name: str, model: nn.Module, program: Path, batch: int, rounds: int
) -> None:
    torch.set_num_threads(1)
    for workers in (1, 2):
        rates = []
        for _ in range(rounds):
            theirs = rate_of_data_loader(name, model, batch, workers)
            steps = max(LEAST_STEPS, int(SECONDS * theirs / batch))
            rates.append(
                (rate_of_program(name, program, batch, workers, steps), theirs)
            )
        ours, peers = np.array(rates).T
        ratio = ours / peers
        print(
            f"{name:<10}{workers:>8}{np.median(ours):>10.0f}{np.median(peers):>12.0f}"
            f"   {np.median(ratio):.2f} ({ratio.min():.2f} to {ratio.max():.2f})"
        )
