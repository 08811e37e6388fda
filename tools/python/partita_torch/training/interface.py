# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains a torch.nn.Module with one call, whose arguments are checked here."""

import contextlib
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import torch

from .. import copies, driver
from ..devices.choice import refuse_float64
from ..devices.host import on_host
from ..errors import InputError
from ..options import TrainOptions
from . import ddp, lightning, wrappers
from .binding import Loss
from .call import Call
from .callbacks import Callback, Callbacks
from .handover import Objects
from .optimization import Optimization, as_list
from .padding import Wishes
from .resumption import has_run_as_wrapped
from .schedulers import Scheduler
from .script import Script
from .step_export import refuse_meta
from .teams import Team


def train(
    module: torch.nn.Module,
    dataset: Any,
    loss: Loss | None = None,
    eval_data: Any = None,
    *,
    step: Callable[..., Any] | None = None,
    optimizer: Any = None,
    scheduler: Any = None,
    scheduler_interval: str | Sequence[str] | None = None,
    max_length: int | Mapping[Any, int] | None = None,
    pad_values: Mapping[Any, float] | None = None,
    max_shapes: int | None = None,
    compute_metrics: Callable[[Any], Mapping[str, float]] | None = None,
    on_epoch_end: Callback | None = None,
    on_step_end: Callback | None = None,
    callback_every: int | None = None,
    keep_modes: bool = False,
    rehearse: bool = True,
    **options: Any,
) -> dict[str, Any]:
    """Trains `module` with `partita train`, and loads the result into it.

    With `keep_best`, `best_metric` or `early_stopping`, that is the best step.

    After an interruption the module has the weights so far, and the same call
    resumes the run. After a finished run, a call starts a new one from the
    module's weights, unless `run_dir` names the old one.

    Under torchrun or Slurm, the calls in all copies of the script become one run.
    Copy 0 calls the callbacks, and the objects of each copy get the result.

    Args:
        module: It is exported as `export` does it. This and the other objects
            may be on a GPU, and inside the wrappers of Accelerate or DDP.
        dataset: A map-style data set. A sample is a tuple of the arguments of
            `forward` and then the target, or a dict of these. With `step`, it is
            any nesting of tuples, lists, dicts and dataclasses. Or it is a
            DataLoader, a stream or another iterable of batches, whose batch is
            that of all ranks together, or with a DistributedSampler of one copy.
            It goes to the workers by cloudpickle, so it may be of a notebook's
            class, but may hold no open file.
        loss: A name that `--loss` takes, or a function of the module's output and
            the target. It returns the loss, or a dict with "loss" and further
            scalars, which each step and each evaluation logs.
            Default: "cross_entropy".
        eval_data: A data set like the first.
        step: In place of `loss`, a function of the module and the batch, or of the
            batch alone. It returns what a loss function does. Its further
            parameters `step` and `epoch` get the counts of those that are done.
            Default: the module's `training_step`, if it has one.
        optimizer: An object of torch.optim, a list of these for disjoint
            parameters, or a name that `--optimizer` takes. An object brings its
            groups and its state, and gets the new state back.
        scheduler: A scheduler of that object, a function of the steps done that
            returns the learning rate or changes the groups, or a list of these.
        scheduler_interval: Whether it acts after each "step" or "epoch"; a list
            has one for each scheduler. Default: "step", but a scheduler whose
            numbers may be epochs is refused.
        max_length: The greatest length of a DataLoader's batches, or a dict of
            lengths by field. Default: the longest found.
        pad_values: What fields are padded with. Default: as the loader pads them.
        max_shapes: The most shapes of a DataLoader's batches that are compiled
            for training. With 1, all are padded to the greatest length, and a
            short batch is filled up with copies. Default: 32.
        compute_metrics: A function of all predictions and labels of an evaluation,
            as in transformers. It returns a dict of numbers.
        on_epoch_end: A function of the module and the latest metrics. The
            module, the optimizer and the scheduler are as after the epoch, and
            the run follows what the function changes. It ends the run by
            raising StopIteration. A resumed call restores what it remembers.
        on_step_end: Such a function for the end of some steps.
        callback_every: The number of steps between its calls.
        keep_modes: True skips `module.train()`. Otherwise a module that is only
            partly in eval mode is refused.
        rehearse: False skips the comparison with the script's loop before a new run.
        options: The flags of `partita train`, with underscores: `batch=2`,
            `no_shuffle=True`, `hosts=["a", "b"]`. `strict=False` only notes
            where the run differs from the loop, as by NumPy's random numbers. `batch`
            is 1 by default for a map-style data set. `config` names a config
            file, whose keys mean the same.

    Returns:
        The last value of each metric, such as "loss" and "eval_dice", all lines
        of the metrics file as "history", and the "run_dir".

    Raises:
        InputError: The module, the data or an option cannot be used, or the
            compiled step is not PyTorch's.
        RuntimeError: The run has failed; the module is unchanged, or as a
            callback has last seen it.
        KeyboardInterrupt: Ctrl-C has stopped the run.
        SystemExit: SIGTERM has stopped the run, which has saved a checkpoint.
    """
    if step is not None and not callable(step):
        raise TypeError(f"step={step!r} is no function; did you mean 'steps'?")
    keywords = {key: each for key, each in options.items() if each is not None}
    if isinstance(optimizer, str):
        if scheduler is not None:
            raise InputError(
                "a scheduler needs an optimizer object, and not its name"
            )
        keywords["optimizer"], optimizer = optimizer, None
    if isinstance(loss, str):
        keywords["loss"] = loss
    resolved = driver.resolve(keywords, eval_data is not None)
    asked = TrainOptions(resolved.values)
    if asked.num_labels is not None:
        raise InputError(
            "num_labels is for ONNX files; give the module a new last layer"
        )
    evaluates = eval_data is not None or asked.held_out_share > 0
    callbacks = Callbacks(
        compute_metrics, on_epoch_end, on_step_end, callback_every
    )
    callbacks.check(evaluates)
    if on_epoch_end and evaluates:
        asked = asked.with_defaults(eval_every="epoch")

    # Later code sees only unwrapped objects on the CPU.
    team = Team(resolved.copies, asked)
    inner = wrappers.inner_module(module)
    if inner is not module and has_run_as_wrapped(module, asked):
        inner = module
    refuse_meta(inner)
    if not asked.precision:
        refuse_float64(inner)
    given = [*as_list(optimizer), *as_list(scheduler), dataset]
    dataset, eval_data = map(wrappers.inner_data, (dataset, eval_data))
    optimizers = list(map(wrappers.inner_optimizer, as_list(optimizer)))
    steppers = list(map(wrappers.inner_scheduler, as_list(scheduler)))
    schedulers = _schedulers(steppers, as_list(scheduler_interval))
    is_lightning = (
        step is None
        and loss is None
        and not asked.loss
        and lightning.has_training_step(inner)
    )
    loss_flag = _loss_flag(loss, bool(step) or is_lightning, asked)
    asked |= {"loss": loss_flag}
    chosen_loss = loss if callable(loss) else loss_flag
    code = {"module": module, "step": step, "loss": chosen_loss}
    replicas = ddp.replicas_of(dataset) if team.size > 1 else 1
    if team.has_group:
        ddp.require_sampler(dataset)
        asked |= ddp.batch_norm_options(inner, asked, keep_modes)

    def work() -> dict[str, Any]:
        nonlocal optimizers, schedulers
        copies.require_safe_network(asked)
        placement.find_gpus(asked)
        loaders = [dataset, eval_data]
        if team.size > 1:
            loaders = [ddp.joined(each, team.size) for each in loaders]
        accumulation = wrappers.accumulation_of(given)
        steps = asked.steps if asked.batch is None else None
        script = Script(
            inner,
            module,
            loaders[0],
            loaders[1],
            chosen_loss,
            step,
            callbacks,
            Wishes(
                max_length,
                pad_values,
                steps and steps * accumulation,
                max_shapes,
                has_replicas=asked.may_mix_replicas,
            ),
            keep_modes,
            placement,
            asked,
            accumulation,
            replicas=replicas,
            eval_replicas=ddp.replicas_of(eval_data) if team.size > 1 else 1,
        )
        if is_lightning:
            lightning.check_hooks(script)
            script.step = lightning.step_of(script)
            stack.enter_context(
                lightning.without_trainer(
                    inner, script.progress, **script.extent.as_trainer()
                )
            )
            is_named = asked.optimizer or asked.lr is not None
            is_chosen = optimizers or schedulers or is_named
            if hasattr(inner, "configure_optimizers") and not is_chosen:
                optimizers, schedulers = lightning.configure(script)
        if optimizers or schedulers:
            script.objects = Optimization(inner, optimizers, schedulers)
            script.options = script.objects.complete(
                script.options, resolved.groups, evaluates
            )
        script.extent.count_epoch(
            bool(on_epoch_end)
            or any(x.counts_epochs for x in schedulers)
            or script.options.evaluates_each_epoch
        )
        return Call(script, keywords, resolved, rehearse).run()

    with contextlib.ExitStack() as stack:
        stack.enter_context(wrappers.bypassed(code, steppers))
        others = {"optimizers": optimizers, "schedulers": steppers}
        data = {"data": dataset, "eval_data": eval_data}
        placement = stack.enter_context(on_host(code | others | data))
        return team.run(work, Objects(code, [*optimizers, *steppers]), dataset)


def _loss_flag(
    given: Loss | None, has_step: bool, options: TrainOptions
) -> str:
    """Returns the value of --loss. A function wins over a config file."""
    if has_step and (given or options.loss not in (None, "output:loss")):
        raise InputError(
            "step and loss exclude each other; the step has a loss"
        )
    flag = "output:loss" if has_step or callable(given) else options.loss
    if isinstance(given, list | dict) or isinstance(flag, list):
        raise InputError(
            "terms and ONNX files as loss are for partita train; pass a "
            "function that returns the sum"
        )
    return flag or "cross_entropy"


def _schedulers(given: list[Any], intervals: list[str]) -> list[Scheduler]:
    if not intervals:
        return [Scheduler(each, "step", is_assumed=True) for each in given]
    if len(intervals) == 1:
        intervals = intervals * len(given)
    if len(intervals) != len(given):
        raise InputError(
            "scheduler_interval must have one entry, or one for each scheduler"
        )
    return list(map(Scheduler, given, intervals))
