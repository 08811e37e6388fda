# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains a torch.nn.Module with one call, whose arguments are checked here."""

import contextlib
import inspect
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import torch

from .. import driver
from ..errors import InputError
from ..staging import scratch_in
from . import lightning
from .binding import Loss
from .call import Call
from .data_loaders import open_data
from .extent import Extent, given_number
from .optimization import Optimization, as_list
from .padding import Wishes
from .schedulers import Scheduler
from .step import Recipe


def train(
    module: torch.nn.Module,
    dataset: Any,
    loss: Loss | None = None,
    eval_data: Any = None,
    *,
    step: Callable[..., Any] | None = None,
    optimizer: Any = None,
    scheduler: Any = None,
    scheduler_interval: str | Sequence[str] = "step",
    max_length: int | Mapping[Any, int] | None = None,
    pad_values: Mapping[Any, float] | None = None,
    compute_metrics: Callable[[Any], Mapping[str, float]] | None = None,
    on_epoch_end: Callable[[torch.nn.Module, dict[str, Any]], object]
    | None = None,
    keep_modes: bool = False,
    rehearse: bool = True,
    **options: Any,
) -> dict[str, Any]:
    """Trains `module` with `partita train`, and loads the result into it.

    With `keep_best`, `best_metric` or `early_stopping`, that is the best step.

    After an interruption the module has the weights so far, and the same call
    resumes the run. After a finished run, a call starts a new one from the
    module's weights, unless `run_dir` names the old one.

    Args:
        module: It is exported as `export` does it.
        dataset: A map-style data set. A sample is a tuple of the arguments of
            `forward` and then the target, or a dict of these. With `step`, it is
            any nesting of tuples, lists, dicts and dataclasses. Or it is a
            DataLoader or a stream, whose batch is that of all ranks together.
        loss: A name that `--loss` takes, or a function of the module's output and
            the target. It returns the loss, or a dict with "loss" and metrics.
            Default: "cross_entropy".
        eval_data: A data set like the first.
        step: In place of `loss`, a function of the module and the batch, or of the
            batch alone. It returns what a loss function does. Default: the
            module's `training_step`, if it has one.
        optimizer: An object of torch.optim, a list of these for disjoint
            parameters, or a name that `--optimizer` takes. An object brings its
            groups and its state, and gets the new state back.
        scheduler: A scheduler of that object, a function of the steps done that
            returns the rate or changes the groups, or a list of these.
        scheduler_interval: Whether it acts after each "step" or "epoch"; a list
            has one for each scheduler.
        max_length: The length to which a DataLoader's batches of varying length
            are padded, or a dict of lengths by field. Default: the longest found.
        pad_values: What fields are padded with. Default: as the loader pads them.
        compute_metrics: A function of all predictions and labels of an evaluation,
            as in transformers. It returns a dict of numbers.
        on_epoch_end: A function of the module, which has the weights of the
            epoch, and of the latest metrics.
        keep_modes: True skips `module.train()`.
        rehearse: False skips the comparison with eager PyTorch before a new run.
        options: The flags of `partita train`, with underscores: `batch=2`,
            `no_shuffle=True`, `hosts=["a", "b"]`. `strict=False` only warns of
            what a graph cannot keep, such as NumPy's draws.

    Returns:
        The last value of each metric, such as "loss" and "eval_dice", all lines
        of the metrics file as "history", and the "run_dir".

    Raises:
        InputError: The module, the data or an option cannot be used, or the
            compiled step is not PyTorch's.
        RuntimeError: The run has failed; the module is unchanged, or as
            `on_epoch_end` has last seen it.
    """
    if step is not None and not callable(step):
        raise TypeError(f"step={step!r} is no function; did you mean 'steps'?")
    if step is not None and loss is not None:
        raise InputError(
            "step and loss exclude each other; the step has a loss"
        )
    options = {key: each for key, each in options.items() if each is not None}
    is_lightning = (
        step is None and loss is None and lightning.has_training_step(module)
    )
    if is_lightning:
        step = lightning.step
    if loss is None:
        loss = "output:loss" if step else "cross_entropy"
    options["loss"] = loss if isinstance(loss, str) else "output:loss"
    if isinstance(optimizer, str):
        if scheduler is not None:
            raise InputError(
                "a scheduler needs an optimizer object, and not its name"
            )
        options["optimizer"], optimizer = optimizer, None
    evaluates = eval_data is not None or bool(options.get("validation_split"))
    _check_functions(compute_metrics, on_epoch_end, evaluates)
    if on_epoch_end and evaluates:
        options.setdefault("eval_every", "epoch")
    driver.check_options(
        {k: x for k, x in options.items() if k != "validation_split"}, evaluates
    )

    wishes = Wishes(
        max_length,
        pad_values,
        None if "batch" in options else given_number(options, "steps"),
    )
    data = open_data(dataset, eval_data, options, wishes)
    extent = Extent(data, options)
    with contextlib.ExitStack() as stack:
        optimizers = as_list(optimizer)
        schedulers = _schedulers(
            as_list(scheduler), as_list(scheduler_interval)
        )
        if is_lightning:
            stack.enter_context(
                lightning.without_trainer(module, **extent.as_trainer())
            )
            is_chosen = (
                optimizers or schedulers or {"optimizer", "lr"} & set(options)
            )
            if hasattr(module, "configure_optimizers") and not is_chosen:
                optimizers, schedulers = lightning.configure(module, options)
        recipe, optimization = Recipe(module, data.sample, loss, step), None
        recipe.shared = set(data.shared)
        if optimizers or schedulers:
            optimization = Optimization(module, optimizers, schedulers)
            optimization.complete(options, evaluates)
            recipe.optimized = optimization.parameter_ids()
        extent.count_epoch(
            bool(on_epoch_end) or any(x.counts_epochs for x in schedulers)
        )
        # Files move from here to the run directory, so both are on one file system.
        scratch = stack.enter_context(
            scratch_in(Path(options.get("run_dir", ".")))
        )
        call = Call(
            recipe,
            data,
            options,
            extent,
            keep_modes,
            scratch,
            optimization,
            compute_metrics,
            on_epoch_end,
        )
        return call.run(rehearse)


def _check_functions(
    compute_metrics: Any, on_epoch_end: Any, evaluates: bool
) -> None:
    """A wrong argument would else show only after the first epoch."""
    for name, function, takes in (
        ("compute_metrics", compute_metrics, ["(predictions, labels)"]),
        ("on_epoch_end", on_epoch_end, ["module", "metrics"]),
    ):
        try:
            if function is not None:
                inspect.signature(function).bind(*takes)
        except TypeError:
            raise TypeError(
                f"{name} must be a function({', '.join(takes)})"
            ) from None
    if compute_metrics and not evaluates:
        raise InputError("compute_metrics needs eval_data")


def _schedulers(given: list[Any], intervals: list[str]) -> list[Scheduler]:
    if len(intervals) == 1:
        intervals = intervals * len(given)
    if len(intervals) != len(given):
        raise InputError(
            "scheduler_interval must have one entry, or one for each scheduler"
        )
    return list(map(Scheduler, given, intervals))
