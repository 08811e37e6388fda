# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Translates ReduceLROnPlateau into --lr-schedule plateau, and its state back."""

import math
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from ..errors import InputError
from ..options import TrainOptions

_LEAST_CHANGE = 1e-8


def flags_of(plateaus: list[Any], given: TrainOptions) -> dict[str, Any]:
    first = plateaus[0]
    metric = given.plateau_metric
    if first.mode == "max" and not (metric := metric or given.best_metric):
        raise InputError(
            "ReduceLROnPlateau(mode='max') needs its metric, as in plateau_metric='accuracy'"
        )
    if any(each.eps != _LEAST_CHANGE for each in plateaus):
        raise InputError(
            "ReduceLROnPlateau's eps is not supported; leave it out"
        )
    found = [
        {
            "lr_schedule": "plateau",
            "plateau_metric": f"{(metric or 'loss').partition(':')[0]}:{each.mode}",
            "lr_gamma": each.factor,
            "plateau_patience": each.patience,
            "plateau_threshold": each.threshold,
            "plateau_threshold_mode": each.threshold_mode,
            "plateau_cooldown": each.cooldown,
            "min_lr": least,
        }
        for each in plateaus
        for least in each.min_lrs
    ]
    for key, value in found[0].items():
        if any(each[key] != value for each in found):
            raise InputError(
                f"ReduceLROnPlateau must have one {key} for all groups"
            )
    return found[0]


def metadata_of(plateau: Any) -> dict[str, str]:
    """Returns its state as the file of --optimizer-state has it."""
    state = (
        float(plateau.best),
        plateau.num_bad_epochs,
        plateau.cooldown_counter,
    )
    return (
        {"plateau": " ".join(map(repr, state))}
        if math.isfinite(state[0])
        else {}
    )


def values_in(
    history: Iterable[Mapping[str, Any]], metric: str
) -> Iterator[tuple[int, float]]:
    """Yields the step and the --plateau-metric of each evaluation."""
    key = "eval_" + metric.partition(":")[0].removeprefix("eval_")
    for line in history:
        if line.get(key) is not None:
            yield line["eval_after_step"], line[key]


def step(plateaus: list[Any], value: float) -> bool:
    """Returns True if that has reduced a learning rate."""
    groups = [x for each in plateaus for x in each.optimizer.param_groups]
    before = [float(group["lr"]) for group in groups]
    for each in plateaus:
        each.step(value)
    return before != [float(group["lr"]) for group in groups]


def take_state(
    plateau: Any, state: dict[str, Any], earlier_reductions: int
) -> None:
    """`state` is that of a checkpoint's index."""
    plateau.best, plateau.num_bad_epochs = (
        state["best"],
        state["bad_evaluations"],
    )
    plateau.cooldown_counter = state["cooldown"]
    for _ in range(earlier_reductions, state["reductions"]):
        plateau._reduce_lr(plateau.last_epoch)
    plateau._last_lr = [each["lr"] for each in plateau.optimizer.param_groups]
