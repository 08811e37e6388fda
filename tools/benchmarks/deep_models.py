# ===- deep_models - models of many equal blocks ---------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Writes ONNX models of any depth without weights. Compile them with FLAGS."""

from pathlib import Path
from typing import Any

import numpy as np
import onnx
from onnx import TensorProto, helper, numpy_helper

FLAGS = "--train-constants --init xavier_normal"


class Graph:
    """Each node has the path of its module as its name."""

    def __init__(self) -> None:
        self.nodes: list[onnx.NodeProto] = []

    def node(self, kind: str, name: str, *inputs: str, **more: Any) -> str:
        self.nodes.append(helper.make_node(kind, inputs, [name], name, **more))
        return name

    def constant(self, name: str, value: object) -> str:
        tensor = numpy_helper.from_array(np.array(value))
        return self.node("Constant", name, value=tensor)

    def weight(self, name: str, *shape: int) -> str:
        sizes = self.constant(f"{name}.shape", shape)
        return self.node("ConstantOfShape", name, sizes)

    def layer(self, kind: str, name: str, x: str, *shape: int) -> str:
        return self.node(kind, name, x, self.weight(f"{name}.weight", *shape))

    def reshape(self, name: str, x: str, *shape: int) -> str:
        sizes = self.constant(f"{name}.shape", (-1, *shape))
        return self.node("Reshape", name, x, sizes)

    def save(self, path: Path, given: onnx.ValueInfoProto, output: str) -> None:
        result = helper.make_tensor_value_info(output, TensorProto.FLOAT, None)
        graph = helper.make_graph(self.nodes, "model", [given], [result])
        opset = helper.make_opsetid("", 23)
        model = helper.make_model(graph, opset_imports=[opset], ir_version=10)
        path.write_bytes(model.SerializeToString())


def transformer(
    path: Path,
    blocks: int,
    *,
    width: int = 32,
    tokens: int = 16,
    dropout: float = 0,
) -> None:
    """Writes a language model with pre-norm blocks and heads of 16 features."""
    g = Graph()
    words = 2 * width

    def attention(name: str, x: str) -> str:
        parts = []
        for part in (f"{name}.query", f"{name}.key", f"{name}.value"):
            y = g.layer("MatMul", part, x, width, width)
            y = g.reshape(f"{part}/heads", y, tokens, width // 16, 16)
            parts.append(g.node("Transpose", f"{part}/t", y, perm=[0, 2, 1, 3]))
        y = g.node("Attention", name, *parts, is_causal=1)
        y = g.node("Transpose", f"{name}/t", y, perm=[0, 2, 1, 3])
        y = g.reshape(f"{name}/rows", y, tokens, width)
        return g.layer("MatMul", f"{name}.out", y, width, width)

    x = g.weight("embedding.weight", words, width)
    x = g.node("Gather", "embedding", x, "input_ids")
    for block in (f"layers.{i}" for i in range(blocks)):
        y = g.layer("LayerNormalization", f"{block}.norm1", x, width)
        x = g.node("Add", f"{block}/add", x, attention(f"{block}.attention", y))
        y = g.layer("LayerNormalization", f"{block}.norm2", x, width)
        y = g.layer("MatMul", f"{block}.mlp.up", y, width, 4 * width)
        y = g.node("Gelu", f"{block}.mlp.act", y)
        y = g.layer("MatMul", f"{block}.mlp.down", y, 4 * width, width)
        if dropout:
            ratio = g.constant(f"{block}.ratio", np.float32(dropout))
            is_on = g.constant(f"{block}.training", True)
            y = g.node("Dropout", f"{block}.dropout", y, ratio, is_on)
        x = g.node("Add", f"{block}/add_1", x, y)
    x = g.layer("LayerNormalization", "norm", x, width)
    given = helper.make_tensor_value_info(
        "input_ids", TensorProto.INT64, ["batch", tokens]
    )
    g.save(path, given, g.layer("MatMul", "head", x, width, words))


def resnet(path: Path, blocks: int) -> None:
    """Writes a small residual network, whose two stages share the blocks."""
    g = Graph()

    def conv(name: str, x: str, inputs: int, outputs: int, step: int) -> str:
        weight = g.weight(f"{name}.weight", outputs, inputs, 3, 3)
        y = g.node("Conv", name, x, weight, pads=[1] * 4, strides=[step] * 2)
        parts = [
            g.weight(f"{name}.bn.{x}", outputs) for x in ("weight", "bias")
        ]
        for part, value in (("mean", 0), ("var", 1)):
            values = np.full(outputs, value, np.float32)
            parts.append(g.constant(f"{name}.bn.{part}", values))
        return g.node("BatchNormalization", f"{name}.bn", y, *parts)

    x, width = "images", 4
    for stage in ("stage1", "stage2"):
        x = conv(f"{stage}.down", x, width, 2 * width, 2)
        width *= 2
        for block in (f"{stage}.{i}" for i in range(blocks // 2)):
            y = conv(f"{block}.conv1", x, width, width, 1)
            y = g.node("Relu", f"{block}.relu1", y)
            y = conv(f"{block}.conv2", y, width, width, 1)
            y = g.node("Add", f"{block}/add", x, y)
            x = g.node("Relu", f"{block}.relu2", y)
    x = g.reshape("flatten", g.node("GlobalAveragePool", "pool", x), width)
    given = helper.make_tensor_value_info(
        "images", TensorProto.FLOAT, ["batch", 4, 32, 32]
    )
    g.save(path, given, g.layer("MatMul", "head", x, width, 10))
