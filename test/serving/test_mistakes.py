# ===- test_mistakes - what would train wrongly is refused -----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Each refusal has a way out, and a twin that is right and is not refused."""

import numpy as np
import onnx
import pytest
import torch
import torch.nn.functional as F
from served_graph import FLOAT, INT64, Net, lint, randn, serve
from train_harness import expect_text, forms, metric, run, write_data


def lower(flags="", status=0):
    words = f"partita compile model.onnx --batch 4 --emit train {flags}"
    return run(*words.split(), status=status)


@pytest.mark.parametrize("channels", [1, 2])
def test_attention_along_the_batch_needs_different_samples(channels):
    """A layer norm over one channel gives its bias, as in timm's csatv2."""
    net = Net(x=["N", 3, channels])
    affine = net.weight(channels), net.weight(channels)
    rows = net.Flatten(net.LayerNormalization("x", *affine))
    scores = net.Softmax(net.MatMul(rows, net.Transpose(rows)))
    net.Add(net.MatMul(scores, rows), net.Flatten("x"))
    net.save()
    x = randn(4, 3, channels)
    together, alone = (serve("model.onnx", dict(x=e))[0] for e in (x, x[:1]))
    mixes = not np.allclose(together, alone, atol=1e-5)
    assert mixes == (channels > 1)
    said = lower("--loss mse", status=int(mixes))
    assert ("runs along" in said) == mixes
    assert lint("--no-strict").startswith("can be trained\nnext")


def test_strict_and_its_opposite_are_refused_together():
    net = Net(x=["N", 4])
    net.linear("x", 4, 3)
    net.save()
    expect_text(lower("--strict --no-strict", 1), "contradict")


def test_float64_needs_a_precision():
    net = Net()
    net.MatMul(net.input("x", ["N", 4], onnx.TensorProto.DOUBLE), "w")
    weight = onnx.numpy_helper.from_array(np.random.randn(4, 3), "w")
    net.graph.initializer.append(weight)
    file = net.model()
    file.graph.output[0].type.tensor_type.elem_type = onnx.TensorProto.DOUBLE
    onnx.save(file, "model.onnx")
    expect_text(lower(status=1), "'w' is in float64", "--precision fp32")
    assert "float64" not in lower("--precision fp32")


def total(net, x):
    return net.ReduceSum(x, keepdims=0)


def mean(net, x):
    return net.ReduceMean(x, keepdims=0)


def entropy(net, y, *weights, **attributes):
    labels = net.input("labels", [1], INT64)
    return net.SoftmaxCrossEntropyLoss(y, labels, *weights, **attributes)


SUMS = {
    "sum": total,
    "one term": lambda n, y: n.Add(mean(n, y), n.Mul(0.1, total(n, y))),
    "ratio": lambda n, y: n.Div(total(n, y), total(n, n.Abs("x"))),
    "summed entropy": lambda n, y: entropy(n, y, reduction="sum"),
    "class weights": lambda n, y: entropy(n, y, [1.0, 2.0, 3.0]),
}
MEANS = {
    "mean": mean,
    "mean of sums": lambda n, y: mean(n, n.ReduceSum(y, [1], keepdims=0)),
    "divided sum": lambda n, y: n.Div(total(n, y), 1.0),
    "penalty": lambda n, y: n.Add(mean(n, y), total(n, n.weight(1, 3))),
    "entropy": entropy,
}


@pytest.mark.parametrize("kind", [*SUMS, *MEANS])
def test_a_loss_of_one_sample_must_be_a_mean(kind):
    net = Net(x=[1, 4])
    name = (SUMS | MEANS)[kind](net, net.linear("x", 4, 3))
    net.save()
    said = lower(f"--loss output:{name}", status=int(kind in SUMS))
    assert ("traced for one sample" in said) == (kind in SUMS)
    if kind in SUMS:
        lower(f"--loss output:{name} --batch 1")
        lower(f"--loss output:{name} --no-strict")


def test_a_loss_file_of_one_sample_must_be_a_mean():
    loss = Net(Add1_0=[1, 3])
    total(loss, loss.Abs("Add1_0"))
    onnx.save(loss.model(), "loss.onnx")
    net = Net(x=["N", 4])
    net.linear("x", 4, 3)
    net.save()
    expect_text(lower("--loss loss.onnx", 1), "'loss.onnx'", "dynamic batch")


@forms("cpu")
def test_the_default_loss_takes_the_softmax_after_features(h):
    net, x, labels = Net(x=["N", 4]), randn(4, 4), np.arange(4) % 3
    features = net.Relu(net.linear("x", 4, 8))
    net.Softmax(net.linear(features, 8, 3))
    file = net.model()
    p = serve(file, dict(x=x))
    first = onnx.helper.make_tensor_value_info(features, FLOAT, None)
    file.graph.output.insert(0, first)
    onnx.save(file, "model.onnx")
    write_data(x=x, labels=labels)
    h.compile("--batch 4")
    h.start("--steps 1")
    wanted = -np.log(p[range(4), labels]).mean()
    assert metric("loss") == pytest.approx([wanted], rel=1e-5)


@forms("cpu")
def test_small_logits_are_no_probabilities(h):
    net = Net(x=["N", 4])
    gates = net.Sigmoid(net.Reshape(net.linear("x", 4, 16), [-1, 8, 2]))
    net.ReduceSum(
        net.Mul(gates, net.weight(2, fill=[0.4, 0.5])), [2], keepdims=0
    )
    net.save()
    x, labels = randn(4, 4), np.arange(4)
    write_data(x=x, labels=labels)
    h.compile("--batch 4")
    h.start("--steps 1")
    logits = torch.tensor(serve("model.onnx", dict(x=x)))
    wanted = F.cross_entropy(logits, torch.tensor(labels)).item()
    assert metric("loss") == pytest.approx([wanted], rel=1e-5)


@forms("cpu")
def test_padding_under_another_name_is_not_learnt(h):
    net = Net()
    rows = net.Gather(net.weight(7, 4), net.input("text", ["N", 5], INT64))
    mask = net.Unsqueeze(net.input("pad_mask", ["N", 5]), [2])
    net.linear(net.Add(rows, mask), 4, 7)
    net.save()
    text, kept = np.random.randint(1, 7, (4, 5)), np.ones((4, 5), "f4")
    write_data(text=text, pad_mask=kept)
    h.compile("--batch 4 --ranks 2 --loss causal_lm")
    h.start("--steps 1")
    run("./train", "--synthetic", "--steps", 1)

    text[2, 3:] = kept[2, 3:] = 0
    write_data(text=text, pad_mask=kept)
    said = h.start("--steps 1", 1)
    expect_text(said, "'pad_mask'", "--ignore-index", "attention_mask")
    logits = torch.tensor(serve("model.onnx", dict(text=text, pad_mask=kept)))
    targets = torch.tensor(text[:, 1:])
    wanted = F.cross_entropy(logits[:, :-1].mT, targets, ignore_index=0).item()
    write_data(attention_mask=np.int64(kept))
    h.start("--steps 1")
    assert metric("loss") == pytest.approx([wanted], rel=1e-5)
