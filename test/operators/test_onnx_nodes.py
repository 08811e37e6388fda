#===- onnx_nodes - ONNX's node tests through programs --------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Every node test of the onnx package with float32, integer or boolean tensors
is predicted right or refused with the operator's name."""

import subprocess

import numpy as np
import onnx
import onnxruntime
from merged import Case, mispredictions
from onnx.backend.test.case.node import collect_testcases
from train_harness import forms

TYPES = ("float32", "int64", "int32", "bool")
CASES_PER_PROGRAM = 80
OLDEST_OPSET = 7
LEAST_SHARE = 0.85
# Its divisor counts what ceil_mode adds, unlike ONNX's other tests, PyTorch and
# onnxruntime; the latter gives the expected values.
DISPUTED = ("test_averagepool_3d_dilations_large_count_include_pad_is_1"
            "_ceil_mode_is_True")


def is_plain(test):
    inputs, outputs = test.data_sets[0]
    return ("expanded" not in test.name
            and not any(node.domain for node in test.model.graph.node)
            and all(isinstance(a, np.ndarray | np.generic)
                    and a.dtype.name in TYPES for a in [*inputs, *outputs]))


def variants(test):
    """The test with ever fewer inputs as data, which folding cannot touch."""
    graph = test.model.graph
    inputs, outputs = (
        [(v.name, np.asarray(a)) for v, a in zip(values, arrays, strict=True)]
        for values, arrays in zip((graph.input, graph.output),
                                  test.data_sets[0], strict=True))
    if test.name == DISPUTED:
        session = onnxruntime.InferenceSession(test.model.SerializeToString())
        outputs = [("y", session.run(None, dict(inputs))[0])]
    given = {t.name: onnx.numpy_helper.to_array(t) for t in graph.initializer}
    # A test states the opset that last changed its operator.
    opset = max(test.model.opset_import[0].version, OLDEST_OPSET)
    for count in sorted({len(inputs), 1, 0}, reverse=True):
        data = dict(inputs[:count]) or {"unused": np.ones(1, np.float32)}
        yield Case(test.name, graph.node, opset, data,
                   dict(inputs[count:]) | given, dict(outputs))


def accepted_variant(test):
    for case in variants(test):
        onnx.save(case.model(), "node.onnx")
        result = subprocess.run(
            ["partita", "compile", "node.onnx", "--emit=import"],
            capture_output=True, text=True, check=False)
        if result.returncode == 0:
            return case
        assert result.returncode == 1, f"{test.name}: {result.stderr}"
    assert any(node.op_type in result.stderr for node in case.nodes), (
        f"{test.name}: {result.stderr}")
    print(f"refused: {test.name}: {result.stderr.splitlines()[0]}")
    return None


@forms(full="cpu")
def test_node_tests(h):
    tests = list(filter(is_plain, collect_testcases(None)))
    accepted = list(filter(None, map(accepted_variant, tests)))
    # Programs predict in inference mode, and ONNX leaves open which numbers a
    # seed gives.
    cases = [case for case in accepted if "training" not in case.name
             and not case.name.startswith("test_bernoulli")]
    wrong = []
    for start in range(0, len(cases), CASES_PER_PROGRAM):
        wrong += mispredictions(h, cases[start:][:CASES_PER_PROGRAM])
    print(f"{len(tests)} tests, {len(accepted)} imported, "
          f"{len(cases)} compared, {len(wrong)} outputs wrong")
    assert not wrong, "\n".join(wrong)
    assert len(cases) >= LEAST_SHARE * len(tests)
