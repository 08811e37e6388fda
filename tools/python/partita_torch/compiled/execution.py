# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs the passes of one call, as a node of PyTorch's autograd graph.

A function is compiled for the outputs whose gradients its backward pass takes.
A zero would not do for the others: it costs their whole backward pass, makes
NaN of an infinite derivative, and gives zeros to weights whose gradient is None.
So the forward pass guesses these outputs, as they were in the last call.

The forward pass is repeated from the kept inputs and seed if the guess was
wrong, or if an earlier backward pass has used up the saved values.
"""

import contextlib
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import torch
from torch import Tensor

from ..errors import InputError
from ..exporting.torch_internals import keeps_graph
from .calls import Call
from .context import in_pytorch
from .draws import GeneratorStates, draw_seed
from .library import BrokenAssumptionError, Library, PassError
from .memory import shaped_like
from .recording import ROWS, output_name

if TYPE_CHECKING:
    from .variant import Variant

Gradients = list[Tensor | None]


class _Passes(torch.autograd.Function):  # type: ignore[misc]
    @staticmethod
    def forward(ctx: Any, execution: "Execution", *_: Tensor) -> Any:
        outputs, saved = execution.forward()
        # Autograd checks that no weight changes, and checkpoints drop the block.
        ctx.save_for_backward(*saved)
        ctx.execution = execution
        ctx.set_materialize_grads(False)
        reached = execution.recording.reached
        ctx.mark_non_differentiable(
            *(x for x, y in zip(outputs, reached, strict=True) if not y)
        )
        return tuple(outputs)

    @staticmethod
    def backward(ctx: Any, *incoming: Tensor | None) -> Any:
        saved = ctx.saved_tensors
        execution = ctx.execution
        if not keeps_graph():
            del ctx.execution
        if torch.is_grad_enabled():
            return None, *execution.differentiate_eagerly(incoming)
        return None, *execution.backward(saved, incoming)


class Execution:
    """One call of a variant, from its forward pass to its last backward pass."""

    def __init__(
        self, variant: "Variant", call: Call, seed: int | None = None
    ) -> None:
        self.variant = variant
        self._module, self._forward = call.module, call.forward
        recording = self.recording = variant.recording
        device = recording.settings.device
        self.generators = GeneratorStates(
            [x.generator for x in recording.draws]
        )
        self.operands = recording.operands_with(variant.inputs_of(call))
        if seed is None:
            seed = draw_seed(device) if variant.graph.draws else 0
        self.seed = seed
        self._library = variant.library_for(variant.wanted)

    def run(self) -> Sequence[Tensor]:
        """Returns the outputs, with their gradient function."""
        if not self.variant.trained:
            return self.forward()[0]
        trained = (self.operands[i] for i in self.variant.trained)
        outputs: Sequence[Tensor] = _Passes.apply(self, *trained)
        return outputs

    def _run_forward(
        self, library: Library, operands: Sequence[Tensor]
    ) -> tuple[dict[str, Tensor], list[Tensor]]:
        given = dict(zip(self.recording.operand_names, operands, strict=True))
        given[ROWS] = self.variant.rows
        written = {
            self.recording.operand_names[i]
            for i in self.variant.changed_by(library)
        }
        return library.forward(given, written, self.seed)

    def _checking_assumptions(self) -> contextlib.AbstractContextManager[None]:
        return contextlib.nullcontext()

    def forward(self) -> tuple[list[Tensor], list[Tensor]]:
        """Returns the outputs, and what `backward` needs back."""
        recording, library, operands = (
            self.recording,
            self._library,
            self.operands,
        )
        may_break = self.variant.graph.has_assumptions
        changed = self.variant.changed_by(library)
        # A batch norm that trains does not read its running statistics.
        kept = [
            *(changed if may_break else recording.written),
            *recording.rewrites,
        ]
        self._before = {i: operands[i].detach().clone() for i in kept}
        self._versions = {
            i: x._version
            for i, x in enumerate(operands[: recording.first_slot])
            if i not in self._before and not x.is_inference()
        }
        try:
            with self._checking_assumptions():
                outputs, blocks = self._run_forward(library, operands)
                if may_break and recording.settings.device.type == "cuda":
                    library.synchronize()
        except (BrokenAssumptionError, PassError):
            for index, values in self._before.items():
                operands[index].data.copy_(values)
            raise
        results = [
            shaped_like(outputs[output_name(i)], form)
            if form.shape.numel()
            else torch.empty(
                form.shape, dtype=form.dtype, device=recording.settings.device
            )
            for i, form in enumerate(recording.outputs)
        ]
        self._ranks, self._is_used_up = len(blocks), False
        return results, [
            *blocks,
            *(operands[i] for i in self.variant.read_again_by(library)),
        ]

    def _operands_as_before(self) -> list[Tensor]:
        """Returns operands on which the forward pass may run again."""
        operands = list(self.operands)
        for index, version in self._versions.items():
            if operands[index]._version != version:
                raise RuntimeError(
                    f"the input '{self.recording.operand_names[index]}' of a "
                    "compiled module has been modified by an in-place "
                    "operation, and this backward pass needs it; give the "
                    "module a clone"
                )
        for index in {
            *self.variant.changed_by(self._library),
            *self._before,
            *self.recording.counters,
        }:
            operands[index] = (
                self._before.get(index, operands[index]).detach().clone()
            )
        return operands

    def _wanted_by_all(
        self, wanted: frozenset[int], blocks: Sequence[Tensor]
    ) -> frozenset[int]:
        """Returns the outputs for which the backward pass has to be compiled."""
        return wanted

    def backward(
        self, saved: Sequence[Tensor], incoming: Sequence[Tensor | None]
    ) -> Gradients:
        """Returns a gradient or None for each trained operand."""
        variant, recording = self.variant, self.recording
        given = {
            i: x
            for i, x in enumerate(incoming)
            if x is not None and recording.reached[i]
        }
        operands, blocks = list(self.operands), saved[: self._ranks]
        wanted = self._wanted_by_all(frozenset(given), blocks)
        reached = frozenset().union(*(recording.reached[i] for i in wanted))
        if not wanted:
            return [None] * len(variant.trained)
        for index, each in zip(
            variant.read_again_by(self._library),
            saved[self._ranks :],
            strict=True,
        ):
            operands[index] = each
        library = variant.library_for(variant.expect(wanted))
        if self._is_used_up or not library.has_saved_in(blocks):
            operands = self._operands_as_before()
            blocks = self._run_forward(library, operands)[1]
        self._is_used_up = True
        names = recording.operand_names
        found = library.backward(
            blocks,
            dict(zip(names, operands, strict=True)),
            {output_name(i): x for i, x in given.items()},
            self.seed,
        )

        def gradient_of(index: int) -> Tensor:
            operand, gradient = operands[index], found.pop(names[index], None)
            # The compiler knows that a step function has the derivative 0.
            if gradient is None:
                return torch.zeros_like(operand)
            gradient = shaped_like(gradient, operand).to(operand.device)
            # Autograd and DDP expect a weight's strides, as of channels_last.
            is_weight = index >= recording.first_slot
            if is_weight and gradient.stride() != operand.stride():
                return torch.empty_like(operand).copy_(gradient)
            return gradient

        return [
            gradient_of(i) if i in reached else None for i in variant.trained
        ]

    def differentiate_eagerly(
        self, incoming: Sequence[Tensor | None]
    ) -> Gradients:
        """Lets PyTorch take a backward pass that the function cannot serve."""
        variant, creates_graph = self.variant, torch.is_grad_enabled()
        name = self._module._get_name()
        causes = {
            "has dropout": variant.graph.draws,
            "writes its arguments": self.recording.rewrites.keys()
            & variant.trained,
            "has changed since its call": variant.guard.changes(),
        }
        if cause := next(filter(causes.get, causes), ""):
            what, advice = "create_graph=True", "leave this module uncompiled"
            if not creates_graph:
                what = "autograd.grad under a shared plan"
                advice = "compile the module before DDP wraps it"
            raise InputError(
                f"a gradient with {what} passes through {name}, which {cause}, "
                f"so that PyTorch cannot repeat the compiled call; {advice}"
            )
        variant.needs_pytorch = True
        with torch.enable_grad():
            return self._repeat_eagerly(incoming, creates_graph)

    def _repeat_eagerly(
        self, incoming: Sequence[Tensor | None], creates_graph: bool
    ) -> Gradients:
        variant, operands = self.variant, self._operands_as_before()
        # A view of its own keeps an operand's gradient from counting the paths
        # through the other operands.
        views: dict[int, Tensor] = {}
        for index in variant.trained:
            real, values = self.operands[index], operands[index]
            views[id(real)] = (
                real.view_as(real)
                if values is real
                else values + (real - real.detach())
            )
        operands = [
            views.get(id(x), y)
            for x, y in zip(self.operands, operands, strict=True)
        ]
        with contextlib.ExitStack() as undo:
            undo.enter_context(in_pytorch())
            undo.enter_context(self.generators.repeated())
            outputs = undo.enter_context(
                self.recording.eagerly(self._module, self._forward, operands)
            )
            pairs = [
                (x, y)
                for x, y in zip(outputs, incoming, strict=True)
                if y is not None
            ]
            sources = [operands[i] for i in variant.trained]
            return list(
                torch.autograd.grad(
                    [x for x, _ in pairs],
                    sources,
                    [y for _, y in pairs],
                    create_graph=creates_graph,
                    allow_unused=True,
                )
            )
