# ===- test_serving_interface - inputs and outputs -------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Inputs and outputs that were made for serving."""

import numpy as np
import pytest
from onnx import TensorProto, helper
from served_graph import (
    FLOAT,
    INT64,
    Net,
    expect_step,
    lint,
    randn,
    trained_names,
)
from train_harness import expect_text, forms


@pytest.mark.parametrize("symbol, batch", [("N", 5), (None, 2)])
@forms("cpu", full="cuda")
def test_state_with_the_batch_second(h, symbol, batch):
    net, state = Net(x=[symbol, 4], state=[2, symbol, 3]), randn(batch, 2, 3)
    following = net.Tanh("state")
    net.Mul(net.linear("x", 4, 3), net.Gather(following, 1))
    file = net.model()
    file.graph.output.append(
        helper.make_tensor_value_info(following, FLOAT, None)
    )
    served = dict(state=state.swapaxes(0, 1))
    expect_step(
        h, net, file=file, served=served, x=randn(batch, 4), state=state
    )
    np.testing.assert_allclose(
        np.load(f"predicted/{following}.npy"), np.tanh(state), 1e-5
    )


@forms("cpu")
def test_empty_past_and_fixed_inputs(h):
    net = Net(
        x=["N", "new", 4],
        past=["N", "old", 4],
        mask=["N", "old + new", 1],
        scales=[4],
    )
    y = net.Concat(net.Tanh("past"), net.linear("x", 4, 4), axis=1)
    y = net.Slice(
        net.Mul(y, "mask"),
        [0],
        net.Reshape(net.input("end", [], INT64), [1]),
        [1],
    )
    net.Mul(y, "scales")
    net.save()
    flags = "--dim new=3 --dim old=0"
    expect_text(lint(flags, 1), "--set-input 'end=VALUE'")
    expect_text(lint(flags + " --set-input end=2.5", 1), "INT64")
    expect_text(lint(flags + " --set-input edn=2", 1), "no input 'edn'")
    flags += " --set-input end=2"
    expect_text(h.lower(f"--batch 5 {flags}", 1), "--set-input 'scales=VALUE'")
    expect_text(lint(flags + " --set-input scales=1,2", 1), "found 2 numbers")
    flags += " --set-input scales=1,2,3,-4"
    served = dict(
        past=randn(5, 0, 4), end=np.array(2), scales=np.float32([1, 2, 3, -4])
    )
    expect_step(
        h,
        net,
        flags=flags,
        served=served,
        x=randn(5, 3, 4),
        mask=randn(5, 3, 1),
    )


@pytest.mark.parametrize(
    "shape, flags",
    [
        ([-1, 2, "?", "?"], "--dim x[2]=3 --dim x[3]=6"),
        ([-1, 2, "?", "?"], "--shape x=4,2,3,6"),
        (["N", 2, "H", "W"], "--dim H=3 --dim x[3]=6"),
        ([1, 2, "H", "W"], "--shape x=Nx2x3x6"),
        (None, "--shape x=Nx2x3x6"),
    ],
)
def test_shapes(shape, flags):
    net = Net(x=shape)
    net.Conv("x", net.weight(2, 2, 2, 2))
    net.save()
    expect_text(lint(flags), "x tensor<4x2x3x6xf32>")
    expect_text(lint("", 1), "--dim" if shape else "--shape")
    expect_text(lint("--shape x=Nx2xx", 2), "INPUT=SIZES")
    if shape:
        expect_text(lint("--shape x=Nx3x3x6", 1), "is fixed to 2")


@forms("cpu")
def test_bytes_and_what_has_no_data(h):
    net = Net(like=[3], past=["N", 0])
    net.input("x", ["N", 2, 2], TensorProto.UINT8)
    net.graph.input.reverse()
    x = net.Cast(net.Reshape("x", [0, 4]), to=FLOAT)
    present = net.Relu("past")
    net.Expand(net.linear(net.Div(x, 255.0), 4, 1), net.Shape("like"))
    file = net.model()
    file.graph.output.append(
        helper.make_tensor_value_info(present, FLOAT, None)
    )
    served = dict(like=randn(3), past=randn(4, 0))
    x = np.random.randint(256, size=(4, 2, 2), dtype="u1")
    expect_step(h, net, file=file, served=served, x=x)


def test_time_first():
    net = Net(x=["T", "N", 4])
    net.linear("x", 4, 3)
    net.save()
    for time in 4, 6:
        expect_text(
            lint(f"--dim T={time}"),
            "batch in dimension 1",
            f"tensor<4x{time}x3xf32>",
        )


def test_the_advice_for_a_missing_operator_works():
    net = Net(x=["N", 4])
    scores = net.linear("x", 4, 3)
    found = [net.Unique(net.Greater(scores, i / 4)) for i in range(3)]
    net.GatherND(scores, net.Transpose(net.Concat(*found, axis=1)))
    net.save()
    said = lint(status=1)
    assert said.count("unsupported op") == 1
    expect_text(said, "and 2 more", f"--output, such as '{scores}'")
    assert trained_names(f"--output {scores}") == set(net.weights)
    assert trained_names("--output MatMul0") == {"tensor0"}
