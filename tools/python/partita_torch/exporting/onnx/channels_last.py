# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Removes the transposes around causal convolutions.

PyTorch convolves [batch, channels, tokens], and some models split and gate in
that layout too. The operator takes [batch, tokens, channels], as matmuls do.
"""

import onnx_ir as ir

from ..operators import DOMAIN

_SWAP = (0, 2, 1)
_ELEMENTWISE = ("Add", "Cast", "Identity", "Mul", "Sigmoid", "Sub")
_SPLITS = ("Split", "SplitToSequence")


def keep_channels_last(graph: ir.Graph) -> None:
    """Cancels transposes that only splits and elementwise nodes separate."""
    own = {node.op_type for node in graph if node.domain == DOMAIN}
    if not any(
        x.endswith(("CausalConv", "LinearAttention", "DeltaRule")) for x in own
    ):
        return
    # Each of these values has its transpose in the graph.
    swapped: dict[ir.Value | None, ir.Value | None] = {}
    for node in list(graph):
        result = node.outputs[0]
        if tuple(node.attributes.get_ints("perm", ())) == _SWAP:
            source = swapped.get(node.inputs[0])
            if source is None or result.is_graph_output():
                swapped[result] = node.inputs[0]
            else:
                result.replace_all_uses_with(source)
        elif (data := _data_of(node)) and all(x in swapped for x in data):
            twin = _transposed(node, [swapped.get(x, x) for x in node.inputs])
            graph.insert_after(node, twin)
            swapped.update(zip(node.outputs, twin.outputs, strict=True))
    touched = {*swapped, *swapped.values()}
    for node in reversed(graph):
        is_used = any(x.uses() or x.is_graph_output() for x in node.outputs)
        if not is_used and not touched.isdisjoint(node.inputs):
            graph.remove(node, safe=True)


def _data_of(node: ir.Node) -> list[ir.Value | None]:
    """Returns the inputs to transpose, or none if the layout matters."""
    if node.op_type in _ELEMENTWISE:
        return list(node.inputs)
    takes_parts = node.op_type in (*_SPLITS, "SequenceAt")
    keeps_rank = node.attributes.get_int("keepdims", 1)
    return [node.inputs[0]] if takes_parts and keeps_rank else []


def _transposed(node: ir.Node, inputs: list[ir.Value | None]) -> ir.Node:
    attributes = dict(node.attributes)
    if node.op_type in _SPLITS:
        axis = _SWAP[node.attributes.get_int("axis", 0)]
        attributes["axis"] = ir.AttrInt64("axis", axis)
    return ir.node(
        node.op_type,
        inputs,
        attributes,
        outputs=[ir.Value(name=f"{x.name}_transposed") for x in node.outputs],
        name=f"{node.name}_transposed",
        metadata_props=dict(node.metadata_props),
    )
