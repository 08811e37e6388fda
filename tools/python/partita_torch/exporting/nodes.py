# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Reads what PyTorch's exporter notes on ONNX nodes, and adds nodes."""

from collections.abc import Mapping

import onnx_ir as ir

STACK_TRACE = "pkg.torch.onnx.stack_trace"


def fx_name(node: ir.Node) -> str:
    """The name of the FX node that `node` is a part of, or ""."""
    text = node.metadata_props.get("pkg.torch.onnx.fx_node", "")
    return text.partition(" ")[0].removeprefix("%")


def fx_target(node: ir.Node) -> str:
    """The operator of that FX node, such as "torch.ops.aten.add.Tensor"."""
    text = node.metadata_props.get("pkg.torch.onnx.fx_node", "")
    return text.partition("target=")[2].partition("]")[0]


def scopes_of(node: ir.Node) -> list[str]:
    """Names the modules whose calls `node` is a part of, the outermost first."""
    text = node.metadata_props.get("pkg.torch.onnx.name_scopes", "")
    return text.split("'")[1:-2:2]


def named_node(
    name: str,
    op_type: str,
    *inputs: ir.Value,
    attributes: Mapping[str, ir.TensorProtocol] | None = None,
) -> ir.Node:
    """A node whose one result is called `name`."""
    node = ir.node(op_type, inputs, attributes, name=f"node_{name}")
    node.outputs[0].name = name
    return node


def constant(name: str, value: ir.TensorProtocol) -> ir.Node:
    return named_node(name, "Constant", attributes={"value": value})
