# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tells whether two calls of a step have traced the same computation."""

from collections.abc import Iterable
from typing import Any

import torch
from torch.fx import Node
from torch.fx.experimental.proxy_tensor import get_proxy_mode, get_proxy_slot

from ..placeholders import lacks_values
from ..torch_internals import (
    DisableTorchFunction,
    disable_current_modes,
    get_attr,
)

aten = torch.ops.aten
_DROPOUTS = aten.dropout, aten.dropout_, aten.feature_dropout
_CONVERSIONS = aten.to, aten.type_as, aten.contiguous
_SYMBOLS = torch.SymInt, torch.SymFloat, torch.SymBool


class Formulas:
    """Numbers the nodes of the running trace by what they compute.

    Dropout does not count, since the compiler switches it off by itself.
    """

    def __init__(self, constants: Iterable[torch.Tensor]) -> None:
        """`constants` are the tracer's inputs that no step changes."""
        self._tracer = get_proxy_mode().tracer
        self._constants = set(map(self._node_of, constants))
        self._numbers: dict[Node, int] = {}
        # These differ from step to step.
        self._varying: set[Node] = set()
        self._inputs = list(self._tracer.tensor_tracker.items())

    def begin_call(self) -> None:
        """The tracer takes an input for the last operation that returned it."""
        for tensor, slot in self._inputs:
            self._tracer.tensor_tracker[tensor] = slot

    def end_call(self, results: Iterable[torch.Tensor]) -> tuple[int, ...]:
        """Returns what identifies the call that has been traced last."""
        effects = []
        for node in self._tracer.graph.nodes:
            if node not in self._numbers:
                self._number(node)
                if node in self._varying and _writes(node):
                    effects.append(self._numbers[node])
        numbers = [self._numbers.get(self._node_of(x), 0) for x in results]
        # A later call that reads these carries them over from this one.
        for node in self._varying:
            self._numbers[node] += node.op != "placeholder"
        return *numbers, *effects

    def _node_of(self, tensor: torch.Tensor) -> Any:
        return get_proxy_slot(
            tensor, self._tracer, None, lambda x: x.proxy.node
        )

    def _number(self, node: Node) -> None:
        operator = getattr(node.target, "overloadpacket", None)
        value, args, kwargs = node.meta.get("val"), node.args, dict(node.kwargs)
        # The tracer reads a size once, and calls an unknown value u0, u1, ...
        if isinstance(value, _SYMBOLS) and all(
            str(each).startswith("s") for each in value.node.expr.free_symbols
        ):
            self._numbers[node] = hash(str(value))
            return
        if (
            (node.op == "placeholder" and node not in self._constants)
            or not self._varying.isdisjoint(node.all_input_nodes)
            or torch.Tag.nondeterministic_seeded
            in getattr(node.target, "tags", ())
        ):
            self._varying.add(node)
        if operator in _DROPOUTS or (
            operator in _CONVERSIONS
            and value.dtype == getattr(args[0].meta.get("val"), "dtype", None)
        ):
            self._numbers[node] = self._numbers[args[0]]
            return
        if operator is aten.scaled_dot_product_attention:
            padded = *args, *(None, 0.0, False)[len(args) - 3 :]
            args = padded[:4] + padded[5:]
        operands = torch.fx.map_arg((args, kwargs), self._numbers.__getitem__)
        self._numbers[node] = hash((self._target_of(node), repr(operands)))

    def _target_of(self, node: Node) -> object:
        if node.op != "get_attr":
            return node.target
        value = get_attr(self._tracer.root, node.target)
        if type(value) not in (torch.Tensor, torch.nn.Parameter):
            return getattr(value, "code", None)
        with disable_current_modes(), DisableTorchFunction():
            if lacks_values(value):
                return value.shape, value.stride(), value.data_ptr()
            flat = value.detach().cpu().flatten()
            elements = torch.empty(flat.shape, dtype=flat.dtype).copy_(flat)
            return value.shape, elements.view(torch.uint8).numpy().tobytes()


def _writes(node: Node) -> bool:
    schema = getattr(node.target, "_schema", None)
    return bool(schema and schema.is_mutable and "dropout" not in schema.name)
