# ===- test_quantized_files - what onnxruntime's quantizers write ----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Quantized files train, and their export has the trained loss."""

import re

import numpy as np
import onnx
import pytest
from onnxruntime import quantization
from onnxruntime.quantization import QuantFormat, QuantType
from onnxruntime.quantization.matmul_bnb4_quantizer import MatMulBnb4Quantizer
from onnxruntime.quantization.matmul_nbits_quantizer import MatMulNBitsQuantizer
from onnxruntime.transformers.float16 import convert_float_to_float16
from served_graph import FLOAT, INT64, Net, export, lint, randn, serve
from train_harness import expect_text, forms, metric, run, write_data


def convnet():
    net = Net(x=["N", 2, 6, 6])
    w = net.weight
    y = net.Clip(net.Conv("x", w(4, 2, 3, 3), w(4, fill=5)), 0.0, 6.0)
    y = net.MaxPool(y, kernel_shape=[2, 2])
    z = net.Relu(net.Conv(y, w(4, 4, 1, 1), w(4)))
    y = net.Concat(net.Add(y, z), net.Sigmoid(z), axis=1)
    y = net.Flatten(net.GlobalAveragePool(y))
    net.linear(net.Relu(net.Gemm(y, w(8, 8), w(8), transB=1)), 8, 3)
    return net.model(), randn(4, 2, 6, 6)


def tagger(width=48, layers=2, recurrent=False):
    net = Net(21)
    y = net.Gather(net.weight(9, 32), net.input("x", ["N", 3], INT64))
    if recurrent:
        y = net.LSTM(
            net.Transpose(y, perm=[1, 0, 2]),
            randn(2, 64, 32) / 8,
            randn(2, 64, 16) / 8,
            hidden_size=16,
            direction="bidirectional",
        )
        y = net.Reshape(net.Transpose(y, perm=[2, 0, 1, 3]), [0, 0, 32])
    for inputs in [32] + [width] * layers:
        y = net.MatMul(net.Tanh(y), randn(inputs, width) / inputs**0.5)
        y = net.Add(y, net.weight(width))
    return net.model(), np.random.randint(9, size=(4, 3))


def static(**options):
    model, x = convnet()
    batches = iter([dict(x=x)])

    class Samples(quantization.CalibrationDataReader):
        def get_next(self):
            return next(batches, None)

    # Without VNNI, onnxruntime's products of full bytes saturate.
    quantization.quantize_static(
        model, "model.onnx", Samples(), reduce_range=True, **options
    )
    return x


def dynamic(model, x, **options):
    extra = dict(DefaultTensorType=FLOAT)
    quantization.quantize_dynamic(
        model,
        "model.onnx",
        weight_type=QuantType.QUInt8,
        extra_options=extra,
        **options,
    )
    return x


def in_blocks(quantizer=MatMulNBitsQuantizer, width=48, layers=2, **options):
    model, x = tagger(width, layers)
    tool = quantizer(model, block_size=32, **options)
    tool.process()
    onnx.save(tool.model.model, "model.onnx")
    return x


def expect_tuned(h, x, flags, error):
    """`error` is what the file's rounding of activations may change."""
    before = serve("model.onnx", dict(x=x))
    labels = randn(*before.shape)
    write_data(x=x, labels=labels)
    said = h.compile(f"--batch 4 --loss mse --optimizer adam {flags}")
    h.start("--predict out.npy")
    np.testing.assert_allclose(
        np.load("out.npy"), before, atol=error * abs(before).max()
    )
    h.start(
        "--steps 100 --lr 0.003 --checkpoint run --resume auto --save-frozen off"
    )
    h.start("--steps 200 --resume run --save saved --save-frozen off --eval")
    said += export()
    after = np.mean((serve("trained.onnx", dict(x=x)) - labels) ** 2)
    assert after == pytest.approx(metric("eval_loss")[-1], rel=1e-3)
    assert after < 0.9 * np.mean((before - labels) ** 2)
    run("rm", "-r", "run")
    return said


