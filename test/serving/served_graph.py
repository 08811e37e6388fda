# ===- served_graph - small files, judged by onnxruntime -------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Writes graphs as converters do, and checks a step against finite differences."""

import re
from pathlib import Path

import numpy as np
import onnx
import onnxruntime
from onnx import helper, numpy_helper
from safetensors.numpy import load_file
from train_harness import RATE, metric, run, write_data

FLOAT, INT32, INT64 = (
    getattr(onnx.TensorProto, name) for name in ("FLOAT", "INT32", "INT64")
)
DOMAINS = {"": "", "ms": "com.microsoft", "ml": "ai.onnx.ml"}


def randn(*shape):
    return np.float32(np.random.randn(*shape))


class Net:
    """`net.Add(a, 1.0)` appends a node, and `net.ms_Gelu(a)` one of onnxruntime.

    Only what `weight` has made is expected to train.
    """

    def __init__(self, opset=18, **inputs):
        self.opsets, self.weights = {"": opset}, {}
        self.graph = helper.make_graph([], "served", [], [])
        for name, shape in inputs.items():
            self.input(name, shape)

    def input(self, name, shape, kind=FLOAT):
        value = helper.make_tensor_value_info(name, kind, shape)
        self.graph.input.append(value)
        return name

    def stored(self, value, name=None):
        value = np.asarray(value)
        value = value.astype("f4") if value.dtype.kind == "f" else value
        name = name or f"tensor{len(self.graph.initializer)}"
        self.graph.initializer.append(numpy_helper.from_array(value, name))
        return name

    def weight(self, *shape, name=None, fill=None):
        value = (
            randn(*shape) / 2 if fill is None else np.full(shape, fill, "f4")
        )
        name = self.stored(value, name)
        self.weights[name] = value
        return name

    def linear(self, x, inputs, outputs):
        product = self.MatMul(x, self.weight(inputs, outputs))
        return self.Add(product, self.weight(outputs))

    def __getattr__(self, operator):
        prefix, _, kind = operator.rpartition("_")
        domain = DOMAINS[prefix]
        self.opsets.setdefault(domain, 1)

        def append(*operands, results=1, name=None, **attributes):
            name = name or f"{kind}{len(self.graph.node)}"
            inputs = [
                x if isinstance(x, str) else self.stored(x) for x in operands
            ]
            outputs = [f"{name}_{i}" for i in range(results)]
            self.graph.node.append(
                helper.make_node(
                    kind, inputs, outputs, name, None, domain, **attributes
                )
            )
            return outputs if results > 1 else outputs[0]

        return append

    def model(self):
        """The output is the last result of the last node."""
        opsets = [helper.make_opsetid(*each) for each in self.opsets.items()]
        model = helper.make_model(
            self.graph, opset_imports=opsets, ir_version=10
        )
        name = self.graph.node[-1].output[-1]
        model.graph.output.append(
            helper.make_tensor_value_info(name, FLOAT, None)
        )
        return model

    def save(self):
        onnx.save(self.model(), "model.onnx")


def constant_nodes(tensors):
    return [
        helper.make_node("Constant", [], [t.name], value=t) for t in tensors
    ]


def in_nodes(model):
    graph = model.graph
    nodes = constant_nodes(graph.initializer) + list(graph.node)
    graph.CopyFrom(helper.make_graph(nodes, "nodes", graph.input, graph.output))
    return model


def serve(model, feeds):
    """Returns the first output; sample by sample if the batch is fixed."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads, options.log_severity_level = 1, 3
    options.graph_optimization_level = (
        onnxruntime.GraphOptimizationLevel.ORT_DISABLE_ALL
    )
    file = model if isinstance(model, str) else model.SerializeToString()
    session = onnxruntime.InferenceSession(file, options)
    batch = session.get_inputs()[0].shape[0]
    if not isinstance(batch, int):
        return np.float64(session.run(None, feeds)[0])
    rows = [
        session.run(None, {name: x[[i] * batch] for name, x in feeds.items()})[
            0
        ][:1]
        for i in range(len(feeds["x"]))
    ]
    return np.float64(np.concatenate(rows))


def moved(model, steps):
    """Adds each of `steps` to the initializer of its name."""
    for tensor in model.graph.initializer:
        if tensor.name in steps:
            value = np.float32(
                numpy_helper.to_array(tensor) + steps[tensor.name]
            )
            tensor.CopyFrom(numpy_helper.from_array(value, tensor.name))
    return model


def objective(loss, y):
    """Returns labels for outputs like y, and the loss of such outputs."""
    if loss == "mse":
        labels = randn(*y.shape)
        return labels, lambda y: np.mean((y - labels) ** 2)
    if loss == "bce":
        labels = np.float32(randn(*y.shape) > 0)
        return labels, lambda p: -np.log(abs(1 - labels - p)).mean()
    labels = randn(*y.shape).argmax(-1)
    chosen = np.eye(y.shape[-1], dtype=bool)[labels]
    return labels, lambda p: -np.log(p[chosen]).mean()


def lint(flags="", status=0):
    words = f"partita lint model.onnx --batch 4 --loss mse {flags}".split()
    return run(*words, status=status)


def trained_names(flags=""):
    return set(re.findall(r"^  (\S+) tensor<", lint(f"--tensors {flags}"), re.M))


def guesses(flags=""):
    """Returns the rows of lint's table whose role is a guess."""
    return "\n".join(re.findall(r"^  \w+\? .*", lint(flags), re.M))


def export(weights="saved"):
    return run(
        *f"partita export model.onnx --weights {weights} -o trained.onnx".split()
    )


def expect_step(
    h, net, loss="mse", flags="", file=None, served=(), rename=str, **data
):
    """Checks prediction, loss, each weight's update, and the exported file.

    `file` is what a converter has made of `net`, and `rename` gives a weight's
    name there. `served` has the inputs that onnxruntime takes in another form.
    Returns what the compiler and the program have said.
    """
    feeds = data | dict(served)
    onnx.save(file or net.model(), "model.onnx")
    before = serve(net.model(), feeds)
    labels, measure = objective(loss, before)
    write_data(labels=labels, **data)
    ranks = "" if "--grid" in flags else "--ranks 2"
    said = h.compile(f"--batch {len(labels)} {ranks} --loss {loss} {flags}")
    h.start("--predict predicted")
    (path,) = Path("predicted").glob(net.model().graph.output[0].name + ".npy")
    np.testing.assert_allclose(np.load(path), before, atol=2e-4)
    said += h.start("--steps 1 --save saved --allow-non-finite")
    np.testing.assert_allclose(metric("loss"), measure(before), rtol=1e-4)

    saved, steps = load_file("saved/parameters.safetensors"), {}
    for name, start in net.weights.items():
        steps[name] = saved[rename(name)] - start
        way = randn(*start.shape)
        way /= np.linalg.norm(way)
        up, down = (
            measure(serve(moved(net.model(), {name: size * way}), feeds))
            for size in (2e-3, -2e-3)
        )
        np.testing.assert_allclose(
            -np.sum(steps[name] * way) / RATE,
            (up - down) / 4e-3,
            0.02,
            5e-4,
            err_msg=name,
        )
    # Any other tensor that had moved would show here.
    export()
    after = serve(moved(net.model(), steps), feeds)
    np.testing.assert_allclose(serve("trained.onnx", feeds), after, atol=2e-5)
    return said
