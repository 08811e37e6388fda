# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Traces a step so that the trace means what eager PyTorch makes of it."""

import contextlib
import dataclasses
import io
import sys
from collections.abc import Callable, Iterator, Mapping
from typing import Any
from unittest import mock

import torch

from .autocast import annotating_autocast
from .complex_parts import ComplexParts
from .custom_gradients import CustomGradients
from .dense_experts import routed_experts
from .experts import static_experts
from .failures import explaining_trace
from .formulas import Formulas
from .gradients import GradientStops, plain_checkpoints
from .guard import CallGuard, Watch, find_hooks, watching
from .inner_gradients import InnerGradients
from .lessons import Lessons
from .queues import tracing_int
from .recurrences import fused_recurrences
from .rope_scaling import rope_scaled_by_sample
from .selections import mask_selections
from .snapshot import untouched
from .spellings import Spellings
from .writes import StateTracker, named_state

# By one of these, PyTorch records the buffers that the root alone is assigned.
# Version 2.11 leaves that hook behind when a trace ends early.
_BUFFER_HOOKS = torch.nn.modules.module._global_buffer_registration_hooks

Tensors = dict[str, torch.Tensor]
# This takes one step, and returns its outputs, writes and formula.
_Call = Callable[[], tuple[Tensors, Tensors, object]]


class UnownedTensorError(Exception):
    """The step uses a tensor that has to become part of the traced module."""

    def __init__(self, tensor: torch.Tensor) -> None:
        super().__init__()
        self.tensor = tensor


class _EnoughSeenError(Exception):
    """Ends a trace whose program is not needed."""


@dataclasses.dataclass
class Trace:
    # Its results are the outputs, and then the written tensors.
    program: Any = None
    outputs: list[str] = dataclasses.field(default_factory=list)
    written: list[str] = dataclasses.field(default_factory=list)
    formula: object = None
    omissions: list[str] = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class Tracer:
    """Runs torch.export on `root`, in the modes that it is in."""

    root: torch.nn.Module
    args: tuple[torch.Tensor, ...]
    kwargs: Tensors
    # This names the tensors to export among what `root` returns.
    select: Callable[[object], Tensors]
    dynamic_batch: bool
    # A use of one of these, which are listed by id, is an UnownedTensorError.
    unowned: Mapping[int, object]
    lessons: Lessons = dataclasses.field(default_factory=Lessons)

    def __post_init__(self) -> None:
        self._omissions: list[str] = []
        self._met: list[torch.Tensor] = []
        self._is_training = True

    def trace_training(self) -> Trace:
        trace, has_changes = Trace(), False

        def record(call: _Call, watch: Watch) -> list[torch.Tensor]:
            nonlocal has_changes
            outputs, writes, trace.formula = call()
            trace.outputs, trace.written = list(outputs), list(writes)
            has_changes = watch.has_changes()
            return [*outputs.values(), *writes.values()]

        def judge(call: _Call, watch: Watch) -> None:
            trace.omissions += watch.judge(lambda: call()[2])

        trace.program = self._run(record)
        trace.omissions = [*find_hooks(self.root), *self._omissions]
        if has_changes:
            self._run(judge)
        trace.omissions = list(dict.fromkeys(trace.omissions))
        return trace

    def trace_evaluation(self, training: Trace) -> Trace | None:
        """Returns None if eval mode computes the same as `training`."""
        trace = Trace()

        def record(call: _Call, _watch: Watch) -> list[torch.Tensor] | None:
            outputs, _, formula = call()
            trace.outputs = list(outputs)
            return None if formula == training.formula else [*outputs.values()]

        self._is_training = False
        trace.program = self._run(record)
        return trace if trace.program else None

    def _run(self, body: Callable[[_Call, Watch], Any]) -> Any:
        """Traces `body` until there is nothing more to learn about the step."""
        while True:
            for name, flag in self.lessons.requires_grad.items():
                named_state(self.root)[name].requires_grad = flag
            self.lessons.must_retrace, self._omissions = False, []
            program = None
            with explaining_trace(self.root, self.args, self.kwargs):
                try:
                    program = self._export(body)
                except _EnoughSeenError:
                    pass
                except Exception:
                    if not self.lessons.must_retrace:
                        raise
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

            def call() -> tuple[Tensors, Tensors, object]:
                formulas.begin_call()
                outputs, writes = self._take_step(real, args, kwargs)
                results = *outputs.values(), *writes.values()
                return outputs, writes, formulas.end_call(results)

            with watching(root) as watch:
                results = body(call, watch)
            if results is None:
                raise _EnoughSeenError
            return tuple(results)

        # A failed trace prints its graph, which would bury the error.
        with (
            untouched(root),
            mock.patch.dict(_BUFFER_HOOKS),
            contextlib.redirect_stderr(io.StringIO()) as said,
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
        sys.stderr.write(said.getvalue())
        _drop_assertions(program.graph_module)
        if mask_selections(program.graph):
            _drop_assertions(program.graph_module, of_sizes=True)
        return program

    def _take_step(
        self, real: Tensors, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> tuple[Tensors, Tensors]:
        """Intercepts the calls of the step, but not those of the tracer."""
        root, lessons, omissions = self.root, self.lessons, self._omissions
        state = StateTracker(root, real, self._meet, lessons, omissions)
        stops = GradientStops()
        # The last of the modes sees a call first.
        with (
            mock.patch.dict(_BUFFER_HOOKS, clear=True),
            tracing_int(lessons),
            plain_checkpoints(),
            annotating_autocast(root),
            CustomGradients(stops, lessons, omissions).tracing(),
            InnerGradients(lessons).tracing(),
            stops,
            Spellings(),
            ComplexParts(),
            CallGuard(omissions).tracing(),
            state,
        ):
            outputs = self.select(root._call_impl(*args, **kwargs))
        if self._is_training:
            state.learn_flags()
        return {n: state.present(x) for n, x in outputs.items()}, state.finish()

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
    with (
        torch.inference_mode(False),
        torch.enable_grad(),
        untouched(root),
        static_experts(root),
        routed_experts(root),
        rope_scaled_by_sample(root),
        fused_recurrences(root),
    ):
        # transformers branches on a random number even at a rate of 0.
        for each in root.modules():
            if vars(each).get("layerdrop") == 0:
                vars(each)["layerdrop"] = _ZeroLayerDrop()
        yield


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
