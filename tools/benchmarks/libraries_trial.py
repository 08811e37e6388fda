# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains one model in PyTorch and in Partita, in the current directory."""

import copy
import re
import subprocess
import sys
import traceback
from collections.abc import Callable
from pathlib import Path

import numpy as np
import torch
from libraries_models import BATCH, Batch, Step
from safetensors.torch import load_file
from speed.models import stop_dropout
from torch import Tensor

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "python"))

from partita_torch import InputError, export
from partita_torch.driver import run
from partita_torch.training.metrics_file import MetricsFile

TRAINS, REFUSED, WRONG, FAILS, LEFT_OUT = (
    "trains",
    "refused",
    "WRONG",
    "fails",
    "left out",
)
STEPS, RATE = 2, 0.01
LOSS_TOLERANCE, UPDATE_TOLERANCE = 1e-3, 0.02


def flat_weights(step: Step) -> Tensor:
    return torch.cat([each.detach().flatten() for each in step.parameters()])


def in_pytorch(
    step: Step, batches: list[Batch], noise: float = 0
) -> tuple[Tensor, Tensor]:
    """Returns the losses and the update, from weights with this relative noise."""
    step = copy.deepcopy(step)
    for each in step.parameters():
        each.data += noise * each.data * torch.randn_like(each)
    start, losses = flat_weights(step), []
    optimizer = torch.optim.SGD(step.parameters(), RATE)
    for batch in batches:
        optimizer.zero_grad()
        losses.append(step(*map(torch.clone, batch.values())))
        losses[-1].backward()
        torch.nn.utils.clip_grad_norm_(step.parameters(), 1)
        optimizer.step()
    return torch.stack(losses).detach(), flat_weights(step) - start


def in_partita(
    step: Step, batches: list[Batch], partita: Path
) -> tuple[Tensor, Tensor]:
    example = list(step.draw().values())
    export(
        step,
        example,
        "model.onnx",
        input_names=step.names,
        output_names=["loss"],
    )
    np.savez(
        "data.npz",
        **{key: torch.cat([x[key] for x in batches]) for key in step.names},
    )
    for command in (
        f"train model.onnx --data data.npz --batch {BATCH} --loss output:loss --lr {RATE} "
        "--clip-norm 1 --no-shuffle --target cpu --ranks 2 --threads 1 --max-restarts 0 --cache-dir cache",
        "export model.run --format torch -o trained.safetensors",
    ):
        _, fault = run([partita, *command.split()])
        if fault:
            raise subprocess.CalledProcessError(1, command, stderr=fault)
    lines = MetricsFile(Path("model.run/metrics.jsonl")).read()["history"]
    start = flat_weights(step)
    step.load_state_dict(load_file("trained.safetensors"), strict=False)
    return torch.tensor(
        [x["loss"] for x in lines if "loss" in x]
    ), flat_weights(step) - start


def distance(found: Tensor, right: Tensor) -> float:
    return float((found - right).norm() / right.norm())


def cause_in(text: str) -> str:
    """Returns the first clause of an error, without the folders of this machine."""
    line = text.partition("\n")[0]
    return re.sub(r"(?<!\w)/\S*/", "", line).partition("; ")[0][:200]


def trial(make: Callable[[], Step], partita: Path) -> tuple[str, str]:
    """Returns the verdict and a detail."""
    torch.manual_seed(0)
    try:
        step = make().float().train()
        stop_dropout(step)
        batches = [step.draw() for _ in range(STEPS)]
        losses, update = in_pytorch(step, batches)
        _, nearby = in_pytorch(step, batches, noise=1e-6)
    # The rules that shrink a model and make up its samples do not suit them all.
    except Exception as error:
        traceback.print_exc()
        return LEFT_OUT, cause_in(repr(error))
    if not distance(nearby, update) < UPDATE_TOLERANCE / 2:
        return LEFT_OUT, "PyTorch does not repeat its own update"
    try:
        own_losses, own_update = in_partita(step, batches, partita)
    except InputError as error:
        traceback.print_exc()
        return REFUSED, cause_in(str(error))
    except subprocess.CalledProcessError as error:
        print(error.stderr)
        return FAILS, cause_in(error.stderr)
    gaps = distance(own_losses, losses), distance(own_update, update)
    agrees = gaps[0] < LOSS_TOLERANCE and gaps[1] < UPDATE_TOLERANCE
    return TRAINS if agrees else WRONG, "losses {:.0e}, update {:.0e}".format(
        *gaps
    )
