# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""LinearAttention and CausalConvWithState against ONNX's reference."""

import onnx
from merged import Case, mispredictions, node
from onnx.reference import ReferenceEvaluator
from test_graphs import randn
from train_harness import expect_text, forms, run, write_data

OPSET = 29
DEPTH, VALUE_DEPTH = 3, 2


def case(name, one, data):
    given = {key: data[key] for key in one.input if key}
    return Case(name, [one], OPSET, given, {}, dict.fromkeys(one.output))


def attention(name, inputs, heads, outputs="y last", length=70, **options):
    """`heads` are those of queries, keys and, if they differ, values."""
    states = heads[-1]
    data = {
        "q": randn(2, length, heads[0] * DEPTH),
        "k": randn(2, length, heads[1] * DEPTH) / 3,
        "v": randn(2, length, states * VALUE_DEPTH),
        "past": randn(2, states, DEPTH, VALUE_DEPTH),
        "decay": -abs(randn(2, length, states)) / 9,
        "decays": -abs(randn(2, length, states * DEPTH)),
        "beta": abs(randn(2, length, states)) / 3,
        "rate": abs(randn(2, length, 1)) / 3,
    }
    names = ("q_num_heads", "kv_num_heads", "v_num_heads")
    options.update(zip(names, heads, strict=False))
    one = node("LinearAttention", f"q k v {inputs}", outputs, **options)
    return case(name, one, data)


def convolution(name, inputs, length, dilation=1, **options):
    data = {
        "x": randn(2, 5, length),
        "w": randn(5, 1, 4),
        "b": randn(5),
        "past": randn(2, 5, 3 * dilation),
    }
    options["dilation"] = dilation
    one = node("CausalConvWithState", f"x w {inputs}", "y last", **options)
    return case(name, one, data)


@forms("cpu", full="cpu-plans")
def test_results_match_the_reference(h):
    cases = [
        attention("linear", "", (2, 2), "y", update_rule="linear", scale=0.1),
        attention("gated", "past decay", (4, 2), update_rule="gated"),
        attention("delta", "_ _ rate", (1, 1, 3), update_rule="delta"),
        attention("both", "past decay beta", (2, 2, 4)),
        attention("unrolled", "past decays beta", (2, 1), "y last all", 3),
        convolution("short", "", 2),
        convolution("dilated", "b past", 9, 2, activation="silu"),
    ]
    for one in cases:
        results = ReferenceEvaluator(one.model()).run(None, one.data)
        one.expected = dict(zip(one.expected, results, strict=True))
    wrong = mispredictions(h, cases)
    assert not wrong, "\n".join(wrong)


@forms("cpu", full="cpu-plans")
def test_wrong_nodes_are_refused(h):
    for one in [
        attention("gated_delta needs beta", "_ decay", (2, 2)),
        attention("takes no decay", "_ decay", (2, 2), update_rule="linear"),
        attention("multiple of kv_num_heads", "_ decay beta", (3, 2)),
        attention("'decays'", "_ decay decays", (2, 2)),
        convolution("dilation must be positive", "", 3, 0),
    ]:
        onnx.save(one.model(), "model.onnx")
        command = "partita", "compile", "model.onnx", "--emit=import"
        expect_text(run(*command, status=1), one.name)


def mixer(key_heads, heads):
    """A convolution, projections and the delta rule, on rows of 70 tokens."""
    widths = {
        "q": key_heads * DEPTH,
        "k": key_heads * DEPTH,
        "v": heads * VALUE_DEPTH,
        "g": heads,
    }
    nodes = [
        node("Mul", "x gain", "scaled"),
        node("CausalConvWithState", "scaled w", "mixed past"),
        node("Transpose", "mixed", "t", perm=[0, 2, 1]),
        *(node("MatMul", f"t w{name}", name) for name in widths),
        node("Sigmoid", "g", "beta"),
        node("Log", "beta", "decay"),
        node(
            "LinearAttention",
            "q k v _ decay beta",
            "y last",
            q_num_heads=key_heads,
            kv_num_heads=key_heads,
            v_num_heads=heads,
        ),
    ]
    nodes[1].name, nodes[-1].name = "conv", "scan"
    weights = {f"w{name}": randn(5, n) / 3 for name, n in widths.items()}
    weights |= {"w": randn(5, 1, 4) / 2, "gain": randn(5, 1)}
    return Case("", nodes, OPSET, {"x": randn(3, 5, 70)}, weights, {"y": None})


@forms("cpu", full="cpu-plans")
def test_uneven_splits_give_the_same_gradients(h):
    by_heads = "--grid m=2 --split scan=h:m --split conv=c:m"
    for key_heads, heads in [(1, 3), (3, 6)][: 2 if h.full else 1]:
        one = mixer(key_heads, heads)
        onnx.save(one.model(), "model.onnx")
        write_data(**one.data, labels=randn(3, 70, heads * VALUE_DEPTH))
        h.compile("--loss mse --role gain=weight")
        expected = h.gradients()
        for plan in h.plans(by_heads, "--ranks 2", "--micro-batch 1"):
            h.compile(f"--loss mse --role gain=weight {plan}")
            found = h.gradients()
            for name in one.fixed:
                size = abs(expected[name]).max()
                assert abs(found[name] - expected[name]).max() < 1e-5 * size
