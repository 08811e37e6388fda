# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Turns every kind of dropout into ONNX's Dropout in training mode."""

import math

import onnx_ir as ir
import torch
from onnxscript import FLOAT
from onnxscript import opset18 as op

from ..nodes import constant, fx_name, named_node


def bernoulli_as_dropout(like: FLOAT, p: float) -> FLOAT:
    """Translates the mask of stochastic depth and of channel dropout.

    Where dropout is off this gives p, which the model's division by p turns
    into 1, so evaluation passes the input through as PyTorch's does.
    """
    ones = op.Expand(op.Constant(value_float=1.0), op.Shape(like))
    mask, _ = op.Dropout(ones, 1.0 - p, True)
    return op.CastLike(op.Mul(mask, op.Constant(value_float=float(p))), like)


def draw_other_masks(graph: ir.Graph, source: torch.fx.Graph) -> None:
    """Makes Bernoulli nodes of the masks that are not divided by their p."""
    aten = torch.ops.aten
    masks = source.find_nodes(op="call_function", target=aten.bernoulli.p)
    names = {
        mask.name
        for mask in masks
        if not all(
            user.target in (aten.div.Tensor, aten.div.Scalar)
            and isinstance(user.args[1], float)
            and math.isclose(user.args[1], mask.args[1])
            for user in mask.users
        )
    }
    for node in list(graph):
        if node.op_type != "Dropout" or fx_name(node) not in names:
            continue
        (product,) = node.outputs[0].consumers()
        (cast,) = product.outputs[0].consumers()
        product.replace_input_with(0, node.inputs[0])
        name = f"{fx_name(node)}_drawn"
        draw = named_node(name, "Bernoulli", product.outputs[0])
        draw.metadata_props.update(node.metadata_props)
        cast.prepend(draw)
        cast.replace_input_with(0, draw.outputs[0])
        graph.remove(node, safe=True)


def set_dropout(graph: ir.Graph, *, enabled: bool) -> None:
    """Switches off all dropout, or switches on that of attention."""
    for node in list(graph.all_nodes()):
        if node.op_type != "Dropout":
            continue
        if not enabled:
            _set_input(node, 1, ir.tensor(0.0, ir.DataType.FLOAT))
        # Attention's dropout is exported without training_mode, thus inactive.
        if len(node.inputs) < 3 or node.inputs[2] is None:
            node.resize_inputs(3)
            _set_input(node, 2, ir.tensor(True))


def _set_input(node: ir.Node, index: int, value: ir.TensorProtocol) -> None:
    source = constant(f"{node.outputs[0].name}_input{index}", value)
    node.prepend(source)
    node.replace_input_with(index, source.outputs[0])
