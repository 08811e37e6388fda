# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Exports the further shapes of a run, and names them to `partita train`."""

import contextlib
import dataclasses
import pickle
from pathlib import Path
from typing import Any

import onnx_ir as ir

from ..digests import digest_of
from ..errors import InputError
from ..exporting.torch_internals import BatchNorm
from ..lines import Routine
from ..workers.fields import squeezed
from ..workers.seeding import keeping_globals
from .batch_checks import evaluates_across_samples, filling_changes_loss
from .data_loaders import DataLoaders
from .datasets import stacked
from .export import Export
from .notes import DATASETS
from .padding import size_of
from .shapes import Shape, ShapeChoice

_IF_SHORT = ". That is an epoch's short last batch: drop_last=True leaves it out"


@dataclasses.dataclass
class Entries:
    # These files have to lie beside the model.
    files: list[Path] = dataclasses.field(default_factory=list)
    flags: dict[str, Any] = dataclasses.field(default_factory=dict)


def add_entries(export: Export, seed: int, first_step: int) -> Entries:
    """Prepares a launch that begins after so many steps of its run."""
    entries, tracer = Entries(), _Tracer(export)
    if isinstance(export.data, DataLoaders):
        shapes = _shapes_of_loaders(export, tracer, seed, first_step)
        is_joined = export.script.extent.batch > export.data.batch
        if is_joined and export.script.wishes.max_shapes == 1:
            entries.flags["drop_last"] = True
    else:
        shapes = _shapes_of_datasets(export, tracer, seed)
        shapes += _rests_of_datasets(export, tracer, has_eval_shape=bool(shapes))
    for shape in shapes:
        is_optional = shape.is_optional and not (
            shape.is_short
            and export.script.is_strict
            and filling_changes_loss(export, shape.rows)
        )
        try:
            source = tracer.source_of(shape)
        except InputError as error:
            fault = (
                f"the step cannot be exported for batches of {shape}: {error}"
            )
            if not is_optional:
                raise InputError(fault + _IF_SHORT * shape.is_short) from None
            if shape.trains:
                export.script.say(f"note: {fault}. A larger shape takes them")
            else:
                export.script.refuse(
                    f"{fault}. Evaluation would fill them up, which changes "
                    "eval_loss; drop_last=True leaves a short batch out"
                )
            continue
        words = [f"batch={shape.rows}"]
        words += ["optional"] * is_optional + ["rest"] * shape.is_rest
        words += ["train-only"] * (not shape.evaluates)
        flag = "entry" if shape.trains else "eval_entry"
        entries.flags.setdefault(flag, []).append(",".join(words + source))
    if tracer.eval_fault and export.script.evaluates:
        export.script.refuse(tracer.eval_fault)
    entries.files = list(export.scratch.glob("shape-*"))
    return entries


def _shapes_of_loaders(
    export: Export, tracer: "_Tracer", seed: int, first_step: int
) -> list[Shape]:
    """Returns the further shapes, and tells the workers how to choose them."""
    script, data = export.script, export.data
    assert isinstance(data, DataLoaders)
    most, keeps_rest = script.wishes.most_shapes, script.extent.keeps_rest
    choice = ShapeChoice(
        data,
        export.used_fields(),
        script.extent.batch // data.batch,
        most if data.is_irregular or keeps_rest else 1,
    )
    tracer.note_leader(choice.entries[0])
    with data.reading():
        steps = range(first_step, script.extent.last_step())
        choice.add_training(seed, steps, keeps_rest)
    # Only max_shapes=1 asks for copies, or a run that has begun with them.
    has_copies = not (keeps_rest or script.options.own_data)
    choice.facts["data"].setdefault("may_fill", has_copies)
    # The traces show whether the size of a prediction depends on the length.
    predicts = bool(script.callbacks.compute_metrics)
    for shape in choice.entries[1:] if predicts else ():
        with contextlib.suppress(InputError):
            tracer.source_of(shape)
    with data.reading():
        choice.add_evaluation(
            predicts and not tracer.agrees_on_outputs(),
            export.has_other_types_in_evaluation(),
        )
        if choice.cuts_evaluation() and evaluates_across_samples(export):
            if fault := choice.keep_evaluated_batches():
                script.refuse(fault)
    for line in choice.describe():
        script.say(line)
    with (export.scratch / DATASETS).open("ab") as stream:
        pickle.dump(choice.facts, stream)
    return choice.entries[1:]


