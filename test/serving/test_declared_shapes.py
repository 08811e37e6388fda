# ===- test_declared_shapes - --shape against the file ---------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""--shape adds a batch, and overrules the sizes that a file declares."""

import numpy as np
import onnx
import onnxruntime
import pytest
from served_graph import Net, export, lint, randn
from train_harness import expect_text, forms, metric, write_data


def save_with_shapes(net):
    onnx.save(onnx.shape_inference.infer_shapes(net.model()), "model.onnx")


def served(path, **feeds):
    return onnxruntime.InferenceSession(path).run(None, feeds)[0]


def expect_served_losses(h, flags, predict, **data):
    """The file has the first step's loss, and its export the second's."""
    before = predict("model.onnx")
    labels = randn(*before.shape)
    write_data(labels=labels, **data)
    h.compile(f"--batch {len(labels)} --ranks 2 --loss mse {flags}")
    h.start("--steps 1 --lr 0.01 --save saved")
    export()
    h.start("--steps 2 --lr 0.01")
    losses = [np.mean((y - labels) ** 2) for y in (before, predict("trained.onnx"))]
    assert metric("loss") == pytest.approx(losses, rel=1e-4)
    assert losses[1] < losses[0]


@forms("cpu", full="cuda")
def test_inputs_of_one_sample(h):
    net = Net(x=[1, 6, 8], time=[])
    y = net.Conv(net.Unsqueeze("x", [0]), net.weight(1, 1, 3, 3))
    net.Mul(net.Sub(net.Squeeze(y, [0]), net.ReduceMean("x")), "time")
    save_with_shapes(net)
    x, time = randn(5, 1, 6, 8), randn(5)

    def predict(path):
        return np.array([served(path, x=x[i], time=time[i, ...]) for i in range(5)])

    flags = "--shape x=Nx1x6x8 --shape time=N"
    expect_served_losses(h, flags, predict, x=x, time=time)
    expect_text(lint(flags + " --batch 1"), "tensor<1x1x4x6xf32>")
    expect_text(lint("--shape x=1xNx6x8", 1), "only a leading N")


def test_only_one_input_lacks_the_batch():
    net = Net(x=["N", 4], gain=[3])
    net.Mul(net.linear("x", 4, 3), "gain")
    net.save()
    expect_text(lint("--shape gain=Nx3"), "x Nx4; gain Nx3; labels Nx3")


@forms("cpu")
def test_the_trained_file_takes_the_new_size(h):
    net = Net(x=["N", 2, "H", "W"])
    y = net.Tanh(net.Conv("x", net.weight(3, 2, 3, 3)))
    net.Conv(y, net.weight(2, 3, 1, 1))
    onnx.save(net.model(), "free.onnx")
    del net.graph.input[:]
    net.input("x", [10, 2, 4, 4])
    save_with_shapes(net)
    x = randn(5, 2, 7, 9)
    expect_served_losses(
        h,
        "--shape x=Nx2x7x9",
        lambda path: served(path.replace("model", "free"), x=x),
        x=x,
    )
    onnx.checker.check_model("trained.onnx", full_check=True)
    assert served("trained.onnx", x=randn(10, 2, 4, 4)).shape == (10, 2, 2, 2)
    (output,) = onnx.load("trained.onnx").graph.output
    sizes = [dim.dim_value for dim in output.type.tensor_type.shape.dim]
    assert sizes == [0, 2, 0, 0]


@pytest.mark.parametrize("target", [[1, 16], [-1, 16]])
def test_a_graph_that_relies_on_its_size(target):
    net = Net(x=[1, 4, 4])
    net.linear(net.Reshape("x", target), 16, 3)
    save_with_shapes(net)
    expect_text(lint("--shape x=Nx8x4", 1), "is fixed to 4")
    expect_text(lint("--shape x=4x4x4", 1), "write N")


def test_more_frames_of_a_stream_get_a_note():
    net = Net(x=[1, 1, 4])
    net.Mul("x", net.linear(net.Slice("x", [0], [1], [1]), 4, 4))
    net.save()
    expect_text(lint("--shape x=Nx10x4"), "one frame of a stream")
