# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains a script with partita_torch.train in place of its loop, or with
partita_torch.compile inside it."""

import json
from pathlib import Path

import partita_torch
from plain_loop import loop
from script_optimizers import named_settings


def call(script, is_restart):
    """Returns the losses of the steps and of the evaluations."""
    f, options = script.features, _options(script.features)
    if f.compiles:
        # The stand-in has one GPU, and under DDP the processes are the ranks.
        kept = ["threads", "cache_dir", "search"] + ["ranks"] * (
            f.device == "cpu" and f.processes == 1
        )
        plan = {x: options[x] for x in kept if x in options}
        plan.update([f.plan.split("=")] if f.plan else [])
        decorate = partita_torch.compile(
            rehearse=f.rehearses, strict=True, **plan
        )
        if f.dice("compiled").chance(0.5):
            return loop(script, decorate)
        decorate(script.model)
        return loop(script)
    if is_restart and f.restart_with == "ranks":
        options["ranks"] = 3 - f.ranks
    elif is_restart and f.restart_with:
        options["checkpoint_every"] += 2
    if f.config:
        keys = f.dice("config").some(sorted(options), 0.7)
        Path("job.json").write_text(
            json.dumps({x: options.pop(x) for x in keys})
        )
        options["config"] = "job.json"
    result = partita_torch.train(
        script.model, script.data, **_objects(script), **options
    )
    history = {}
    for line in result["history"]:
        if "loss" in line:
            history[f"loss of step {line['step']}"] = line["loss"]
        if "eval_loss" in line:
            name = f"eval_loss after step {line['eval_after_step']}"
            history[name] = line["eval_loss"]
    return history


def _objects(script):
    f = script.features
    objects = dict(eval_data=script.eval_data, rehearse=f.rehearses)
    if f.form == "loss":
        objects["loss"] = script.loss
    elif f.form != "loss_name":
        objects["step"] = script.step
    if not f.by_name:
        objects["optimizer"] = _one_or_all(script.optimizers)
    if f.scheduler:
        objects["scheduler"] = _one_or_all(script.schedulers)
        objects["scheduler_interval"] = "epoch" if f.by_epoch else "step"
    if f.on_epoch_end:
        objects["on_epoch_end"] = script.on_epoch_end
    if f.callback_every:
        objects["on_step_end"] = script.on_step_end
        objects["callback_every"] = f.callback_every
    return objects


def _one_or_all(things):
    return things if len(things) > 1 else things[0]


def _options(f):
    """Returns what may stand in a config file too."""
    # With a shared cache, a second try of a seed would skip the rehearsal.
    options = dict(seed=f.seed, threads=1, workers=1, cache_dir="cache")
    options |= dict(steps=f.steps) if f.gives_steps else dict(epochs=f.epochs)
    for name in "ranks zero micro_batch clip_norm checkpoint_every".split():
        if value := getattr(f, name):
            options[name] = value
    joins = f.accumulation > 1 and f.wrapper != "accelerate"
    if joins or f.data in ("dataset", "stream"):
        options["batch"] = f.batch * f.accumulation
    if f.data == "dataset":
        options["no_shuffle"] = True
    if f.form == "loss_name":
        options["loss"] = "cross_entropy" if f.classifies else "mse"
    if f.by_name:
        options |= named_settings(f) | dict(optimizer=f.optimizers[0].lower())
    if f.evaluates:
        options["eval_every"] = "epoch"
    if not f.searches:
        options["search"] = "off"
    if f.device != "cpu":
        options["target"] = "cpu"
    return options
