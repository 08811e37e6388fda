# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The ONNX file of a 16-bit model keeps changes that 16 bits would lose."""

import numpy as np
import onnx
import onnxruntime
import pytest
from onnx import numpy_helper
from quick_build import run
from safetensors.numpy import save_file

# 1 + STEP is 1 in 16 bits, and the model subtracts the 1 again.
STEP = 2.0**-14
MODEL = """
<ir_version: 9, opset_import: ["" : 18, "own" : 1]>
main (float16[N, 2] x, bool flag) => (float16[N, 2] y, float16[N, 2] z) {
    scaled = Mul(x, w)
    y = Sub(scaled, x)
    z = If(flag) <
        then_branch = first () => (float16[N, 2] a) { a = Mul(y, frozen) },
        else_branch = second () => (float16[N, 2] b) { b = own.Triple(y) }
    >
}
<domain: "own", opset_import: ["" : 18]>
Triple (u) => (v) {
    three = Constant<value_float = 3.0>()
    half = Cast<to = 10>(three)
    v = Mul(u, half)
}
"""


def export(weights, *flags, model="model.onnx"):
    save_file(weights, "weights.safetensors")
    words = "--weights", "weights.safetensors", "-o", "trained.onnx"
    run(["partita", "export", model, *words, *flags])
    onnx.checker.check_model("trained.onnx", full_check=True)
    return onnx.load("trained.onnx")


def types_of(model):
    return {
        x.name: numpy_helper.to_array(x).dtype for x in model.graph.initializer
    }


def predict(flag):
    feeds = {"x": np.float16([[1, 2]]), "flag": np.array(flag)}
    return onnxruntime.InferenceSession("trained.onnx").run(None, feeds)


@pytest.fixture
def model():
    model = onnx.parser.parse_model(MODEL)
    for name, value in ("w", 1), ("frozen", 2):
        tensor = numpy_helper.from_array(np.full(2, value, "f2"), name)
        model.graph.initializer.append(tensor)
    model = onnx.shape_inference.infer_shapes(model)
    onnx.save(model, "model.onnx")
    return model


def test_small_changes_are_kept(model):
    weights = {"w": np.float32([1 + STEP] * 2), "frozen": np.float32([2, 2])}
    # The result can be trained and exported again.
    for source in "model.onnx", "trained.onnx":
        trained = export(weights, model=source)
        assert types_of(trained) == {"w": np.float32, "frozen": np.float16}
        assert trained.graph.input == model.graph.input
        assert trained.graph.output == model.graph.output
        for flag, factor in (True, 2), (False, 3):
            y, z = predict(flag)
            expected = np.float16([[STEP, 2 * STEP]])
            np.testing.assert_array_equal(y, expected, strict=True)
            np.testing.assert_array_equal(z, factor * expected, strict=True)
    trained = export(
        weights | {"frozen": np.float32([2 + STEP] * 2)}, model=source
    )
    assert types_of(trained) == {"w": np.float32, "frozen": np.float32}


@pytest.mark.parametrize(
    ("value", "flags"),
    [(1.5, []), (1.5 + STEP, ["--trained-type", "original"])],
)
def test_the_graph_stays_in_16_bits(model, value, flags):
    trained = export({"w": np.float32([value] * 2)}, *flags)
    assert types_of(trained) == {"w": np.float16, "frozen": np.float16}
    assert len(trained.graph.node) == len(model.graph.node)
    np.testing.assert_array_equal(predict(True)[0], [[0.5, 1]])
