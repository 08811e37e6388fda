# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: numbered_convnet.py FILE CHANNELS...

Writes convolutions with most of the work, and then a dense layer with most of
the weights, as in VGG. Nodes are numbered n0, n1 and so on, as in the model zoo.
"""

import sys

import numpy as np
import onnx
from onnx import helper, numpy_helper

nodes: list[onnx.NodeProto] = []
weights: list[onnx.TensorProto] = []


def add(op: str, *shapes: tuple[int, ...], **attributes: list[int]) -> None:
    inputs = [nodes[-1].output[0] if nodes else "x"]
    for shape in shapes:
        inputs.append(f"w{len(weights)}")
        values = np.full(shape, 0.01 * (len(weights) + 1), np.float32)
        weights.append(numpy_helper.from_array(values, inputs[-1]))
    number = len(nodes)
    nodes.append(
        helper.make_node(op, inputs, [f"t{number}"], f"n{number}", **attributes)
    )


def main() -> None:
    channels = [32, *map(int, sys.argv[2:])]
    for inputs, outputs in zip(channels, channels[1:], strict=False):
        add("Conv", (outputs, inputs, 3, 3), (outputs,), pads=[1] * 4)
        add("Relu")
    add("MaxPool", kernel_shape=[4, 4], strides=[4, 4])
    add("Flatten")
    add("Gemm", (64 * channels[-1], 2048), (2048,))
    add("Relu")
    add("Gemm", (2048, 10), (10,))
    tensor, kind = helper.make_tensor_value_info, onnx.TensorProto.FLOAT
    graph = helper.make_graph(
        nodes,
        "net",
        [tensor("x", kind, ["N", 32, 32, 32])],
        [tensor(nodes[-1].output[0], kind, ["N", 10])],
        weights,
    )
    opset = helper.make_opsetid("", 17)
    onnx.save(helper.make_model(graph, opset_imports=[opset]), sys.argv[1])


if __name__ == "__main__":
    main()
