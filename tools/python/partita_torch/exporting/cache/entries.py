# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Packs the translation of a traced program, without the program's tensors."""

import hashlib
import json
import zlib
from collections.abc import Mapping
from typing import Any, NamedTuple

import onnx
import onnx_ir as ir
import torch
from onnx_ir.tensor_adapters import TorchTensor

from ...digests import digest_of
from ..nodes import STACK_TRACE
from .programs import OpaqueError

_FACTS = "partita.cache"
_KIND = "pkg.torch.export.graph_signature.InputSpec.kind"
_SEAL_BYTES = hashlib.sha256().digest_size


class _Facts(NamedTuple):
    """Has what an ONNX file cannot say of the model."""

    initializers: list[str]
    # These initializers are the program's tensors, and are stored as inputs.
    passed: list[str]
    # The results of nodes are stored by number, since a buffer may have the name.
    results: list[str | None]
    # Later nodes get their names by this, and a run knows its graph by the names.
    naming: dict[str, Any]
    said: str


def _seal(key: str, body: bytes) -> bytes:
    return hashlib.sha256(key.encode() + body).digest()


def _real(tensor: torch.Tensor) -> torch.Tensor:
    return torch.view_as_real(tensor) if tensor.is_complex() else tensor


def _is_passed_on(value: ir.Value, tensors: Mapping[str, Any]) -> bool:
    """False for a constant that a decomposition has made."""
    held: Any = getattr(value.const_value, "raw", None)
    given = tensors.get(str(value.name))
    if given is not None and torch.is_tensor(held):
        if held is given or held.is_set_to(_real(given)):
            return True
    if value.metadata_props.get(_KIND) != "CONSTANT_TENSOR":
        raise OpaqueError
    return False


def _results(graph: ir.Graph) -> list[ir.Value]:
    return [each for node in graph.all_nodes() for each in node.outputs]


def pack(
    key: str, model: ir.Model, tensors: Mapping[str, torch.Tensor], said: str
) -> bytes:
    """Uses up `model`. `said` is what its translation has printed."""
    graph, values = model.graph, model.graph.initializers
    facts = _Facts(
        list(values),
        [name for name, x in values.items() if _is_passed_on(x, tensors)],
        [each.name for each in _results(graph)],
        vars(graph._name_authority),
        said,
    )
    model.metadata_props[_FACTS] = json.dumps(facts, default=sorted)
    for name in facts.passed:
        value = values.pop(name)
        value.const_value = None
        graph.inputs.append(value)
    for i, value in enumerate(_results(graph)):
        value.const_value, value.name = None, f"result {i}"
    # Stack traces quote the user's code, and are only compared with each other.
    for node in graph.all_nodes():
        if text := node.metadata_props.get(STACK_TRACE):
            node.metadata_props[STACK_TRACE] = digest_of([text])
    body = zlib.compress(ir.to_proto(model).SerializeToString(), 1)
    return _seal(key, body) + body


def is_intact(key: str, entry: bytes) -> bool:
    return entry[:_SEAL_BYTES] == _seal(key, entry[_SEAL_BYTES:])


def unpack(
    entry: bytes, tensors: Mapping[str, torch.Tensor]
) -> tuple[ir.Model, str]:
    """Returns the model with these tensors, and what its translation printed."""
    body = zlib.decompress(entry[_SEAL_BYTES:])
    model = ir.from_proto(onnx.ModelProto.FromString(body))
    graph = model.graph
    facts = _Facts(*json.loads(model.metadata_props.pop(_FACTS)))
    for value, given in zip(_results(graph), facts.results, strict=True):
        value.name = given
    values = dict(graph.initializers)
    for name in reversed(facts.passed):
        values[name] = graph.inputs.pop()
        values[name].const_value = TorchTensor(_real(tensors[name]), name=name)
    graph.initializers.clear()
    for name in facts.initializers:
        graph.register_initializer(values[name])
    for name, state in facts.naming.items():
        state = set(state) if isinstance(state, list) else state
        setattr(graph._name_authority, name, state)
    return model, facts.said
