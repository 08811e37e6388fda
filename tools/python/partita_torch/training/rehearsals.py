# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Sets the translation of a script beside the script's own loop.

All that belongs to the translation is on the program's side here. The other
side is rehearsal/loop.py.
"""

import dataclasses
import functools
from collections.abc import Container
from typing import Any

import torch

from ..rehearsal.eager import EagerStep, widened
from ..rehearsal.loop import Loop, OwnBatch, Schedule, Updates
from ..rehearsal.outcome import STEPS, Outcome, Tensors
from ..rehearsal.passes import Pass, digest_of_code
from ..rehearsal.procedure import Rehearsal
from ..rehearsal.program import Program
from . import step_export
from .datasets import Example
from .export import Export
from .optimization import Optimization
from .script import Script

OVERRIDE = "Pass rehearse=False to train all the same."


def updates_of(script: Script) -> Updates:
    assert script.objects
    schedules = []
    for each in script.objects.schedulers:
        is_by_epoch = each.interval == "epoch"
        is_by_epoch = getattr(each.own, "t_in_epochs", is_by_epoch)
        unit = script.extent.per_epoch if is_by_epoch else 1
        # That one acts after an evaluation, and none precedes these steps.
        if not each.is_plateau:
            schedules.append(Schedule(each.own, unit * each.frequency, unit))
    return Updates(script.objects.optimizers, schedules)


def traced_step(export: Export) -> EagerStep:
    """Returns the module that was exported, which takes the graph's inputs."""
    recipe, keep_modes = export.recipe, export.script.keep_modes
    return EagerStep(
        recipe.root,
        lambda x: step_export.select_outputs(
            recipe.root(*map(x.get, recipe.inputs))
        ),
        functools.partial(step_export.enter_modes, recipe, keep_modes),
    )


def own_loop(export: Export, has_objects: bool = False) -> Loop:
    script, recipe = export.script, export.recipe

    def outputs(batch: OwnBatch) -> Tensors:
        result = recipe.call(batch.value, torch.tensor(batch.done))
        return step_export.select_outputs(result)

    if not has_objects:
        return Loop(recipe.root, outputs, traced_step(export).begin)
    updates = updates_of(script)
    updates.clip_norm = float(script.options.clip_norm or 0)
    begin: Any = tuple if script.keep_modes else script.wrapped.train
    return Loop(recipe.root, outputs, begin, updates)


def own_batch(export: Export, example: Example, done: int) -> OwnBatch:
    own = example.own
    if own is None:
        own = export.recipe.batch_of(example.fields)
    return OwnBatch(own, done, example.fields)


@dataclasses.dataclass
class _OfScript(Rehearsal):
    export: Export
    # Without these, both sides take steps of SGD.
    objects: Optimization | None

    def _batches(
        self, size: int, count: int
    ) -> tuple[list[Tensors], list[Any]]:
        export = self.export
        with self._reading():
            examples = export.data.examples(export.recipe.paths, count, size)
        own = [own_batch(export, x, i) for i, x in enumerate(examples)]
        return [each.padded for each in examples], own

    def _reference(self, eager: EagerStep) -> EagerStep:
        return own_loop(self.export, bool(self.objects))

    def _run_program(
        self, program: Program, batches: list[Tensors], rate: float
    ) -> Outcome:
        if not self.objects:
            return program.run(batches, rate)
        script = self.export.script
        flags = self.objects.flags(self.export.scratch)
        if script.options.clip_norm is not None:
            flags["clip_norm"] = script.options.clip_norm
        found = program.run(batches, rate, flags)
        updates = updates_of(script)
        parameters = dict(self.export.recipe.root.named_parameters())
        with updates.on_copies(lambda _, x: widened(x)):
            self.objects.take_state(program.checkpoint(), STEPS)
            found.moments = updates.moments(parameters)
        return found

    def _uncompared(self) -> Container[str]:
        return self.export.recipe.counter_names()


def rehearse_step(export: Export, objects: Optimization | None) -> str:
    """Returns a line for the user. `objects` have written their files."""
    script, recipe, data = export.script, export.recipe, export.data
    eager = traced_step(export)
    rehearsal = _OfScript(
        export.file,
        recipe.loss_flag,
        # A loop gives the step one batch of its DataLoader at a time.
        data.batch or script.extent.batch,
        data.reader(recipe.paths),
        lambda: eager,
        OVERRIDE,
        export,
        objects,
    )
    facts = (
        recipe.loss_flag,
        rehearsal.batch,
        [(n, x.shape) for n, x in recipe.root.named_parameters()],
        list(export.trained),
        export.omissions,
        data.padding,
        objects and objects.flags(export.scratch)["group"],
        script.options.clip_norm,
    )
    code = digest_of_code(recipe.root)
    cache = script.options.cache_dir
    return rehearsal.run(Pass(cache, export.graph, code, repr(facts)))
