# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Names the inputs and outputs of a graph, in which no name may occur twice."""

from collections.abc import Collection, Sequence

import onnx_ir as ir

from ...errors import InputError
from ..nodes import named_node


def name_interface(
    graph: ir.Graph,
    inputs: Sequence[str],
    outputs: Sequence[str],
    state: Collection[str],
) -> None:
    """Gives way to tensors of the module first, then to inputs, then outputs.

    `inputs` may name only the first ones; `state` has the state dict's keys.
    """
    if len(inputs) > len(graph.inputs):
        raise InputError(
            f"input_names is {list(inputs)}, but there are "
            f"{len(graph.inputs)} inputs"
        )
    inputs = [*inputs, *(str(x.name) for x in graph.inputs[len(inputs) :])]
    _check("input_names", inputs)
    _check("output_names", outputs)
    taken = {*state, *graph.initializers}
    for value, name in zip(graph.inputs, inputs, strict=True):
        if name in taken:
            raise InputError(
                f"input '{name}' is called like a tensor of the module; pass "
                "another name in input_names"
            )
        value.name = name
    taken.update(inputs)

    named: set[ir.Value] = set()
    for i, name in enumerate(outputs):
        value = graph.outputs[i]
        if value.producer() is None or value in named:
            copy = named_node(f"output_copy_{i}", "Identity", value)
            graph.append(copy)
            copy.outputs[0].type = value.type
            copy.outputs[0].shape = value.shape
            value = graph.outputs[i] = copy.outputs[0]
        if name in taken:
            name = _unused(f"{name}_output", {*taken, *outputs})
        value.name = name
        taken.add(name)
        named.add(value)

    inner = [x for node in graph.all_nodes() for x in node.outputs]
    every = taken | {str(value.name) for value in inner}
    for value in inner:
        if value not in named and value.name in taken:
            value.name = _unused(str(value.name), every)
            every.add(value.name)


def _check(option: str, names: Sequence[str]) -> None:
    are_texts = all(isinstance(name, str) and name for name in names)
    if not are_texts or len(set(names)) < len(names):
        raise InputError(
            f"{option} gives the names {list(names)}; expected strings that "
            "differ and are not empty"
        )


def _unused(name: str, taken: Collection[str]) -> str:
    while name in taken:
        name += "_"
    return name