WIDENED = {
    "qdq": lambda: static(per_channel=True),
    "operators": lambda: static(
        quant_format=QuantFormat.QOperator,
        activation_type=QuantType.QUInt8,
        weight_type=QuantType.QUInt8,
        per_channel=True,
    ),
    "dynamic images": lambda: dynamic(*convnet()),
    "dynamic tokens": lambda: dynamic(
        *tagger(recurrent=True), per_channel=True
    ),
    "blocks of 8 bits": lambda: in_blocks(bits=8),
    "blocks of a table": lambda: in_blocks(op_types_to_quantize=("Gather",)),
    "blocks of fp4": lambda: in_blocks(MatMulBnb4Quantizer, quant_type=0),
    "blocks of nf4": lambda: in_blocks(MatMulBnb4Quantizer, quant_type=1),
}


@pytest.mark.parametrize("kind", WIDENED)
@forms("cpu")
def test_widened(h, kind):
    error = 1e-4 if "blocks" in kind else 0.03
    said = expect_tuned(h, WIDENED[kind](), "--ranks 2", error)
    assert said.count("widened to floating point") == 2


@pytest.mark.parametrize(
    "options",
    [
        dict(is_symmetric=True, width=64),
        {},
        dict(quant_format=QuantFormat.QDQ, is_symmetric=True),
    ],
    ids=["symmetric", "zero points", "qdq"],
)
@forms("cpu", full="cpu-plans cuda")
def test_lora_on_four_bits(h, options):
    x = in_blocks(**options)
    for plan in h.plans(
        "--ranks 2",
        "--grid 3:model",
        "--ranks 2 --zero 3",
        "--pipeline 2 --micro-batch 2",
        "--recompute *",
    ):
        said = expect_tuned(h, x, f"--lora all-linear=4 {plan}", 1e-4)
        expect_text(said, "3 matrices stay in the 4 bits", "stay beside")
    nodes = onnx.load("trained.onnx").graph.node
    assert [node.op_type for node in nodes].count("MatMulNBits") == 3
    expect_text(lint("--freeze * --unfreeze *", 1), "is stored in 4 bits")


@forms(full="cpu")
def test_four_bits_in_bf16(h):
    x = in_blocks()
    before = serve("model.onnx", dict(x=x))
    labels = randn(*before.shape)
    write_data(x=x, labels=labels)
    h.compile("--batch 4 --loss mse --lora all-linear=4 --precision bf16")
    h.start("--steps 200 --save saved --eval")
    export()
    after = serve("trained.onnx", dict(x=x))
    expected = [np.mean((y - labels) ** 2) for y in (before, after)]
    found = metric("loss")[0], metric("eval_loss")[-1]
    np.testing.assert_allclose(found, expected, rtol=2**-8)
    assert expected[1] < 0.9 * expected[0]


def test_four_bits_stay_small():
    width, layers = 512, 16
    in_blocks(width=width, layers=layers)
    command = "partita compile model.onnx --batch 4 --loss mse --lora all-linear=1 --emit schedule"
    arena = int(re.search(r"arena_bytes = (\d+)", run(*command.split()))[1])
    # Codes and scales take under a byte, and one matrix at a time is decoded.
    assert arena < (layers + 4) * width**2


@forms("cpu")
def test_an_export_keeps_a_small_change(h):
    model, x = tagger()
    onnx.save(convert_float_to_float16(model, keep_io_types=True), "model.onnx")
    write_data(x=x, labels=randn(4, 3, 48))
    h.compile("--batch 4 --loss mse")
    h.start("--predict before.npy")
    h.start("--steps 1 --lr 1e-4 --save saved --predict after.npy")
    export()
    before, after = np.load("before.npy"), np.load("after.npy")
    error = np.linalg.norm(serve("trained.onnx", {"x": x}) - after)
    assert error < 0.05 * np.linalg.norm(after - before)


def test_arithmetic_on_codes_is_refused():
    net = Net(x=["N", 4])
    codes = net.QuantizeLinear(net.linear("x", 4, 4), 0.1)
    net.DequantizeLinear(codes, 0.2)
    net.save()
    expect_text(lint(status=1), "unsupported op DequantizeLinear")
    net.Cast(codes, to=FLOAT)
    net.save()
    expect_text(lint(status=1), "computes with quantized integers")
