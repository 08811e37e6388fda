# ===- traced_trial - a random network at batch 1 --------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Fixes all shapes of a network for one sample, and predicts a whole batch."""

import numpy as np
import onnx
import onnxruntime
from onnx import numpy_helper
from plans import TRAINING
from trial import Trial, Verdict


def run_samples(model, data, outputs):
    """Returns each output for each sample, by onnxruntime in inference mode."""
    model = onnx.ModelProto.FromString(model.SerializeToString())
    del model.graph.output[:]
    model.graph.output.extend(onnx.ValueInfoProto(name=n) for n in outputs)
    for node in model.graph.node:
        if node.op_type == "Dropout":
            del node.input[2:]
        if node.op_type == "BatchNormalization":
            del node.output[1:]
            for attribute in node.attribute:
                if attribute.name == "training_mode":
                    attribute.i = 0
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads, options.log_severity_level = 1, 4
    options.graph_optimization_level = (
        onnxruntime.GraphOptimizationLevel.ORT_DISABLE_ALL
    )
    session = onnxruntime.InferenceSession(model.SerializeToString(), options)
    rows = [
        session.run(None, {n: x[i : i + 1].numpy() for n, x in data.items()})
        for i in range(len(data["x"]))
    ]
    return dict(zip(outputs, zip(*rows, strict=True), strict=True))


def traced(net):
    """No 0, -1 or symbol is left that would tell where the batch is."""
    model = net.model(net.outputs)
    graph = model.graph
    for value in *graph.input, *graph.output:
        for dim in value.type.tensor_type.shape.dim[:1]:
            dim.dim_value = 1
    nodes = [n for n in graph.node if n.op_type in ("Reshape", "Expand")]
    first = {name: x[:1] for name, x in net.data.items()}
    results = nodes and run_samples(model, first, [n.output[0] for n in nodes])
    for node in nodes:
        node.input[1] = node.name + ".shape"
        shape = np.int64(results[node.output[0]][0].shape)
        graph.initializer.append(numpy_helper.from_array(shape, node.input[1]))
    return model


class TracedTrial(Trial):
    def judge(self):
        case = self.case
        case.options = [o for o in case.options if not o.startswith(TRAINING)]
        self.model = traced(case.network)
        onnx.save(self.model, self.folder / "model.onnx")
        return super().judge()

    def compare(self):
        net = self.case.network
        self.call("./train", *"--data data --threads 1 --predict out".split())
        for name, rows in run_samples(
            self.model, net.data, net.outputs
        ).items():
            seen = np.load(self.folder / "out" / f"{name}.npy")
            right = np.reshape(rows, seen.shape)
            # onnxruntime's mean loss of a sample with no label is 0 / 0.
            error = np.where(np.isnan(right), 0, abs(seen - right)).max()
            if not error <= 1e-3 * np.nanmax(abs(right)):
                raise Verdict("WRONG", f"prediction: {name} is off by {error}")
