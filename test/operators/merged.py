#===- merged - many small models as one program --------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Builds ONNX models, and runs many of them as the functions of one program."""

import shutil
from dataclasses import dataclass

import numpy as np
import onnx
from onnx import helper, numpy_helper
from train_harness import write_data


def node(op, inputs, outputs, **attributes):
    """Names are separated by spaces; _ is an absent input."""
    inputs = [name.strip("_") for name in inputs.split()]
    return helper.make_node(op, inputs, outputs.split(), **attributes)


def graph_of(nodes, inputs, outputs, **fixed):
    """A subgraph with initializers."""
    def untyped(names):
        return [onnx.ValueInfoProto(name=name) for name in names.split()]
    return helper.make_graph(
        nodes, "graph", untyped(inputs), untyped(outputs),
        [numpy_helper.from_array(np.asarray(a), n) for n, a in fixed.items()])


def typed(name, array):
    return helper.make_tensor_value_info(
        name, helper.np_dtype_to_tensor_dtype(array.dtype), array.shape)


@dataclass
class Case:
    """Nodes, with arrays for their data inputs, initializers and outputs."""

    name: str
    nodes: list
    opset: int
    data: dict
    fixed: dict
    expected: dict

    def model(self):
        graph = graph_of(self.nodes, "", " ".join(self.expected), **self.fixed)
        graph.input.extend(typed(*entry) for entry in self.data.items())
        return helper.make_model(graph, ir_version=10, opset_imports=[
            helper.make_opsetid("", self.opset)])


def merge(cases):
    """One model of batch 1 with a trivial loss, its data and its outputs."""
    one = np.ones((1, 1), np.float32)
    whole = Case("all", [node("Mul", "x w", "y")], 18, {"x": one},
                 {"w": one, "first": [0]}, {"y": one})
    functions = []
    for case in cases:
        prefix = case.name + "."
        inputs, outputs = [*case.data, *case.fixed], list(case.expected)
        functions.append(helper.make_function(
            "case", case.name, inputs, outputs, case.nodes,
            [helper.make_opsetid("", case.opset)]))
        whole.nodes.append(helper.make_node(
            case.name, [prefix + n for n in inputs],
            [prefix + n for n in outputs], domain="case"))
        for short, array in (case.data | case.fixed).items():
            name = prefix + short
            if short in case.fixed or array.size == 0:
                whole.fixed[name] = array
            else:
                whole.data[f"{name}.in"] = array[None]
                whole.nodes.append(node("Squeeze", f"{name}.in first", name))
        for short, array in case.expected.items():
            name = prefix + short
            if array.size == 0:
                whole.nodes.append(node("Shape", name, name + ".shape"))
                name, array = name + ".shape", np.array(array.shape)
            whole.nodes.append(
                node("Unsqueeze", f"{name} first", f"{name}.out"))
            whole.expected[f"{name}.out"] = array[None]
    model = whole.model()
    model.functions.extend(functions)
    return model, whole.data, whole.expected


def mispredictions(h, cases):
    """A line for each output of the cases that the program gets wrong."""
    model, data, outputs = merge(cases)
    onnx.save(model, "model.onnx")
    for folder in ("data", "found"):
        shutil.rmtree(folder, ignore_errors=True)
    write_data(**data)
    h.compile("--loss mse")
    h.start("--predict found")
    wrong = []
    for name, expected in outputs.items():
        found = np.load(f"found/{name}.npy")
        try:
            if expected.dtype.kind == "f":
                np.testing.assert_allclose(found, expected, rtol=1e-3,
                                           atol=1e-5, strict=True)
            else:
                np.testing.assert_array_equal(found, expected, strict=True)
        except AssertionError as error:
            wrong.append(f"{name}: {' '.join(str(error).split())[:400]}")
    return wrong
