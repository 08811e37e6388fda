#!/usr/bin/env python3
#===- planner_models.py - models to plan for -----------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Writes published architectures of any size without their weights: these are
ConstantOfShape nodes (compile with --train-constants --init xavier_normal).

usage: planner_models.py alexnet OUT.onnx
       planner_models.py vgg19 OUT.onnx
       planner_models.py resnet50 OUT.onnx
       planner_models.py unet OUT.onnx [IMAGE [BATCH]]
       planner_models.py gpt OUT.onnx [BLOCKS [WIDTH [SEQUENCE [VOCABULARY]]]]

alexnet: Krizhevsky et al., 2012, without groups, 62.4 million weights.
vgg19: Simonyan and Zisserman, 2014, configuration E.
resnet50: He et al., 2015.
unet: Ronneberger et al., 2015, four levels, padded, from 32 channels.
gpt: Radford et al., 2019, pre-norm blocks with four times the width inside.
"""

import sys

import numpy as np
import onnx
from onnx import TensorProto, helper, numpy_helper


class Graph:
    def __init__(self):
        self.nodes, self.constants = [], []

    def node(self, kind, inputs, name, outputs=1, **attributes):
        names = [f"{name}_y{i}" if i else f"{name}_y" for i in range(outputs)]
        self.nodes.append(
            helper.make_node(kind, inputs, names, name, **attributes))
        return names[0] if outputs == 1 else names

    def integers(self, name, values):
        self.constants.append(
            numpy_helper.from_array(np.array(values, np.int64), name))
        return name

    def number(self, name, value):
        self.constants.append(
            numpy_helper.from_array(np.array(value, np.float32), name))
        return name

    def weight(self, name, shape):
        size = self.integers(name + ".shape", shape)
        self.nodes.append(
            helper.make_node("ConstantOfShape", [size], [name], name + ".make"))
        return name

    def conv(self, x, name, shape, stride=1, pad=0):
        return self.node(
            "Conv",
            [x, self.weight(name + ".weight", shape),
             self.weight(name + ".bias", shape[:1])],
            name, kernel_shape=shape[2:], strides=[stride] * 2,
            pads=[pad] * 4)

    def relu(self, x, name):
        return self.node("Relu", [x], name)

    def pool(self, x, name, size, stride):
        return self.node("MaxPool", [x], name, kernel_shape=[size] * 2,
                         strides=[stride] * 2)

    def gemm(self, x, name, outputs, inputs):
        return self.node(
            "Gemm",
            [x, self.weight(name + ".weight", [outputs, inputs]),
             self.weight(name + ".bias", [outputs])],
            name, transB=1)

    def save(self, path, inputs, output):
        graph = helper.make_graph(
            self.nodes, "model",
            [helper.make_tensor_value_info(*each) for each in inputs],
            [helper.make_tensor_value_info(output, TensorProto.FLOAT, None)],
            self.constants)
        model = helper.make_model(
            graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=8)
        onnx.save(model, path)


def alexnet(path):
    g = Graph()
    x = g.relu(g.conv("input", "conv1", [96, 3, 11, 11], 4), "relu1")
    x = g.pool(x, "pool1", 3, 2)
    x = g.relu(g.conv(x, "conv2", [256, 96, 5, 5], pad=2), "relu2")
    x = g.pool(x, "pool2", 3, 2)
    x = g.relu(g.conv(x, "conv3", [384, 256, 3, 3], pad=1), "relu3")
    x = g.relu(g.conv(x, "conv4", [384, 384, 3, 3], pad=1), "relu4")
    x = g.relu(g.conv(x, "conv5", [256, 384, 3, 3], pad=1), "relu5")
    x = g.node("Flatten", [g.pool(x, "pool5", 3, 2)], "flatten")
    x = g.relu(g.gemm(x, "fc6", 4096, 9216), "relu6")
    x = g.relu(g.gemm(x, "fc7", 4096, 4096), "relu7")
    y = g.gemm(x, "fc8", 1000, 4096)
    g.save(path, [("input", TensorProto.FLOAT, ["batch", 3, 227, 227])], y)


def vgg19(path):
    g = Graph()
    x, channels = "input", 3
    for stage, (count, width) in enumerate(
            [(2, 64), (2, 128), (4, 256), (4, 512), (4, 512)], 1):
        for i in range(1, count + 1):
            name = f"conv{stage}_{i}"
            x = g.conv(x, name, [width, channels, 3, 3], pad=1)
            x, channels = g.relu(x, "relu" + name[4:]), width
        x = g.pool(x, f"pool{stage}", 2, 2)
    x = g.node("Flatten", [x], "flatten")
    x = g.relu(g.gemm(x, "fc6", 4096, 25088), "relu6")
    x = g.relu(g.gemm(x, "fc7", 4096, 4096), "relu7")
    y = g.gemm(x, "fc8", 1000, 4096)
    g.save(path, [("input", TensorProto.FLOAT, ["batch", 3, 224, 224])], y)


def resnet50(path):
    g = Graph()

    def conv(x, name, outputs, inputs, kernel, stride=1):
        y = g.node("Conv",
                   [x, g.weight(name + ".weight",
                                [outputs, inputs, kernel, kernel])],
                   name, kernel_shape=[kernel] * 2, strides=[stride] * 2,
                   pads=[kernel // 2] * 4)
        norm = [g.weight(f"{name}.bn.{part}", [outputs])
                for part in ("scale", "bias", "mean", "var")]
        return g.node("BatchNormalization", [y] + norm, name + "_bn")

    x = g.relu(conv("input", "conv1", 64, 3, 7, 2), "relu1")
    x = g.node("MaxPool", [x], "pool1", kernel_shape=[3, 3], strides=[2, 2],
               pads=[1] * 4)
    inputs = 64
    for stage, (blocks, width) in enumerate(
            [(3, 64), (4, 128), (6, 256), (3, 512)], 2):
        for block in range(blocks):
            name = f"s{stage}b{block}"
            stride = 2 if block == 0 and stage > 2 else 1
            y = g.relu(conv(x, name + "a", width, inputs, 1), name + "a_relu")
            y = g.relu(conv(y, name + "b", width, width, 3, stride),
                       name + "b_relu")
            y = conv(y, name + "c", 4 * width, width, 1)
            if block == 0:
                x = conv(x, name + "d", 4 * width, inputs, 1, stride)
            x = g.relu(g.node("Add", [y, x], name + "_add"), name + "_relu")
            inputs = 4 * width
    x = g.node("GlobalAveragePool", [x], "pool")
    x = g.node("Flatten", [x], "flatten")
    y = g.gemm(x, "fc", 1000, inputs)
    g.save(path, [("input", TensorProto.FLOAT, ["batch", 3, 224, 224])], y)


def unet(path, image=1024, batch="batch", width=32, levels=4):
    g = Graph()

    def block(x, name, outputs, inputs):
        x = g.relu(g.conv(x, name + "a", [outputs, inputs, 3, 3], pad=1),
                   name + "a_relu")
        return g.relu(g.conv(x, name + "b", [outputs, outputs, 3, 3], pad=1),
                      name + "b_relu")

    skips, x, inputs = [], "input", 1
    for level in range(levels):
        outputs = width << level
        x = block(x, f"down{level}", outputs, inputs)
        skips.append(x)
        x, inputs = g.pool(x, f"pool{level}", 2, 2), outputs
    x = block(x, "bottom", width << levels, inputs)
    for level in reversed(range(levels)):
        outputs = width << level
        x = g.node(
            "ConvTranspose",
            [x, g.weight(f"up{level}.weight", [2 * outputs, outputs, 2, 2])],
            f"up{level}", kernel_shape=[2, 2], strides=[2, 2])
        x = g.node("Concat", [skips[level], x], f"concat{level}", axis=1)
        x = block(x, f"level{level}", outputs, 2 * outputs)
    y = g.conv(x, "head", [2, width, 1, 1])
    shape = [batch if batch == "batch" else int(batch), 1, int(image),
             int(image)]
    g.save(path, [("input", TensorProto.FLOAT, shape)], y)


def gpt(path, blocks=4, width=256, sequence=128, vocabulary=4096):
    blocks, width = int(blocks), int(width)
    sequence, vocabulary = int(sequence), int(vocabulary)
    heads = max(width // 64, 1)
    g = Graph()

    def norm(x, name):
        return g.node(
            "LayerNormalization",
            [x, g.weight(name + ".weight", [width]),
             g.weight(name + ".bias", [width])], name, axis=-1)

    def linear(x, name, inputs, outputs):
        y = g.node("MatMul",
                   [x, g.weight(name + ".weight", [inputs, outputs])], name)
        return g.node("Add", [y, g.weight(name + ".bias", [outputs])],
                      name + "_bias")

    split = g.integers("heads.shape", [0, sequence, heads, width // heads])
    join = g.integers("width.shape", [0, sequence, width])
    half, one = g.number("half", 0.5), g.number("one", 1.0)
    root = g.number("root", 2.0 ** 0.5)
    scale = g.number("scale", (width // heads) ** -0.5)
    x = g.node("Gather",
               [g.weight("wte.weight", [vocabulary, width]), "tokens"], "wte")
    x = g.node("Add", [x, g.weight("wpe.weight", [sequence, width])], "wpe")
    for b in range(blocks):
        p = f"h{b}."
        y = norm(x, p + "ln1")
        parts = []
        for name in ("q", "k", "v"):
            part = linear(y, p + name, width, width)
            part = g.node("Reshape", [part, split], p + name + "_heads")
            order = [0, 2, 3, 1] if name == "k" else [0, 2, 1, 3]
            parts.append(g.node("Transpose", [part], p + name + "_order",
                                perm=order))
        y = g.node("MatMul", parts[:2], p + "scores")
        y = g.node("Mul", [y, scale], p + "scaled")
        y = g.node("Softmax", [y], p + "softmax", axis=-1)
        y = g.node("MatMul", [y, parts[2]], p + "mix")
        y = g.node("Transpose", [y], p + "mix_order", perm=[0, 2, 1, 3])
        y = g.node("Reshape", [y, join], p + "mix_join")
        x = g.node("Add", [x, linear(y, p + "proj", width, width)], p + "add1")
        y = linear(norm(x, p + "ln2"), p + "fc", width, 4 * width)
        e = g.node("Erf", [g.node("Div", [y, root], p + "gelu_div")],
                   p + "gelu_erf")
        e = g.node("Add", [e, one], p + "gelu_add")
        y = g.node("Mul", [g.node("Mul", [y, e], p + "gelu_mul"), half],
                   p + "gelu")
        x = g.node("Add", [x, linear(y, p + "out", 4 * width, width)],
                   p + "add2")
    x = norm(x, "ln_f")
    y = g.node("MatMul", [x, g.weight("head.weight", [width, vocabulary])],
               "head")
    g.save(path, [("tokens", TensorProto.INT64, ["batch", sequence])], y)


if __name__ == "__main__":
    {"alexnet": alexnet, "vgg19": vgg19,
     "resnet50": resnet50, "unet": unet, "gpt": gpt}[
        sys.argv[1]](sys.argv[2], *sys.argv[3:])
