# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Spells out a traced program, so that equal texts have equal translations.

The spelling is strict. A value of an unknown kind, or an operator that is not
PyTorch's own, could stand for anything, and so raises `OpaqueError`.
"""

import dataclasses
import enum
import types
from collections.abc import Iterator
from typing import Any

import sympy  # type: ignore[import-untyped]
import torch
from torch.fx import GraphModule, Node

from ...digests import digest_of
from ..placeholders import lacks_values
from ..torch_internals import FakeTensor, HigherOrderOperator, OpOverload

_BY_REPR = (
    int,
    float,
    complex,
    str,
    enum.Enum,
    sympy.Basic,
    torch.dtype,
    torch.device,
    torch.layout,
    torch.memory_format,
    types.NoneType,
    types.EllipsisType,
)
_SYMBOLS = torch.SymInt, torch.SymFloat, torch.SymBool
_PLAIN_TENSORS = torch.Tensor, torch.nn.Parameter, FakeTensor
_OWN_OPERATORS = "aten", "prims", "higher_order", "onnx", "onnx_symbolic"
_OWN_FUNCTIONS = "_operator", "math", "torch"
# These notes of a node count the traces of the process, and reach no ONNX node.
_PASSING_NOTES = "from_node", "seq_nr"
# A decomposition may ask the trace what it knows about a symbolic size.
_FACTS_OF_SIZES = (
    "axioms",
    "backed_var_to_val",
    "divisible",
    "replacements",
    "size_like",
    "unbacked_symfloat_counter",
    "unbacked_symint_counter",
    "var_to_range",
)


class OpaqueError(Exception):
    """The translation may depend on something that no digest covers."""


def tensors_of(program: Any) -> dict[str, torch.Tensor]:
    """Returns the parameters, buffers and constants, by the names of the graph."""
    return {**program.state_dict, **program.constants}


def digest_of_program(program: Any) -> str:
    """Leaves out the values of parameters and buffers, which are only passed on."""
    return digest_of(f"{each!r}\n" for each in _Speller().parts_of(program))


class _Speller:
    def __init__(self) -> None:
        # These number the tensors that are one, and those that share memory.
        self._numbers: dict[object, int] = {}
        self._sizes: Any = None

    def parts_of(self, program: Any) -> Iterator[object]:
        yield str(program.graph_signature), str(program.range_constraints)
        for name, each in tensors_of(program).items():
            yield name, self._spell(each), self._number(id(each))
        for each in program.constants.values():
            if isinstance(each, FakeTensor) or each.is_conj() or each.is_neg():
                raise OpaqueError
            yield None if lacks_values(each) else digest_of([each])
        for name, module in program.graph_module.named_modules():
            yield name
            yield from map(self._spell_node, module.graph.nodes)
        if sizes := self._sizes:
            yield [str(getattr(sizes, x, None)) for x in _FACTS_OF_SIZES]
            checks = sizes.guards, *sizes.deferred_runtime_asserts.values()
            yield [str(x.expr) for each in checks for x in each]

    def _number(self, key: object) -> int:
        return self._numbers.setdefault(key, len(self._numbers))

    def _spell_node(self, node: Node) -> object:
        if node.op == "get_attr":
            if not isinstance(
                getattr(node.graph.owning_module, str(node.target), None),
                GraphModule,
            ):
                raise OpaqueError
        elif node.op not in ("placeholder", "call_function", "output"):
            raise OpaqueError
        notes = {k: x for k, x in node.meta.items() if k not in _PASSING_NOTES}
        return self._spell(
            (node.op, node.name, node.target, node.args, node.kwargs, notes)
        )

    def _spell(self, value: Any) -> object:
        if isinstance(value, _BY_REPR):
            return type(value).__name__, repr(value)
        if isinstance(value, Node):
            return f"%{value.name}"
        if isinstance(value, tuple | list | dict):
            items = value.items() if isinstance(value, dict) else value
            return type(value).__name__, *map(self._spell, items)
        if isinstance(value, slice):
            return "slice", self._spell((value.start, value.stop, value.step))
        if isinstance(value, _SYMBOLS):
            return type(value).__name__, str(value.node.expr)
        if type(value) in _PLAIN_TENSORS and value.layout == torch.strided:
            return self._spell_tensor(value)
        if dataclasses.is_dataclass(value) and not isinstance(value, type):
            fields = [getattr(value, x.name) for x in dataclasses.fields(value)]
            return type(value).__name__, self._spell(fields)
        return _spell_function(value)

    def _spell_tensor(self, tensor: torch.Tensor) -> object:
        if isinstance(tensor, FakeTensor):
            self._sizes = tensor.fake_mode.shape_env
        layout = tensor.shape, tensor.stride(), tensor.storage_offset()
        return (
            self._spell((*layout, tensor.dtype, tensor.device)),
            (tensor.requires_grad, tensor.is_conj(), tensor.is_neg()),
            self._number(tensor.untyped_storage()),
        )


def _spell_function(function: Any) -> str:
    if isinstance(function, OpOverload | HigherOrderOperator):
        if function.namespace in _OWN_OPERATORS:
            return f"{function.namespace}::{function}"
    elif isinstance(function, types.BuiltinFunctionType | types.FunctionType):
        if function.__module__ in _OWN_FUNCTIONS:
            return f"{function.__module__}.{function.__name__}"
    raise OpaqueError
