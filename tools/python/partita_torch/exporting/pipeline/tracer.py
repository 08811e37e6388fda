# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Traces a step so that the trace means what eager PyTorch makes of it."""

import contextlib
import dataclasses
import functools
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any
from unittest import mock

import torch
from torch.fx.experimental.symbolic_shapes import has_free_unbacked_symbols

from ...errors import summary
from ..failures import (
    FixedBatchError,
    NoLayerDropError,
    explaining_trace,
    steered_by_draw,
)
from ..fx.looped_attention import join_looped_attention
from ..fx.selections import mask_selections
from ..lessons import Lessons
from ..libraries.dense_experts import routed_experts
from ..libraries.experts import static_experts
from ..libraries.library_functions import library_stand_ins
from ..libraries.recurrences import fused_recurrences
from ..libraries.rope_scaling import rope_scaled_by_sample
from ..noise import stderr_on_success, without_causes, without_logs
from ..placeholders import following_placeholders
from ..snapshot import untouched
from ..torch_internals import buffer_hooks, require_internals
from ..tracing.assumptions import Assumptions
from ..tracing.autocast import annotating_autocast
from ..tracing.complex_parts import ComplexParts
from ..tracing.custom_gradients import CustomGradients
from ..tracing.example_values import ExampleValues, Origin
from ..tracing.formulas import Formulas
from ..tracing.gradients import GradientStops, plain_checkpoints
from ..tracing.guard import CallGuard, Watch, find_hooks, watching
from ..tracing.inner_gradients import InnerGradients
from ..tracing.layer_drop import Dropping, LayerDrop
from ..tracing.masks import is_static
from ..tracing.moves import plain_moves
from ..tracing.queues import tracing_int
from ..tracing.repeated_blocks import RepeatedBlocks, find_blocks
from ..tracing.replay import Recording
from ..tracing.spellings import Spellings
from ..tracing.value_reads import ValueReads
from ..tracing.writes import StateTracker, named_state
from ..versions import CORE, checking_versions
from .modes import enter_evaluation
from .overheads import without_overheads

Tensors = dict[str, torch.Tensor]
# This takes one step, and may be told what to make of LayerDrop.
_Call = Callable[..., "_Step"]


class UnownedTensorError(Exception):
    """The step uses a tensor that has to become part of the traced module."""

    def __init__(self, tensor: torch.Tensor) -> None:
        super().__init__()
        self.tensor = tensor


class _EnoughSeenError(Exception):
    """Ends a trace whose program is not needed."""


@dataclasses.dataclass
class _Step:
    outputs: Tensors
    writes: Tensors
    checks: list[torch.Tensor]
    # These are the results of the batch norms that update their statistics.
    norms: list[torch.Tensor]
    # This tells whether eval mode makes the very same calls.
    repeats_in_eval_mode: Callable[[], bool]
    formula: object = None


@dataclasses.dataclass
class Trace:
    # Its results are the outputs, the written tensors, the assumptions and, if
    # the lessons keep them, the results of the batch norms.
    program: Any = None
    outputs: list[str] = dataclasses.field(default_factory=list)
    written: list[str] = dataclasses.field(default_factory=list)
    norm_calls: int = 0
    formula: object = None
    omissions: list[str] = dataclasses.field(default_factory=list)
    is_also_evaluation: bool = False