def _shapes_of_datasets(
    export: Export, tracer: "_Tracer", seed: int
) -> list[Shape]:
    """The samples of a Dataset have one shape, but eval_data may have another."""
    data, paths = export.data, export.recipe.paths
    if "eval_data" not in data.datasets:
        return []
    try:
        with keeping_globals():
            row = stacked([next(data.evaluated_rows(paths, seed))])
    except Exception:
        # The run reports a bad sample better, with its index.
        return []
    used, rows = export.used_fields(), export.script.extent.batch
    trained, evaluated = (
        {
            paths[k]: tuple(x.shape[1:])
            for k, x in each.items()
            if paths[k] in used
        }
        for each in (data.reader(paths)(range(1)), row)
    )
    has_other_types = export.has_other_types_in_evaluation()
    # A step whose eval mode fails on the training data may need the exact sizes.
    sizes = tuple if export.eval_fault else squeezed
    if not has_other_types and all(
        sizes(trained[k]) == sizes(x) for k, x in evaluated.items()
    ):
        return []
    tracer.note_leader(leader := Shape(rows, trained, dict))
    # Larger samples come in smaller batches, which fit where a step does.
    rows = min(rows, max(1, rows * size_of(trained) // size_of(evaluated)))
    shape = Shape(rows, evaluated, lambda: row, trains=False, evaluates=True)
    shape.has_other_types = has_other_types
    shapes = [shape]
    # The export does not show whether the loss of eval mode could leave the
    # filling of a short batch out, so that batch keeps its size.
    if export.eval_fault and (rest := len(data.datasets["eval_data"]) % rows):
        shapes.append(dataclasses.replace(shape, rows=rest, is_optional=True))
    evaluated_at = ", ".join(map(str, shapes))
    export.script.say(Routine(f"shapes    {leader}; for evaluation {evaluated_at}"))
    return shapes


def _rests_of_datasets(
    export: Export, tracer: "_Tracer", has_eval_shape: bool
) -> list[Shape]:
    """Returns the short last batches that will need entries.

    A program asks for those that are missed here, but is then compiled again, and
    from the first trace, which may have the batch size as a number.
    """
    data, paths, extent = export.data, export.recipe.paths, export.script.extent
    if export.options.own_data:
        return []
    steps, rest = divmod(data.count_samples(), extent.batch)
    trains = rest and extent.keeps_rest and extent.last_step() > steps
    held_out = len(data.datasets.get("eval_data", ())) % extent.batch
    evaluates = held_out and not has_eval_shape and evaluates_across_samples(export)
    if not (trains or evaluates):
        return []
    row, used = data.reader(paths)(range(1)), export.used_fields()
    fields = {
        paths[k]: tuple(x.shape[1:]) for k, x in row.items() if paths[k] in used
    }
    leader = Shape(extent.batch, fields, lambda: row, is_rest=True)
    if not has_eval_shape:
        tracer.note_leader(leader)
    shapes = []
    if trains and not _may_ignore_rows(export):
        shapes.append(dataclasses.replace(leader, rows=rest, is_short=True))
    if evaluates:
        shapes.append(
            dataclasses.replace(leader, rows=held_out, trains=False, evaluates=True)
        )
    return shapes


def _may_ignore_rows(export: Export) -> bool:
    """True if the program can probably fill up a batch with ignored labels."""
    layers = export.recipe.root.modules()
    return (
        export.recipe.loss_flag in ("cross_entropy", "causal_lm")
        and _has_free_batch(export.model)
        and not any(isinstance(each, BatchNorm) for each in layers)
    )


def _has_free_batch(model: ir.Model) -> bool:
    sizes = model.graph.inputs[0].shape
    return sizes is not None and not isinstance(sizes[0], int)


class _Tracer:
    """A trace serves all batch sizes, unless the step has needed to know its own."""

    def __init__(self, export: Export) -> None:
        self._export = export
        self._sources: dict[str, list[str]] = {}
        self._outputs: list[list[Any]] = []
        # This is of the trace that evaluation takes.
        self.eval_fault = export.eval_fault

    def note_leader(self, shape: Shape) -> None:
        self._note(shape, self._export.model, [])

    def _note(self, shape: Shape, model: ir.Model, source: list[str]) -> None:
        self._sources[self._key_of(shape, _has_free_batch(model))] = source
        self._outputs.append(
            [x.shape[1:] for x in model.graph.outputs if x.shape]
        )

    def agrees_on_outputs(self) -> bool:
        """True if several traces all give a sample outputs of the same sizes."""
        first, *others = self._outputs
        return bool(others) and all(each == first for each in others)

    def _key_of(self, shape: Shape, has_free_batch: bool) -> str:
        inputs = set(self._export.recipe.inputs.values())
        sizes = [x for path, x in shape.fields.items() if path in inputs]
        key = repr(sizes if has_free_batch else [shape.rows, *sizes])
        return key + " with other types" * shape.has_other_types

    def source_of(self, shape: Shape) -> list[str]:
        """Returns the words of --entry that name the file, if it has its own."""
        for has_free_batch in True, False:
            if (key := self._key_of(shape, has_free_batch)) in self._sources:
                return self._sources[key]
        export = self._export
        # The same name in each call lets a resumed run find its program cached.
        file = export.scratch / f"shape-{digest_of([key])[:8]}.onnx"
        batch = export.data.fitted(
            shape.example,
            export.recipe.paths,
            shape.fields,
            shape.rows,
            shape.trains,
        )
        result, has_classes = export.trace_shape(batch, file, shape.trains)
        if not shape.trains:
            self.eval_fault = result.eval_fault
        words = ["loss=cross_entropy"] * has_classes + [f"file={file.name}"]
        self._note(shape, result.model, words)
        return words
