# ===- served_loss - a file's loss in onnxruntime --------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Runs a file as a server would, on data as Partita takes it."""

import numpy as np
import onnxruntime
from scipy.special import softmax


def predict(file, data):
    """Returns the first output that holds no class numbers."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads, options.log_severity_level = 1, 3
    options.graph_optimization_level = (
        onnxruntime.GraphOptimizationLevel.ORT_DISABLE_ALL
    )
    session = onnxruntime.InferenceSession(str(file), options)
    inputs = session.get_inputs()
    output = next(x.name for x in session.get_outputs() if "float" in x.type)
    batch, feeds = len(data[inputs[0].name]), {}
    for each in inputs:
        if each.name.startswith("past_key_values"):
            _, heads, _, size = each.shape
            feeds[each.name] = np.zeros((batch, heads, 0, size), np.float32)
        elif each.type == "tensor(int32)":
            feeds[each.name] = np.int32(data[each.name])
        else:
            feeds[each.name] = data[each.name]
    calls = [feeds]
    if inputs[0].shape[0] == 1:
        calls = [{k: v[[i]] for k, v in feeds.items()} for i in range(batch)]
    rows = [row for call in calls for row in session.run([output], call)[0]]
    if isinstance(rows[0], dict):
        rows = [list(row.values()) for row in rows]
    return np.float64(rows)


def loss_of(file, data, loss):
    y, labels = predict(file, data), data["labels"]
    if loss == "mse":
        return np.square(y - labels).mean()
    if loss == "bce":
        return -np.log(np.where(labels, y, 1 - y)).mean()
    if loss == "causal_lm":
        counted = labels[:, 1:] != -100
        y, labels = y[:, :-1][counted], labels[:, 1:][counted]
    if y.min() < 0 or not np.allclose(y.sum(-1), 1, atol=1e-4):
        y = softmax(y, -1)
    return -np.log(np.take_along_axis(y, labels[..., None], -1)).mean()