@dataclasses.dataclass
class Tracer:
    """Runs torch.export on `root`, in the modes that it is in."""

    root: torch.nn.Module
    args: tuple[torch.Tensor, ...]
    kwargs: Tensors
    # This gives the values of all those arguments, if the step looks at any.
    example: Callable[[], Sequence[torch.Tensor]]
    # This names the tensors to export among what `root` returns.
    select: Callable[[object], Tensors]
    dynamic_batch: bool
    # A use of one of these, which are listed by id, is an UnownedTensorError.
    unowned: Mapping[int, object]
    lessons: Lessons = dataclasses.field(default_factory=Lessons)
    # If this is false, nothing will run the graph in another mode.
    has_eval_mode: bool = True
    # With this, only one block of each kind is traced.
    repeats_blocks: bool = False

    def __post_init__(self) -> None:
        self._blocks = find_blocks(self.root) if self.repeats_blocks else {}
        self._omissions: list[str] = []
        self._met: list[torch.Tensor] = []
        self._is_training = True

    def trace_training(self) -> Trace:
        trace, has_changes = Trace(), False

        def record(call: _Call, watch: Watch) -> list[torch.Tensor]:
            nonlocal has_changes
            step = call()
            trace.outputs, trace.written = list(step.outputs), list(step.writes)
            trace.formula, has_changes = step.formula, watch.has_changes()
            watch.start.restore()
            trace.is_also_evaluation = not self.has_eval_mode or (
                not step.writes and step.repeats_in_eval_mode()
            )
            trace.norm_calls = len(step.norms)
            return [
                *step.outputs.values(),
                *step.writes.values(),
                *step.checks,
                *(step.norms if self.lessons.keeps_norms else ()),
            ]

        def judge(call: _Call, watch: Watch) -> None:
            trace.omissions += watch.judge(
                lambda: call().formula, self.lessons.lost_work
            )

        self._trace(trace, record)
        trace.omissions = [*find_hooks(self.root), *self._omissions]
        if has_changes:
            self._run(judge)
        trace.omissions = list(dict.fromkeys(trace.omissions))
        return trace

    def trace_evaluation(self, training: Trace) -> Trace | None:
        """Returns None if eval mode computes the same as `training`."""
        trace = Trace()

        def record(call: _Call, _watch: Watch) -> list[torch.Tensor] | None:
            step = call()
            trace.outputs = list(step.outputs)
            if step.formula == training.formula:
                return None
            return [*step.outputs.values(), *step.checks]

        self._is_training = False
        self._trace(trace, record)
        return trace if trace.program else None

    def _trace(
        self, trace: Trace, record: Callable[[_Call, Watch], Any]
    ) -> None:
        """A draw may be compared with the chance to drop a layer, or to keep it."""
        lessons = self.lessons
        for _ in range(2):
            lessons.steering_draw = ""
            with contextlib.suppress(NoLayerDropError):
                trace.program = self._run(record, trace)
                omissions = self._omissions
                if lessons.steering_draw:
                    self._run(self._prove_layer_drop)
                self._omissions = omissions
                return
            lessons.keeps_on_low_draws ^= True
        raise steered_by_draw(self.root, lessons.steering_draw)

    def _prove_layer_drop(self, call: _Call, watch: Watch) -> None:
        state, formulas = named_state(self.root), []
        written = {state[name] for name in self.lessons.written}
        for layer in self.lessons.dropped_layers:
            if not written.isdisjoint(named_state(layer).values()):
                raise NoLayerDropError
        for dropping in Dropping.SKIPPING, Dropping.BYPASSING:
            watch.start.restore()
            try:
                formulas.append(call(dropping).formula)
            except Exception as error:
                raise NoLayerDropError from error
        if formulas[0] != formulas[1]:
            raise NoLayerDropError

    def _run(
        self, body: Callable[[_Call, Watch], Any], trace: Trace | None = None
    ) -> Any:
        """Traces `body` until there is nothing more to learn about the step."""
        while True:
            for name, flag in self.lessons.requires_grad.items():
                named_state(self.root)[name].requires_grad = flag
            self.lessons.must_retrace, self._omissions = False, []
            self.lessons.sites_of_symbols.clear()
            program = None
            with explaining_trace(self.root, self.args, self.kwargs):
                try:
                    program = self._export(body)
                except _EnoughSeenError:
                    pass
                except (FixedBatchError, NoLayerDropError):
                    raise
                except Exception as error:
                    if not self.lessons.must_retrace:
                        self.lessons.fix_symbols(summary(error))
                    if not self.lessons.must_retrace:
                        raise
            if (
                program
                and trace
                and (sizes := _unknown_sizes(program.graph, trace))
            ):
                self.lessons.fix_symbols(sizes)
            if self._met:
                raise UnownedTensorError(self._met[0])
            if not self.lessons.must_retrace:
                return program

    def _export(self, body: Callable[[_Call, Watch], Any]) -> Any:
        root, real = self.root, named_state(self.root)
        shapes = torch.export.ShapesCollection()
        sizes = {0: torch.export.Dim.DYNAMIC} if self.dynamic_batch else {}
        for tensor in (*self.args, *self.kwargs.values()):
            shapes[tensor] = dict(sizes)

        def intercept(*args: Any, **kwargs: Any) -> tuple[Any, ...]:
            del root._call_impl
            formulas = Formulas(
                each
                for name, each in named_state(root).items()
                if not each.requires_grad and name not in self.lessons.written
            )

            def call(dropping: Dropping = Dropping.BY_DRAW) -> _Step:
                formulas.begin_call()
                step = self._take_step(real, args, kwargs, dropping)
                results = (
                    *step.outputs.values(),
                    *step.writes.values(),
                    *step.checks,
                )
                step.formula = formulas.end_call(results)
                return step

            with watching(root) as watch:
                results = body(call, watch)
            if results is None:
                raise _EnoughSeenError
            return tuple(results)

        with (
            untouched(root),
            # By a hook, PyTorch records the buffers that the root alone is
            # assigned. Version 2.11 leaves it behind when a trace ends early.
            mock.patch.dict(buffer_hooks),
            stderr_on_success(),
        ):
            # A wrapper module would prefix every parameter's name.
            root._call_impl, root._compiled_call_impl = intercept, None
            program = torch.export.export(
                root,
                self.args,
                self.kwargs,
                dynamic_shapes=shapes,
                strict=False,
            )
        _drop_assertions(
            program.graph_module, of_sizes=bool(self.lessons.sites_of_symbols)
        )
        if mask_selections(program.graph) | join_looped_attention(
            program.graph
        ):
            _drop_assertions(program.graph_module, of_sizes=True)
        return program

    def _take_step(
        self,
        real: Tensors,
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        dropping: Dropping,
    ) -> _Step:
        """Intercepts the calls of the step, but not those of the tracer."""
        root, lessons, omissions = self.root, self.lessons, self._omissions
        inputs = [*args, *kwargs.values()]
        values = ExampleValues(self._sources(real, inputs))
        assumptions = Assumptions(values, inputs[0].shape[0])
        layer_drop = LayerDrop(values, lessons, dropping)
        reads = ValueReads(assumptions, layer_drop, lessons)
        recording = Recording()

        def run() -> Tensors:
            return RepeatedBlocks(root, self._blocks, lessons).trace(
                lambda: self.select(root._call_impl(*args, **kwargs))
            )

        def evaluate() -> Tensors:
            with mock.patch.dict(buffer_hooks, clear=True):
                enter_evaluation(root, (), lessons)
                return run()

        state = StateTracker(root, real, self._meet, lessons, omissions)
        stops = GradientStops()
        # The last of the modes sees a call first. docs/internals/exporter.md
        # gives the reason for each place.
        with (
            mock.patch.dict(buffer_hooks, clear=True),
            tracing_int(lessons),
            plain_checkpoints(lessons),
            plain_moves(root),
            annotating_autocast(root),
            CustomGradients(stops, lessons, omissions).tracing(),
            InnerGradients(lessons).tracing(),
            stops,
            Spellings(),
            ComplexParts(),
            library_stand_ins(root, reads),
            layer_drop.tracing(),
            reads.tracing(),
            CallGuard(omissions).tracing(),
            state,
        ):
            outputs = recording.record(run)
        if self._is_training:
            state.learn_flags()
        return _Step(
            {name: state.present(x) for name, x in outputs.items()},
            state.finish(),
            assumptions.checks,
            state.norms,
            functools.partial(recording.is_repeated_by, evaluate),
        )

    def _sources(
        self, real: Tensors, inputs: list[torch.Tensor]
    ) -> Iterator[Any]:
        def read(index: int) -> torch.Tensor:
            # A single sample is traced as two.
            like = [*self.args, *self.kwargs.values()][index]
            return (
                self.example()[index].detach().expand(like.shape).contiguous()
            )

        for i, each in enumerate(inputs):
            origin = (
                Origin.FLOAT_INPUT
                if each.is_floating_point()
                else Origin.INTEGER_INPUT
            )
            yield each, f"example input {i}", origin, functools.partial(read, i)
        for name, each in named_state(self.root).items():
            if name in real and name not in self.lessons.written:
                is_weight = isinstance(real[name], torch.nn.Parameter)
                yield (
                    each,
                    f"'{name}'",
                    Origin.WEIGHT if is_weight else Origin.BUFFER,
                    real[name].detach,
                )

    def _meet(self, tensor: torch.Tensor) -> None:
        if id(tensor) in self.unowned:
            self._met.append(tensor)
            self.lessons.retrace()


