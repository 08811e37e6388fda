# ===- test_probabilities - outputs that are activated ---------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""A cross-entropy is that of the model's probabilities, however it spells them."""

import numpy as np
import pytest
from served_graph import Net, expect_step, lint, randn, serve
from train_harness import expect_text, forms, metric, write_data


def softmax_formula(net, z):
    e = net.Exp(net.Sub(z, net.ReduceMax(z, [2])))
    net.Div(e, net.ReduceSum(e, [2]))
    return "cross_entropy"


def transposed_softmax(net, z):
    net.Transpose(net.Softmax(z, axis=1), perm=[0, 2, 1])
    return "cross_entropy"


def mean_of_softmaxes(net, z):
    net.ReduceMean(net.Softmax(z), [1], keepdims=0)
    return "cross_entropy"


def two_classes(net, z):
    p = net.Sigmoid(net.linear(net.Flatten(z), 15, 1))
    net.Concat(net.Sub(1.0, p), p, axis=1)
    return "cross_entropy"


def transposed_sigmoid(net, z):
    net.Transpose(net.Sigmoid(z), perm=[0, 2, 1])
    return "bce"


def sigmoid_formula(net, z):
    net.Reciprocal(net.Add(net.Exp(net.Neg(z)), 1.0))
    return "bce"


def one_class_of_softmax(net, z):
    net.Gather(net.Softmax(z), 1, axis=2)
    return "bce"


HEADS = [
    softmax_formula,
    transposed_softmax,
    mean_of_softmaxes,
    two_classes,
    transposed_sigmoid,
    sigmoid_formula,
    one_class_of_softmax,
]


@pytest.mark.parametrize("head", HEADS)
@forms("cpu", full="cuda")
def test_head(h, head):
    net = Net(x=["N", 3, 4])
    loss = head(net, net.linear("x", 4, 5))
    assert "warning" not in expect_step(h, net, loss, x=randn(5, 3, 4))


@forms("cpu")
def test_a_certain_mistake_has_its_whole_loss(h):
    net = Net(x=["N", 1])
    p = net.Sigmoid(net.MatMul("x", net.weight(1, 1, fill=200)))
    net.Concat(net.Sub(1.0, p), p, axis=1)
    net.save()
    write_data(x=np.float32([[1], [-1]]), labels=np.int64([0, 1]))
    h.compile("--batch 2")
    h.start("--steps 1")
    assert metric("loss") == pytest.approx([200])


@forms("cpu", full="cpu-plans cuda")
def test_the_first_batch_stops_a_run_and_a_flag_decides(h):
    net, x = Net(x=["N", 4]), randn(6, 4)
    gates = net.Unsqueeze(net.Softmax(net.linear("x", 4, 2)), [2])
    experts = net.Softmax(net.Reshape(net.linear("x", 4, 6), [-1, 2, 3]))
    net.ReduceSum(net.Mul(gates, experts), [1], keepdims=0)
    flags = "--output-kind probabilities"
    assert "warning" not in expect_step(h, net, "cross_entropy", flags, x=x)

    p = serve("model.onnx", dict(x=x))
    twice = np.log(np.exp(p).sum(1)) - p[range(6), np.load("data/labels.npy")]
    for plan in h.plans(
        "--ranks 2", "--pipeline 2 --micro-batch 2", "--ranks 3 --zero 3"
    ):
        h.compile(f"--batch 6 {plan}")
        expect_text(h.start("--steps 2", 1), "between 0 and 1", flags)
        assert not metric("loss")
        h.start("--predict predicted")
    h.compile("--batch 6 --output-kind logits")
    assert "warning" not in h.start("--steps 1")
    assert metric("loss")[0] == pytest.approx(twice.mean(), rel=1e-5)
    expect_text(lint(flags, status=2), "belongs to --loss")
