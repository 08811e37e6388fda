# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Traces one call of a module with the exporter, into a `Recording`.

The loose tensors and the draws are not known in advance. A trace that finds more
of them goes on with placeholders, and is then repeated.
"""

import collections
import contextlib
import dataclasses
import re
from collections.abc import Callable, Collection, Sequence
from typing import Any
from unittest import mock

import onnx_ir as ir
import torch
from torch import Tensor, nn

from ..devices import mixed_precision
from ..devices.redirect import cuda_as_cpu
from ..devices.settings import plain_fp32
from ..errors import InputError
from ..exporting.onnx.stored_state import leave_out, writes_of
from ..exporting.pipeline.tracer import Tracer, traceable
from ..exporting.pipeline.translation import translate
from ..exporting.placeholders import placeholder_like
from ..exporting.torch_internals import DisableTorchFunction
from ..exporting.tracing.autocast import outside_of_autocast
from . import nests
from .calls import Call
from .dry_run import (
    DryRun,
    Ref,
    Source,
    Templates,
    filled,
    slots_of,
    with_stand_ins,
)
from .reach import HOOKS, Reach
from .recording import ROWS, Form, Recording, as_in_the_call, output_name
from .traced_calls import TracedCalls, refusing_prints

# The names of the parameters and buffers in the graph begin with this.
_MODULE = "model"


class _IncompleteError(InputError):
    """Ends a trace that has to be repeated. The tracer lets InputErrors pass."""


class _Harness(nn.Module):  # type: ignore[misc]
    """The exporter traces this module, whose inputs are all plain tensors."""

    def __init__(self, module: nn.Module, run: Callable[..., Any]) -> None:
        super().__init__()
        self._modules[_MODULE] = module
        self._run = run

    def _get_name(self) -> str:
        return str(self._modules[_MODULE]._get_name())

    def state_dict(self, *_: Any, **__: Any) -> dict[str, Tensor]:
        """Calls no hook, since that of FSDP would shard the weights."""
        found = dict(self.named_parameters(remove_duplicate=False))
        return found | dict(self.named_buffers(remove_duplicate=False))

    def forward(self, *inputs: Tensor) -> Any:
        return self._run(inputs)


def _leaves_behind(outputs: Sequence[Tensor]) -> list[set[int]]:
    """Returns the ids of the leaves to which each output passes a gradient."""
    found = []
    for output in outputs:
        pending, seen, leaves = [output.grad_fn], set(), set()
        while pending:
            if (node := pending.pop()) is not None and node not in seen:
                seen.add(node)
                pending += [each for each, _ in node.next_functions]
                if hasattr(node, "variable"):
                    leaves.add(id(node.variable))
        found.append(leaves)
    return found


def _start_autograd() -> None:
    """Lets autograd count the devices before a trace has feigned eight GPUs.

    It would start a thread for each, after which no forked child could use it.
    """
    with torch.enable_grad():
        torch.zeros((), device="cpu", requires_grad=True).backward()


def _require_plain(name: str, tensor: Tensor) -> None:
    kind = type(tensor)
    if (
        kind.__torch_dispatch__ is not Tensor.__torch_dispatch__
        or tensor.layout != torch.strided
    ):
        raise InputError(
            f"'{name}' is no plain dense tensor, but a {kind.__name__} with "
            f"{tensor.layout}"
        )


@dataclasses.dataclass
class _Run:
    """What one call of the harness has found."""

    calls: TracedCalls
    templates: Templates
    outputs: list[Form]
    reached: list[frozenset[int]]
    rewrites: dict[int, int]
    unread: set[int]
    counters: list[int]


class Recorder:
    """Traces one call of a module."""

    def __init__(
        self, call: Call, floats: Collection[nests.Path], follows_regions: bool
    ) -> None:
        """The floats at the paths in `floats` become inputs.

        With `follows_regions`, what lies in no autocast region stays in fp32.
        """
        self.call, self._follows_regions = call, follows_regions
        self._older = Reach(call.roots())
        self._loose: list[Tensor] = []
        self._draws: list[Form] = []
        # The buffers of a joint call are variables, and so inputs of the graph.
        varying = {x.identity for x in call.variables}
        slots = slots_of(call.module)
        self._slots = [x for x in slots if (id(x.table), x.key) not in varying]
        self._hidden = [x for x in slots if (id(x.table), x.key) in varying]
        self._real = [x.table[x.key] for x in self._slots]
        self._fed: list[int] = []
        self._floats: set[int] = set()
        refs: dict[Any, Ref] = {}
        indices = {path: i for i, path in enumerate(call.flat.paths)}

        def replace(leaf: Any, path: nests.Path) -> Any:
            is_float = type(leaf) is float and path in floats
            if not is_float and not torch.is_tensor(leaf):
                return leaf
            if (key := path if is_float else id(leaf)) not in refs:
                refs[key] = Ref(Source.LEAF, len(self._fed))
                self._floats |= {len(self._fed)} if is_float else set()
                self._fed.append(indices[path])
            return refs[key]

        self._skeleton = nests.mapped(call.nest, replace)

    def _stand_ins(self) -> list[Tensor]:
        """Returns the parameters and buffers on the CPU, without their hooks."""
        made: dict[int, Tensor] = {}
        settings = self.call.settings
        is_hollow = self.call.team and self.call.team.is_hollow
        parameters = set(map(id, self.call.module.parameters()))
        for slot, real in zip(self._slots, self._real, strict=True):
            _require_plain(slot.name, real)
            is_trained = real.requires_grad and settings.has_gradients
            if id(real) in parameters and real.device != settings.device:
                raise InputError(
                    f"'{slot.name}' is on {real.device}, and other weights on "
                    f"{settings.device}"
                )
            if id(real) not in parameters and is_trained:
                raise InputError(
                    f"the buffer '{slot.name}' requires a gradient"
                )
            if id(real) not in made:
                if is_hollow and id(real) in parameters:
                    copy = placeholder_like(
                        torch.empty_like(real, device="meta")
                    )
                else:
                    copy = real.detach().cpu()
                made[id(real)] = (
                    nn.Parameter(copy, is_trained)
                    if id(real) in parameters
                    else copy
                )
                vars(made[id(real)]).update(vars(real))
        return [made[id(x)] for x in self._real]

    def _inputs(self) -> dict[str, Tensor]:
        """Returns the first three groups of operands, and before them `ROWS`."""
        leaves = self.call.leaves
        named = [
            (self.call.name_of(i), torch.as_tensor(leaves[i]))
            for i in self._fed
        ]
        named += [("tensor", x) for x in self._loose]
        named += [
            ("draw", torch.zeros((), dtype=x.dtype).expand(x.shape))
            for x in self._draws
        ]
        for name, each in named:
            _require_plain(name, each)
        sizes = [len(x) for _, x in named if x.dim() and len(x)] or [1]
        inputs = {ROWS: torch.zeros(max(sizes, key=sizes.count))}
        counts = collections.Counter(["weights", "none", ROWS])
        for name, each in named:
            stem = re.sub(r"\W+", "_", name, flags=re.ASCII).strip("_")
            counts[stem] += 1
            inputs[f"{stem}#{counts[stem]}".removesuffix("#1")] = each
        return inputs

    def record(self) -> Recording:
        regions: set[torch.dtype] = set()
        with contextlib.ExitStack() as host:
            enter = host.enter_context
            enter(torch.inference_mode(False))
            _start_autograd()
            self._stand_in_state = self._stand_ins()
            enter(with_stand_ins(self._slots, self._stand_in_state))
            enter(with_stand_ins(self._hidden, [None] * len(self._hidden)))
            enter(torch.autocast(self.call.settings.device.type, enabled=False))
            enter(plain_fp32())
            # PyTorch runs the module's own hooks around the compiled call.
            for name in HOOKS:
                enter(
                    mock.patch.dict(getattr(self.call.module, name), clear=True)
                )
            enter(mixed_precision.noting_autocast(regions))
            if self.call.settings.device.type == "cuda":
                enter(mixed_precision.gpu_autocast_on_host())
                enter(cuda_as_cpu())
            while True:
                with contextlib.suppress(_IncompleteError):
                    return self._trace(regions)

    def _trace(self, regions: set[torch.dtype]) -> Recording:
        inputs = self._inputs()
        self._examples = list(inputs.values())
        self._runs: list[_Run] = []
        harness = _Harness(self.call.module, self._run)
        # The tracer reads few values, so a large sample takes no memory.
        args = tuple(
            torch.empty(x.shape, dtype=x.dtype) for x in self._examples
        )
        tracer = Tracer(
            harness,
            args,
            {},
            lambda: [x.detach().cpu() for x in self._examples],
            lambda outputs: outputs,  # type: ignore[arg-type,return-value]
            dynamic_batch=False,
            unowned={},
            has_eval_mode=False,
        )
        with traceable(harness):
            translation = translate(tracer, list(inputs))
        if translation.omissions:
            raise InputError(translation.omissions[0])
        if tracer.lessons.requires_grad:
            raise InputError(
                "forward() sets requires_grad of "
                f"'{[*tracer.lessons.requires_grad][0]}'"
            )
        names = [*inputs][1:] + [f"{_MODULE}.{x.name}" for x in self._slots]
        return self._finish(translation.model, names, regions)

    def _run(self, inputs: tuple[Tensor, ...]) -> dict[str, Tensor]:
        """Calls `forward` once under the tracer, as the harness's own."""
        call, loose = self.call, list(self._loose)
        sources = [
            traced.clone().requires_grad_(
                real.requires_grad and call.settings.has_gradients
            )
            for traced, real in zip(inputs[1:], self._examples[1:], strict=True)
        ]
        own = [x.clone() for x in sources]
        state = [x.table[x.key] for x in self._slots]
        first_draw = len(self._fed) + len(loose)
        originals = *loose, *self._real, *self._stand_in_state
        traced = *own[len(self._fed) : first_draw], *state, *state
        calls = TracedCalls(
            self._older.ids,
            call.settings.device,
            dict(zip(map(id, originals), traced, strict=True)),
            own[first_draw:],
            is_joint=call.team is not None,
        )
        dry = DryRun(
            call.roots(),
            filled(self._skeleton, [(), own]),
            call.variables,
            state,
        )
        is_outside = self._follows_regions and not call.settings.autocast
        try:
            with (
                as_in_the_call(call.settings),
                outside_of_autocast()
                if is_outside
                else contextlib.nullcontext(),
                refusing_prints(),
            ):
                templates = dry.run(call.forward, calls)
        finally:
            # Even a failed trace is repeated if it has found new operands, since
            # their placeholders may have caused the error.
            self._loose += calls.loose
            found = [form for _, form in calls.draws]
            lacks_draws = found != self._draws[: len(found)]
            if lacks_draws and not self._runs:
                self._draws = found
            if calls.loose or (lacks_draws and not self._runs):
                raise _IncompleteError

        outputs, templates.outputs = templates.outputs, []
        with DisableTorchFunction():
            rewritten = [
                i for i, x in enumerate(own[:first_draw]) if x._version
            ]
            rewrites = {i: len(outputs) + n for n, i in enumerate(rewritten)}
            outputs += [own[i] for i in rewritten]
            operands = {
                id(x): i for i, x in reversed([*enumerate([*sources, *state])])
            }
            reached = [
                frozenset(operands[x] for x in each if x in operands)
                for each in _leaves_behind(outputs)
            ]
            forms = [Form(x.shape, x.dtype) for x in outputs]
        seen = calls.seen | set(map(id, outputs))
        unread = {
            i for i, x in enumerate(own[: len(self._fed)]) if id(x) not in seen
        }
        counters = [
            operands[id(x)] for x in calls.incremented if id(x) in operands
        ]
        self._runs.append(
            _Run(calls, templates, forms, reached, rewrites, unread, counters)
        )
        # The names tell which of the tracer's calls the graph is from.
        named = {f"{len(self._runs) - 1} {i}": x for i, x in enumerate(outputs)}
        return named or {f"{len(self._runs) - 1} 0": inputs[0].sum()}

    def _finish(
        self, model: ir.Model, names: list[str], regions: set[torch.dtype]
    ) -> Recording:
        graph = model.graph
        run = self._runs[int(str(graph.outputs[0].name).split()[0])]
        for i in range(len(run.outputs) or 1):
            graph.outputs[i].name = output_name(i)
        if any(type(size) is not int for x in run.outputs for size in x.shape):
            raise InputError(
                "the shape of a result of forward() depends on the values of "
                "tensors"
            )
        rows, *inputs = graph.inputs
        used = [x for x in inputs if x.uses()]
        # The importer takes the batch from the first input.
        with_rows = [
            x for x in used if x.shape and x.shape[0] == len(self._examples[0])
        ]
        first = [rows] if rows.uses() or not with_rows else []
        graph.inputs.clear()
        graph.inputs.extend(dict.fromkeys([*first, *with_rows, *used]))
        written = [names.index(x) for x in writes_of(model).values()]
        leave_out(model, names)
        if not self._floats.isdisjoint(run.rewrites) or (
            self._floats and run.templates.assigned
        ):
            raise InputError("forward() may assign a float that varies")
        return Recording(
            model,
            self.call.settings,
            names,
            self._skeleton,
            self.call.variables,
            {k: x for k, x in self.call.roots().items() if k != "self"},
            self._fed,
            self._floats,
            {i for i in run.unread if names[i] not in {x.name for x in used}},
            self._loose,
            [draw for draw, _ in run.calls.draws],
            self._slots,
            [(x, x.clone()) for x in run.calls.constants.values()],
            run.calls.names,
            run.templates,
            run.outputs,
            run.reached,
            run.rewrites,
            written,
            [x for x in run.counters if x not in written],
            regions,
        )