class _ZeroLayerDrop:
    """A rate of 0 that answers `torch.rand([]) < rate` while being traced."""

    def __gt__(self, draw: object) -> bool:
        return False


@contextlib.contextmanager
def traceable(root: torch.nn.Module) -> Iterator[None]:
    """Gives the layers of libraries forms with static shapes, for the block."""
    require_internals()
    libraries = *CORE, *sys.modules.keys() & {"transformers"}
    with (
        without_logs(),
        without_causes(),
        checking_versions(*libraries),
        without_overheads(),
        torch.inference_mode(False),
        torch.enable_grad(),
        untouched(root),
        contextlib.ExitStack() as forms,
    ):
        with following_placeholders():
            forms.enter_context(static_experts(root))
            forms.enter_context(routed_experts(root))
            forms.enter_context(rope_scaled_by_sample(root))
            forms.enter_context(fused_recurrences(root))
        # transformers branches on a random number even at a rate of 0.
        for each in root.modules():
            if vars(each).get("layerdrop") == 0:
                vars(each)["layerdrop"] = _ZeroLayerDrop()
        yield


def _unknown_sizes(graph: torch.fx.Graph, trace: Trace) -> str:
    """Spells the shapes that depend on values, as far as training needs them.

    The compiler leaves out a further output that has such a shape, which is
    better than an assumption for its sake.
    """
    results, names = graph.output_node().args[0], trace.outputs
    pending = [
        results[names.index("loss") if "loss" in names else 0],
        *results[len(names) :],
    ]
    needed = set(pending)
    while pending:
        fresh = set(pending.pop().all_input_nodes) - needed
        needed |= fresh
        pending += fresh
    unknown = []
    for node in needed:
        value = node.meta.get("val")
        if not is_static(value):
            unknown += value.shape
        # The tracer may have deduced a size that the graph still computes.
        if not isinstance(
            value, torch.SymInt | torch.SymFloat | torch.SymBool
        ) or not has_free_unbacked_symbols(value):
            unknown += node.meta.get("unbacked_bindings") or ()
    return " ".join(map(str, unknown))


def _drop_assertions(
    root: torch.fx.GraphModule, *, of_sizes: bool = False
) -> None:
    """Removes checks of values, which ONNX lacks, and what only they need."""
    aten = torch.ops.aten
    checks = [aten._assert_async.default, aten._assert_async.msg]
    if of_sizes:
        checks += [
            aten._assert_scalar.default,
            aten._assert_tensor_metadata.default,
            aten.sym_constrain_range_for_size.default,
        ]
    for module in root.modules():
        for node in list(module.graph.nodes):
            if node.target in checks or (
                node.target is aten._assert_tensor_metadata.default
                and node.args[0].meta["val"].is_complex()
            ):
                module.graph.erase_node(node)
        module.graph.eliminate_dead_code()
        module.recompile()
