# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Translates both modes of a traced step into one ONNX model."""

import dataclasses
import json
from collections.abc import Sequence

import onnx_ir as ir
import torch

from ...errors import InputError, LossyExportError
from ..cache.store import translation_of
from ..failures import explaining_translation
from ..fx.decompositions import further_decompositions
from ..nodes import constant
from ..noise import stderr_on_success
from ..onnx.channels_last import keep_channels_last
from ..onnx.copied_blocks import copy_blocks
from ..onnx.dropout import bernoulli_as_dropout, draw_other_masks, set_dropout
from ..onnx.evaluation import add_eval_mode
from ..onnx.names import name_interface
from ..onnx.onnx_functions import add_functions
from ..onnx.stored_state import add_unused, tie_writes, write_metadata
from ..onnx.unused_norms import count_used_norms, mark_unused_norms
from ..operators import DOMAIN
from ..placeholders import following_placeholders
from ..snapshot import untouched
from ..tracing.autocast import mark_autocast
from ..tracing.corner_cases import squeeze_if_one
from .modes import enter_evaluation
from .tracer import Trace, Tracer

# Fixed, so that attention is translated the way set_dropout expects.
_OPSET = 20
OMISSIONS = "partita.omissions"
# This entry of the metadata lists the outputs that lack their eval mode.
TRAINING_ONLY = "partita.training_only"


@dataclasses.dataclass
class Translation:
    model: ir.Model
    omissions: list[str]
    # See `Lessons.lost_work`.
    lost_work: list[str]
    # If this is set, it says which outputs lack their eval mode, and why.
    eval_fault: str = ""

    def check(self, *, strict: bool, evaluates: bool) -> list[str]:
        """Refuses a graph that is not the step, or else returns notes of that."""
        faults = [*self.omissions, *self.lost_work]
        if evaluates and self.eval_fault:
            faults.append(self.eval_fault)
        if strict and faults:
            raise LossyExportError(faults)
        return [f"note: {each}" for each in faults]


def translate(
    tracer: Tracer, input_names: Sequence[str], *, dropout: bool = True
) -> Translation:
    """Takes the modes that the module is in for those of training."""
    root = tracer.root
    trace, model = _translate_training(tracer)
    graph = model.graph
    outputs = [*trace.outputs, *(f"{name}.next" for name in trace.written)]
    lacking, eval_fault = _add_evaluation(tracer, trace, graph, outputs)
    set_dropout(graph, enabled=dropout)
    keep_channels_last(graph)
    add_functions(model)
    name_interface(graph, input_names, outputs, root.state_dict(keep_vars=True))
    add_unused(graph, root)
    values = graph.outputs[len(trace.outputs) :]
    tie_writes(model, root, dict(zip(trace.written, values, strict=False)))
    write_metadata(model, root)
    for key, texts in (OMISSIONS, trace.omissions), (TRAINING_ONLY, lacking):
        if texts:
            model.metadata_props[key] = json.dumps(texts)
    lost_work = sorted(tracer.lessons.lost_work)
    return Translation(model, trace.omissions, lost_work, eval_fault)


def insist_on_batch(model: ir.Model, size: int) -> None:
    """Keeps the compiler from replacing a batch size that constants rely on."""
    actual = ir.node("Shape", [model.graph.inputs[0]], {"end": 1})
    wanted = constant("traced_batch", ir.tensor([size]))
    same = ir.node("Equal", [*actual.outputs, *wanted.outputs])
    check = ir.node(
        "Assume", same.outputs, {"message": f"a batch of {size}"}, domain=DOMAIN
    )
    model.graph.insert_before(model.graph[0], [actual, wanted, same, check])
    add_functions(model)


def _translate_training(tracer: Tracer) -> tuple[Trace, ir.Model]:
    trace, lessons = tracer.trace_training(), tracer.lessons
    try:
        model = _to_onnx(tracer.root, trace)
    except InputError as error:
        if "CustomGradient" not in str(trace.program.graph):
            raise
        lessons.backward_failure = str(error).partition(";")[0]
        return _translate_training(tracer)
    if lessons.keeps_norms:
        mark_unused_norms(model.graph)
    elif count_used_norms(model.graph) < trace.norm_calls:
        lessons.keeps_norms = True
        return _translate_training(tracer)
    return trace, model


def _to_onnx(root: torch.nn.Module, trace: Trace) -> ir.Model:
    model = translation_of(trace.program, lambda: _translate_anew(root, trace))
    # Assumptions and batch norms were results only to stay in the trace.
    del model.graph.outputs[len(trace.outputs) + len(trace.written) :]
    _name_batch(model.graph)
    copy_blocks(model)
    return model


def _translate_anew(root: torch.nn.Module, trace: Trace) -> ir.Model:
    """The result is cached, so it may depend on `trace.program` alone."""
    with (
        explaining_translation(root, trace.program),
        further_decompositions(),
        stderr_on_success(),
    ):
        program = torch.onnx.export(
            trace.program,
            opset_version=_OPSET,
            optimize=False,
            verbose=False,
            custom_translation_table={
                torch.ops.aten.bernoulli.p: bernoulli_as_dropout,
                torch.ops.aten.squeeze.dim: squeeze_if_one,
            },
        )
    assert program is not None and program.exported_program is not None
    model: ir.Model = program.model
    draw_other_masks(model.graph, program.exported_program.graph)
    mark_autocast(
        model.graph, program.exported_program.graph, trace.program.graph
    )
    return model


def _add_evaluation(
    tracer: Tracer, training: Trace, graph: ir.Graph, outputs: list[str]
) -> tuple[list[str], str]:
    """Returns the outputs that stay as in training, and a sentence on that or "".

    Adds the metrics that only eval mode has to `outputs`.
    """
    names = training.outputs
    if training.is_also_evaluation:
        return [], ""
    try:
        with untouched(tracer.root):
            with following_placeholders():
                enter_evaluation(tracer.root, graph, tracer.lessons)
            trace = tracer.trace_evaluation(training)
            if trace is None:
                return [], ""
            other = _to_onnx(tracer.root, trace).graph
        twins: dict[int, int | None] = {
            i: names.index(x) for i, x in enumerate(trace.outputs) if x in names
        }
        # Without its auxiliary heads, a tuple becomes a single tensor.
        twins = twins or {0: 0}
        # A metric may exist in eval mode alone.
        metrics = {
            i: name
            for i, name in enumerate(trace.outputs)
            if i not in twins and other.outputs[i].shape == ir.Shape([])
        }
        unlike = add_eval_mode(graph, other, twins | dict.fromkeys(metrics))
        outputs += metrics.values()
        cause = "their shapes differ in eval mode"
        warned = [names[i] for i in unlike]
        lacking = [x for i, x in enumerate(names) if i not in twins.values()]
    except ValueError as error:
        del graph.outputs[len(outputs) :]
        cause = f"the module's eval mode cannot be exported: {error}"
        warned, lacking = names, []
    fault = (
        f"evaluation would compute the outputs {warned} as training "
        f"does, apart from dropout and batch norm, because {cause}"
    )
    return warned + lacking, fault if warned else ""


def _name_batch(graph: ir.Graph) -> None:
    """Gives the inputs' first dimensions one name; tracing gives each its own."""
    symbols = {value.shape[0] for value in graph.inputs if value.shape}
    results = (value for node in graph.all_nodes() for value in node.outputs)
    for value in (*graph.inputs, *results):
        if value.shape is not None:
            value.shape = ir.Shape(
                "batch" if d in symbols and not isinstance(d, int) else d
                for d in value.shape
            )
