# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Writes served.onnx as a converter would, and its data to readings.npz.

The file has a batch of 1, normalises its input and ends in a softmax. With the
name of an ONNX file, this prints that file's accuracy instead.
"""

import sys

import numpy as np
import onnx
from onnx.reference import ReferenceEvaluator

GRAPH = """<ir_version: 10, opset_import: ["": 18]>
served (float[1, 4] x) => (float[1, 3] probabilities) {
  centred = Sub(x, mean)
  scaled = Div(centred, spread)
  dense = Gemm(scaled, w1, b1)
  hidden = Relu(dense)
  logits = Gemm(hidden, w2, b2)
  probabilities = Softmax(logits)
}"""

random = np.random.default_rng(0)
scores = random.normal(size=(1024, 4))
labels = scores[:, :3].argmax(1)
x = ((scores + 5) * [1, 10, 100, 1000]).astype("float32")

if len(sys.argv) > 1:
    evaluator = ReferenceEvaluator(sys.argv[1])
    rows = np.array([evaluator.run(None, {"x": row[None]}) for row in x])
    print(f"accuracy {np.mean(rows.argmax(-1).ravel() == labels):.0%}")
else:
    tensors = {"mean": x.mean(0), "spread": x.std(0)}
    for name, shape in dict(w1=[4, 16], b1=[16], w2=[16, 3], b2=[3]).items():
        tensors[name] = random.normal(0, 0.3, shape).astype("float32")
    model = onnx.parser.parse_model(GRAPH)
    model.graph.initializer.extend(
        onnx.numpy_helper.from_array(value, name)
        for name, value in tensors.items()
    )
    onnx.save(model, "served.onnx")
    np.savez("readings.npz", x=x, labels=labels)
