# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Turns every kind of dropout into ONNX's Dropout in training mode."""

import math

import onnx_ir as ir
import torch
from onnxscript import FLOAT
from onnxscript import opset18 as op

from .errors import InputError


def bernoulli_as_dropout(like: FLOAT, p: float) -> FLOAT:
    """Translates the mask of stochastic depth and of channel dropout.

    Where dropout is off this gives p, which the model's division by p turns
    into 1, so evaluation passes the input through as PyTorch's does.
    """
    ones = op.Expand(op.CastLike(1.0, like), op.Shape(like))
    mask, _ = op.Dropout(ones, 1.0 - p, True)
    return op.Mul(mask, op.CastLike(p, like))


def check_masks(graph: torch.fx.Graph) -> None:
    """Refuses masks for which bernoulli_as_dropout would evaluate wrongly."""
    aten = torch.ops.aten
    for mask in graph.find_nodes(op="call_function", target=aten.bernoulli.p):
        if not all(
            user.target in (aten.div.Tensor, aten.div.Scalar)
            and isinstance(user.args[1], float)
            and math.isclose(user.args[1], mask.args[1])
            for user in mask.users
        ):
            scopes = list(mask.meta.get("nn_module_stack", {}).values())
            raise InputError(
                f"module '{scopes[-1][0] if scopes else ''}' draws a random "
                "mask that is not divided by its keep probability, as alpha "
                "dropout does; set its rate to 0 or use nn.Dropout"
            )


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
    constant = ir.node("Constant", [], {"value": value})
    constant.outputs[0].name = f"{node.outputs[0].name}_input{index}"
    node.prepend(constant)
    node.replace_input_with(index, constant.outputs[0])
