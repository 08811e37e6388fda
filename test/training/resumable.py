# ===- resumable - a model with every kind of state -----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""What the tests of checkpoints and of failures share."""

import json
import os
import shutil
import subprocess
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import torch
from torch import nn
from train_harness import export, metric, run, write_data

ADAMW = "--optimizer adamw --lr 0.003 --weight-decay 0.1"
RECIPE = "--seed 3 --lr-schedule cosine --warmup 2 --schedule-steps 12"
PLANS = [
    "--ranks 3 --sync *=parameter_server",
    "--grid a=2,b=2 --split /0/*=domain.h:a,batch:b --split /5/*=model.in:a,batch:b",
    "--ranks 2 --servers 3 --sync *=parameter_server --bucket-size 1K",
    "--ranks 1",
    "--ranks 4",
    "--ranks 2 --sync 5.weight=factor_broadcast",
    "--grid a=3 --split /5/*=model:a",
    "--grid a=2,b=2 --split /5/*=model:a,batch:b --servers 1 --sync *=parameter_server",
]


def write_network(width=19, norm=True):
    """Four steps of six samples are an epoch."""
    model = nn.Sequential(
        nn.Conv2d(2, 4, 3, padding=1, bias=False),
        nn.BatchNorm2d(4) if norm else nn.Tanh(),
        nn.Tanh(),
        nn.Flatten(),
        nn.Dropout(0.25),
        nn.Linear(4 * 7 * 5, width),
        nn.Tanh(),
        nn.Linear(width, 5),
    )
    x, labels = torch.randn(27, 2, 7, 5), torch.randint(5, (27,))
    labels[::7] = -100
    export(model, {"x": x}, 6, training=torch.onnx.TrainingMode.TRAINING)
    write_data(x=x, labels=labels)
    return x, labels


def mpirun(ranks):
    return f"mpirun --oversubscribe --mca oob_tcp_if_include lo -np {ranks} "


def command(flags, program):
    """The samples that are left out make an epoch's end differ from the data's."""
    usual = "--data data --drop-last --metrics metrics.jsonl --threads 1"
    return f"{program} {usual} {flags}".split()


def remove(*folders):
    for folder in folders:
        shutil.rmtree(folder, ignore_errors=True)


def steps_in(folder):
    return sorted(
        int(path.name[5:]) for path in Path(folder).glob("step-*[0-9]")
    )


def newest(folder):
    return Path(folder, f"step-{steps_in(folder)[-1]:09d}")


def index_of(folder):
    return json.loads((newest(folder) / "index.json").read_text())


def expect_same_state(found, expected):
    for name in ("parameters.safetensors", "optimizer.safetensors"):
        assert (found / name).read_bytes() == (expected / name).read_bytes(), (
            name
        )


def wait_for(condition, job):
    while not condition():
        assert job.poll() is None, Path("log").read_text()
        time.sleep(0.0005)


def has_trained(steps):
    with suppress(FileNotFoundError, json.JSONDecodeError):
        return len(metric("loss")) >= steps
    return False


def ranks_of(job):
    """The process of each rank below mpirun."""
    ranks = {}
    for children in Path(f"/proc/{job.pid}/task").glob("*/children"):
        for pid in children.read_text().split():
            text = Path(f"/proc/{pid}/environ").read_text(errors="replace")
            rank = text.split("OMPI_COMM_WORLD_RANK=")[1].split("\0")[0]
            ranks[int(rank)] = int(pid)
    return ranks


@contextmanager
def running(flags, program="./train", steps=0):
    """A job, once its metrics have so many steps."""
    if steps:
        with suppress(FileNotFoundError):
            os.remove("metrics.jsonl")
    with open("log", "w") as log:
        job = subprocess.Popen(
            command(flags, program),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
        )
    try:
        wait_for(lambda: not steps or has_trained(steps), job)
        yield job
    finally:
        job.terminate()
        job.wait()


def train(flags, program="./train", status=0):
    return run(*command(flags, program), status=status)
