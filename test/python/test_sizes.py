# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The limits on sizes apply to what is stored, and no size overflows."""

import re

import numpy as np
import onnx
import pytest
from harness import run
from onnx import TensorProto, helper, numpy_helper

TOKENS, HEADS = 8192, 64


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def save(nodes, shape, /, **tensors):
    """The nodes lead from `h`, which is the input times a weight, to `y`."""
    tensors["w"] = np.ones(shape[-1], np.float32)
    graph = helper.make_graph(
        [helper.make_node("Mul", ["x", "w"], ["h"]), *nodes],
        "model",
        [helper.make_tensor_value_info("x", TensorProto.FLOAT, ["N", *shape])],
        [helper.make_tensor_value_info("y", TensorProto.FLOAT, None)],
        [numpy_helper.from_array(np.array(x), n) for n, x in tensors.items()],
    )
    opsets = [helper.make_opsetid("", 23)]
    onnx.save(helper.make_model(graph, opset_imports=opsets), "model.onnx")


def schedule(flags, status=0):
    command = "partita compile model.onnx --loss mse --emit schedule"
    return run(f"{command} {flags}", status=status)


def test_scores_count_only_where_they_are_stored():
    attention = helper.make_node("Attention", ["h"] * 3, ["y"], is_causal=1)
    save([attention], [HEADS, TOKENS, 8])

    def arena(flags):
        return int(re.search(r"arena_bytes = (\d+)", schedule(flags))[1])

    # The scores of 2^16 samples have 2^48 elements.
    scores = 4 * HEADS * TOKENS**2
    assert arena("--batch 65536") < 65536 * scores / 10
    unfused = "--batch 65536 --fuse-layers off"
    assert scores < arena(f"{unfused} --micro-batch 1") < 10 * scores
    said = schedule(unfused, status=1)
    assert "expected less than 2^48 bytes" in said
    assert "65536x64x8192x8192" in said


@pytest.mark.parametrize(
    "shape, refusal",
    [
        ([2**28, 2**28, 1, 1], "has more than 2^56 elements"),
        ([2**40, 2**40, 1, 1], "has more than 2^56 elements"),
        ([2**41, 1, 1, 1], "dimension 0 of size 2199023255552, expected 0 to"),
        ([2**26, 2**26, 1, 1], "more than 2^60 bytes together"),
    ],
)
def test_huge_shapes_are_refused(shape, refusal):
    chain = [helper.make_node("Tanh", [f"t{i}"], [f"t{i + 1}"]) for i in range(8)]
    nodes = [
        helper.make_node("Expand", ["h", "shape"], ["t0"]),
        *chain,
        helper.make_node("ReduceSum", ["t8", "axes"], ["y"], keepdims=0),
    ]
    save(nodes, [4], shape=shape, axes=[0, 1])
    assert refusal in schedule("--batch 4", status=1)


def test_a_weight_is_stored():
    nodes = [
        helper.make_node("ConstantOfShape", ["shape"], ["big"]),
        helper.make_node("ReduceSum", ["big"], ["sum"], keepdims=0),
        helper.make_node("Add", ["h", "sum"], ["y"]),
    ]
    save(nodes, [4], shape=[2**21, 2**21])
    said = schedule("--batch 4 --train-constants", status=1)
    assert "'big' of shape 2097152x2097152 has more than 2^40 elements" in said
