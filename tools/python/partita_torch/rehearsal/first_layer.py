# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the first layer whose output differs, after a rehearsal has failed.

Both sides run again and reduce each tensor that leaves a module to two numbers,
its fingerprint.
"""

import contextlib
import dataclasses
import functools
import json
import math
from collections.abc import Sequence
from typing import Any

import numpy as np
import onnx_ir as ir
import torch

from ..exporting.nodes import scopes_of
from ..exporting.onnx.stored_state import writes_of
from ..exporting.torch_internals import tree_leaves
from .eager import EagerStep
from .editing import Editor
from .fixed_draws import pattern, pattern_in_graph
from .losses import Loss, bounded, bounded_in_graph
from .outcome import STEPS, Tensors
from .program import Program

# This is the sum of the squares, and a projection on fixed random numbers.
_Fingerprint = Sequence[float]
_PROBES = "rehearsal_probes"
_TOLERANCE = 1e-3


def _fingerprint(value: Any) -> _Fingerprint | None:
    for each in tree_leaves(value):
        if torch.is_tensor(each) and each.is_floating_point():
            x = bounded(each.detach())
            return [float((x * y).sum()) for y in (x, pattern("normal", x))]
    return None


def _is_among(wanted: _Fingerprint, found: list[_Fingerprint]) -> bool:
    squares, projection = wanted
    return any(
        abs(a - squares) <= _TOLERANCE * squares
        and abs(b - projection) <= _TOLERANCE * math.sqrt(squares)
        for a, b in found
    )


def _borders(graph: ir.Graph) -> list[ir.Value]:
    """Returns the floating-point values that enter or leave a module."""
    values = list(graph.inputs)
    of_rules: set[ir.Value] = set()
    for node in graph:
        if node.op_type == "IncomingGradient" or (
            node.op_type != "CustomGradient" and of_rules & {*node.inputs}
        ):
            of_rules.update(node.outputs)
            continue
        values += (
            each
            for each in node.outputs
            if each.is_graph_output()
            or any(scopes_of(x) != scopes_of(node) for x in each.consumers())
        )
    return [
        x
        for x in values
        if isinstance(x.type, ir.TensorType)
        and x.type.dtype.is_floating_point()
    ]


@dataclasses.dataclass
class LayerSearch:
    model: ir.Model
    add: Editor
    program: Program
    eager: EagerStep
    loss: Loss
    rate: float

    def describe(self, batches: Sequence[Tensors]) -> str:
        """Says where the forward pass on the last of `batches` goes astray."""
        found = self._probe_program(batches)
        everywhere, last = sum(found.values(), []), ""
        for name, argument, result in self._probe_eager(batches):
            if name not in found or result is None:
                continue
            if _is_among(result, found[name]):
                last = name
                continue
            layer = (
                f"'{name}' ({self.eager.root.get_submodule(name)._get_name()})"
            )
            if argument and not _is_among(argument, everywhere):
                layer += ", whose input differs already"
            return f"The first layer that differs is {layer}."
        return (
            f"All layers up to '{last}' agree, so the code after it differs."
            if last
            else "The module's own code differs, outside of its layers."
        )

    def _probe_eager(self, batches: Sequence[Tensors]) -> list[Any]:
        calls: list[Any] = []
        arguments: list[Any] = []

        def enter(_layer: object, args: Any) -> None:
            arguments.append(_fingerprint(args))

        def leave(name: str, _layer: object, _args: Any, result: Any) -> None:
            calls.append((name, arguments.pop(), _fingerprint(result)))

        def outputs(batch: Tensors) -> Tensors:
            calls.clear()
            with contextlib.ExitStack() as undo:
                for name, layer in list(self.eager.root.named_modules())[1:]:
                    hook = functools.partial(leave, name)
                    undo.enter_context(layer.register_forward_pre_hook(enter))
                    undo.enter_context(layer.register_forward_hook(hook))
                return self.eager.outputs(batch)

        probed = dataclasses.replace(self.eager, outputs=outputs)
        probed.run(self.loss, batches, self.rate)
        return calls

    def _probe_program(
        self, batches: Sequence[Tensors]
    ) -> dict[str, list[_Fingerprint]]:
        """Returns the fingerprints of the values of each module."""
        add, values, sums = self.add, _borders(self.model.graph), []
        for value in values:
            x = bounded_in_graph(add, value)
            for y in x, pattern_in_graph(add, "normal", add("Shape", x)):
                sums.append(add("ReduceSum", add("Mul", x, y), keepdims=0))
        if len(batches) > STEPS:
            names = [add.output(each) for each in sums]
            self.program.run(batches, self.rate)
            numbers = [
                self.program.metrics.get(f"eval_{x}") or 0 for x in names
            ]
        else:
            self._write_to_state(sums)
            numbers = (
                self.program.run(batches, self.rate).state[_PROBES].tolist()
            )
        found: dict[str, list[_Fingerprint]] = {}
        for i, value in enumerate(values):
            node = value.producer()
            for name in ["", *(scopes_of(node) if node else ())]:
                found.setdefault(name, []).append(numbers[2 * i : 2 * i + 2])
        return found

    def _write_to_state(self, sums: list[ir.Value]) -> None:
        """A training step has no other way to hand out numbers."""
        add, metadata = self.add, self.model.metadata_props
        zeros = ir.tensor(np.zeros(len(sums), np.float32))
        add.graph.register_initializer(ir.val(_PROBES, const_value=zeros))
        joined = add("Concat", *(add("Reshape", x, [1]) for x in sums), axis=0)
        writes = writes_of(self.model)
        writes[add.output(joined, (len(sums),))] = _PROBES
        metadata["partita.writes"] = json.dumps(writes)
