# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Defines `Recording`: one call of a module as an ONNX model without weights.

The *operands* of the graph are all tensors that `forward` reads, in this order:

1. the tensors among the arguments and variables, and floats that vary;
2. *loose* tensors, which a plain attribute, a closure or a global holds;
3. the random numbers that PyTorch draws for it (draws.py);
4. the parameters and buffers.

No operand's values are compiled in, so the script may edit them in any way.
"""

import contextlib
import dataclasses
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import onnx_ir as ir
import torch
from torch import Tensor, nn

from . import draws
from .calls import Call, Settings
from .dry_run import (
    DryRun,
    Slot,
    Substitution,
    Templates,
    filled,
    with_stand_ins,
)
from .reach import Names, Place

# The tracer and the compiler need an input whose first dimension is the batch.
ROWS = "rows"


class Form(NamedTuple):
    shape: torch.Size
    dtype: torch.dtype


@dataclasses.dataclass
class Recording:
    """What the complete trace of a call has found. Numbers index the operands."""

    model: ir.Model
    settings: Settings
    operand_names: list[str]
    # This is `Call.nest`, with a `Ref` for each leaf that is an operand.
    skeleton: Any
    variables: tuple[Place, ...]
    functions: dict[str, Any]
    # These are the indices in `Call.leaves` of the first group of operands.
    fed: list[int]
    floats: set[int]
    # `forward` has not looked at these tensors, not even at their shapes.
    unread: set[int]
    loose: list[Tensor]
    draws: list[draws.Draw]
    slots: list[Slot]
    # No place leads to these, so they are compiled in with the copy's values.
    constants: list[tuple[Tensor, Tensor]]
    names: Names
    templates: Templates
    outputs: list[Form]
    # The gradient of each output reaches these operands.
    reached: list[frozenset[int]]
    # `forward` writes these inputs in place, and the outputs have their values.
    rewrites: dict[int, int]
    # The function writes these parameters and buffers, apart from statistics.
    written: list[int]
    # Each call adds 1 to a batch norm's counter for each time that it is listed.
    counters: list[int]
    # These are the types of the autocast regions that `forward` enters.
    regions: set[torch.dtype]

    @property
    def first_slot(self) -> int:
        return len(self.operand_names) - len(self.slots)

    def operands_with(self, inputs: Sequence[Tensor]) -> list[Tensor]:
        """`inputs` are the first group. This makes the draws."""
        drawn = [x.draw() for x in self.draws]
        state = (x.table[x.key] for x in self.slots)
        return [*inputs, *self.loose, *drawn, *state]

    @contextlib.contextmanager
    def eagerly(
        self,
        module: nn.Module,
        forward: Callable[..., Any],
        stand_ins: Sequence[Tensor],
    ) -> Iterator[list[Tensor | None]]:
        """Computes the graph's outputs in PyTorch, from these operands.

        The block may take their gradients. The draws are made anew.
        """
        state = stand_ins[self.first_slot :]
        inputs = list(stand_ins[: self.first_slot])
        for index in self.rewrites:
            inputs[index] = inputs[index].clone()
        leaves = [
            float(x) if i in self.floats else x for i, x in enumerate(inputs)
        ]
        nest = filled(self.skeleton, [(), leaves])
        real = *self.loose, *(x.table[x.key] for x in self.slots)
        own = *inputs[len(self.fed) :][: len(self.loose)], *state
        mode = Substitution(dict(zip(map(id, real), own, strict=True)))
        with with_stand_ins(self.slots, state):
            with as_in_the_call(self.settings):
                roots = self.functions | {"self": module}
                made = DryRun(roots, nest, self.variables, state).run(
                    forward, mode
                )
            outputs: list[Tensor | None] = [None] * len(self.outputs)
            for name in made.named.keys() & self.templates.named.keys():
                outputs[self.templates.named[name]] = made.outputs[
                    made.named[name]
                ]
            for index, output in self.rewrites.items():
                outputs[output] = inputs[index]
            yield outputs

    def learn_types(self, call: Call, inputs: Sequence[Tensor]) -> None:
        """Gives the outputs the types that a GPU's autocast gives them.

        The trace has run on the host, in fp32. This pass in PyTorch keeps no
        activations, and writes only to copies.
        """
        generators = [
            torch.default_generator,
            draws.default_generator(self.settings.device),
            *(x.generator for x in self.draws),
        ]
        with draws.GeneratorStates(generators).repeated():
            operands = [
                x.detach()
                if isinstance(x, nn.Parameter) and i not in self.written
                else x.detach().clone()
                for i, x in enumerate(self.operands_with(inputs))
            ]
            with self.eagerly(call.module, call.forward, operands) as found:
                self.outputs = [
                    form if x is None else Form(form.shape, x.dtype)
                    for form, x in zip(self.outputs, found, strict=True)
                ]


def output_name(index: int) -> str:
    return f"output.{index}"


@contextlib.contextmanager
def as_in_the_call(settings: Settings) -> Iterator[None]:
    with (
        torch.set_grad_enabled(settings.has_gradients),
        contextlib.ExitStack() as undo,
    ):
        if settings.autocast:
            # The script's own region would keep the casts of stand-ins.
            undo.enter_context(
                torch.autocast(
                    settings.device.type, settings.autocast, cache_enabled=False
                )
            )
        yield
