# ===- test_other_domains - com.microsoft and ai.onnx.ml -------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Operators of optimisers and converters train as onnxruntime computes them."""

import numpy as np
import pytest
from served_graph import INT32, Net, expect_step, export, lint, randn, serve
from train_harness import RATE, expect_text, forms, metric, write_data

PADDING = np.int32([[1, 1, 1, 1, 1], [1, 1, 0, 0, 0], [1, 1, 1, 1, 0]])


@forms("cpu", full="cuda")
def test_encoder(h):
    net = Net()
    w = net.weight
    x, kinds, mask = (
        net.input(n, ["N", 5], INT32) for n in ("x", "kinds", "mask")
    )
    y, lengths = net.ms_EmbedLayerNormalization(
        x, kinds, w(9, 8), w(7, 8), w(2, 8), w(8), w(8), mask, results=2
    )
    z = net.ms_Attention(
        y, w(8, 16), w(16), lengths, num_heads=2, qkv_hidden_sizes=[4, 4, 8]
    )
    y, _, _, total = net.ms_SkipLayerNormalization(
        z, y, w(8), w(8), w(8), results=4
    )
    z = net.ms_Attention(
        y,
        w(8, 24),
        w(24),
        mask,
        "",
        w(1, 2, 5, 5),
        num_heads=2,
        unidirectional=1,
        scale=0.3,
    )
    z = net.ms_MultiHeadAttention(z, y, total, w(24), mask, num_heads=4)
    net.Add(net.ms_BiasGelu(z, w(8)), net.ms_FastGelu(total, w(8)))
    expect_step(
        h,
        net,
        x=np.random.randint(9, size=(3, 5), dtype="i4"),
        kinds=1 - PADDING,
        mask=PADDING,
    )
    expect_text(
        lint(), "fused       3 x attention", "fused       2 x layer norm"
    )


@forms("cpu", full="cuda")
def test_decoder(h):
    net = Net(x=["N", 5, 32], past=["N", 1, "old", 16])
    angles = randn(9, 8)
    tables = net.stored(np.cos(angles)), net.stored(np.sin(angles))
    rest = "past", "past", np.int32([4, 4, 4]), np.int32(5)
    heads = dict(num_heads=2, kv_num_heads=1, results=3)
    y = net.SimplifiedLayerNormalization("x", net.weight(32))
    q = net.ms_RotaryEmbedding(y, [2], *tables, interleaved=1)
    k, v = (net.MatMul(y, net.weight(32, 16)) for _ in "kv")
    z = net.ms_GroupQueryAttention(q, k, v, *rest, softcap=2.0, **heads)[0]
    y = net.ms_SkipSimplifiedLayerNormalization(z, y, net.weight(32))
    packed = net.MatMul(y, net.weight(32, 64))
    z = net.ms_GroupQueryAttention(
        packed,
        "",
        "",
        *rest,
        *tables,
        do_rotary=1,
        local_window_size=2,
        **heads,
    )[0]
    net.ms_QuickGelu(z, alpha=1.3)
    expect_step(
        h,
        net,
        flags="--dim old=0",
        served=dict(past=randn(3, 1, 0, 16)),
        x=randn(3, 5, 32),
    )
    expect_text(lint("--dim old=0"), "fused       2 x attention")
    expect_text(lint("--dim old=2", 1), "has an empty past")


@forms("cpu", full="cuda")
def test_fused_products(h):
    # With some weights, a finite difference would cross an activation's kink.
    np.random.seed(0)
    net = Net(x=["N", 2, 3, 3])
    w = net.weight
    y = net.ms_FusedConv(
        "x",
        w(2, 2, 3, 3),
        w(2),
        "x",
        pads=[1] * 4,
        activation="HardSigmoid",
        activation_params=[0.1, 0.4],
    )
    y = net.ms_FusedConv(
        y, w(2, 2, 1, 1), w(2), activation="Clip", activation_params=[-0.5, 0.7]
    )
    y = net.Flatten(
        net.ms_FusedMatMul(y, w(4, 3), transA=1, transB=1, alpha=0.7)
    )
    net.ms_Gelu(
        net.ms_FusedGemm(
            y, w(24, 3), w(3), activation="LeakyRelu", activation_alpha=0.3
        )
    )
    expect_step(h, net, x=randn(4, 2, 3, 3))


@forms("cpu", full="cuda")
def test_preprocessing(h):
    net, x = Net(x=["N", 4]), randn(4, 4)
    x[1, 2] = np.nan
    y = net.ml_Imputer(
        "x", imputed_value_floats=randn(4), replaced_value_float=np.nan
    )
    y = net.ml_Scaler(y, offset=randn(4), scale=randn(4))
    parts = [net.ml_Normalizer(y, norm=norm) for norm in ("MAX", "L1", "L2")]
    signs = net.ml_Binarizer(net.ml_ArrayFeatureExtractor(y, [3, 0]))
    parts.append(net.Flatten(net.ml_OneHotEncoder(signs, cats_int64s=[1, 0])))
    net.linear(net.ml_FeatureVectorizer(*parts, inputdimensions=[4] * 4), 16, 2)
    expect_step(h, net, x=x)


@forms("cpu")
def test_logistic_regression_has_one_row(h):
    net, x, w, labels = (
        Net(x=["N", 3]),
        randn(4, 3),
        randn(3),
        np.int64([0, 1, 1, 0]),
    )
    net.ml_LinearClassifier(
        "x",
        coefficients=[*-w, *w],
        intercepts=[-0.5, 0.5],
        classlabels_ints=[0, 1],
        post_transform="LOGISTIC",
        results=2,
    )
    net.save()
    write_data(x=x, labels=labels)
    h.compile("--batch 4 --ranks 2")
    h.start("--steps 1 --save saved")
    export()
    error = (serve("model.onnx", dict(x=x))[:, 1] - labels) * RATE / 4
    p = 1 / (1 + np.exp(-x @ (w - error @ x) - 0.5 + error.sum()))
    np.testing.assert_allclose(
        serve("trained.onnx", dict(x=x)), np.c_[1 - p, p], 1e-5
    )


@forms("cpu")
def test_support_vectors(h):
    net, x, labels = Net(x=["N", 3]), randn(4, 3), randn(4, 4)
    parts = [
        net.ml_SVMRegressor(
            "x",
            kernel_type=kernel,
            kernel_params=[0.3, 0.1, 3.0],
            n_supports=2,
            support_vectors=randn(6),
            coefficients=randn(2),
            rho=[0.4],
        )
        for kernel in ("LINEAR", "POLY", "RBF", "SIGMOID")
    ]
    net.Concat(*parts, axis=1)
    net.save()
    write_data(x=x, labels=labels)
    expect_text(h.compile("--batch 4 --ranks 2 --loss mse"), "with 12 elements")
    h.start("--steps 1 --save saved --eval")
    export()
    losses = [
        np.mean((serve(name, dict(x=x)) - labels) ** 2)
        for name in ("model.onnx", "trained.onnx")
    ]
    assert losses == pytest.approx(metric("loss") + metric("eval_loss"), 1e-5)
    assert losses[1] < losses[0]
