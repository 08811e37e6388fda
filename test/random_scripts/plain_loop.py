# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains a script as its author would, with PyTorch alone."""

import contextlib
import statistics

import torch
from partita_torch import SeededLoader
from script_rows import fields_of
from torch.utils.data import DataLoader


def loop(script, decorate=lambda function: function):
    """Returns the losses of the steps and of the evaluations.

    `decorate` gets the body of the loop, and that of the evaluation.
    """
    f, data = script.features, script.data

    learn = decorate(_learn)
    measure = decorate(lambda batch: _loss_of(script, batch))
    if f.draws_batches:
        data = SeededLoader(script.plain_data, f.seed)
    elif f.data in ("dataset", "stream"):
        data = DataLoader(data, f.batch)
    history, done = {}, 0
    for epoch in range(f.epochs):
        script.model.train()
        for name in "sampler", "dataset":
            if hasattr(part := getattr(data, name, None), "set_epoch"):
                part.set_epoch(epoch)
        if f.by_epoch:
            _set_rates(script, epoch)
        losses, left = [], f.steps_per_epoch * f.accumulation
        left -= f.missing_rows // f.batch
        for batch in data() if callable(data) else data:
            if not f.by_epoch:
                _set_rates(script, done)
            # The batches that are left at an epoch's end make a smaller step.
            count = min(f.accumulation, len(losses) + left)
            left -= 1
            losses.append(
                learn(script, batch, len(losses) + 1, count, done, epoch)
            )
            if len(losses) < count:
                continue
            done += 1
            metrics = dict(
                step=done, epoch=epoch + 1, loss=statistics.mean(losses)
            )
            history[f"loss of step {done}"], losses = metrics["loss"], []
            if not f.by_epoch:
                _step_schedulers(script)
            if f.callback_every and done % f.callback_every == 0:
                script.on_step_end(script.model, metrics)

        if f.evaluates:
            metrics["eval_loss"] = _evaluate(script, measure)
            if f.wrapper == "fsdp":
                script.network.reshard()
            history[f"eval_loss after step {done}"] = metrics["eval_loss"]
        if f.scheduler == "ReduceLROnPlateau":
            _step_schedulers(script, metrics["eval_loss"])
        elif f.by_epoch:
            _step_schedulers(script)
        if f.on_epoch_end:
            script.on_epoch_end(script.model, metrics)
    return history


def _loss_of(script, batch, step=0, epoch=0):
    f = script.features
    if f.form == "step":
        counts = dict(step=step, epoch=epoch)
        return script.step(script.model, batch, *map(counts.get, f.counters))
    if f.form == "step_of_batch":
        return script.step(batch)
    x, y = (each.to(f.device) for each in fields_of(batch))
    loss = script.loss if f.form == "loss" else script.error
    return loss(script.model(x), y)


def _learn(script, batch, number, count, step, epoch):
    """Takes the batch with this number, from 1, of the `count` of a step."""
    f, accelerator = script.features, script.accelerator
    with (
        accelerator.accumulate(script.model)
        if accelerator
        else contextlib.nullcontext()
    ):
        loss = _loss_of(script, batch, step, epoch)
        if f.penalizes:
            loss = loss + 0.1 * script.network.head.weight.square().sum()
        if accelerator:
            accelerator.backward(loss)
        else:
            (loss / count).backward()
        if number == count:
            if f.clip_norm:
                trained = [
                    x for each in _groups(script) for x in each["params"]
                ]
                torch.nn.utils.clip_grad_norm_(trained, f.clip_norm)
            for optimizer in script.optimizers:
                optimizer.step()
                optimizer.zero_grad()
    return loss.item()


def _groups(script):
    return [group for each in script.optimizers for group in each.param_groups]


def _set_rates(script, done):
    """A function acts before a step or an epoch."""
    for function in filter(callable, script.schedulers):
        if (rate := function(done)) is not None:
            for group in _groups(script):
                group["lr"] = rate


def _step_schedulers(script, *metric):
    for scheduler in script.schedulers:
        if not callable(scheduler):
            scheduler.step(*metric)


@torch.no_grad()
def _evaluate(script, measure):
    script.model.eval()
    data = script.eval_data
    if not isinstance(data, DataLoader):
        data = DataLoader(data, script.features.batch)
    return statistics.mean(measure(batch).item() for batch in data)
