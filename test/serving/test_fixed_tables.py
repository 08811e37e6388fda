# ===- test_fixed_tables - filter banks and grids --------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Tables that are applied like weights stay as they are."""

import numpy as np
import onnx
import pytest
from safetensors.numpy import load_file
from served_graph import (
    Net,
    expect_step,
    guesses,
    in_nodes,
    lint,
    randn,
    trained_names,
)
from train_harness import expect_text, forms, write_data

SIZE = 16
STEPS = np.arange(SIZE)
CENTRES = np.geomspace(4, SIZE + 3, 6) - 4
BANDS = np.stack([np.interp(STEPS, CENTRES, row) for row in np.eye(6)], 1)
ANGLES = np.outer(STEPS, STEPS) * 2 * np.pi / SIZE
COSINES = np.cos(np.outer(STEPS + 0.5, STEPS[:6]) * np.pi / SIZE)
STENCIL = np.eye(SIZE, k=1) - 2 * np.eye(SIZE) + np.eye(SIZE, k=-1)


def hidden(net):
    return net.Tanh(net.linear("x", SIZE, SIZE))


def power(net):
    """These values are arbitrary, so that only the structure tells."""
    x = net.Conv(net.Unsqueeze("x", [1]), randn(1, 1, 3) / 2, [0.0])
    real, imaginary = (
        net.Flatten(net.Conv(x, randn(SIZE, 1, SIZE - 2) / 4, np.zeros(SIZE)))
        for _ in range(2)
    )
    real = net.Mul(net.Neg(real), randn(SIZE))
    return net.Add(net.Mul(real, real), net.Pow(imaginary, 2.0))


def log_bands(net):
    bands = net.MatMul(net.Max(power(net), 1e-9), randn(SIZE, SIZE) ** 2)
    return net.Log(net.Add(bands, 1e-6))


def applied(table):
    def build(net):
        y = net.Gemm(hidden(net), table, np.zeros(table.shape[1]))
        return net.linear(y, table.shape[1], SIZE)

    return build


def looked_up(net):
    y = hidden(net)
    best = net.ArgMax(y, axis=1)
    return net.Mul(y, net.Gather(np.linspace(-0.7, 3.1, SIZE), best))


FIXED = [
    ("its logarithm", log_bands),
    ("or magnitude", lambda n: n.Sqrt(power(n))),
    ("banded", applied(BANDS)),
    ("banded", applied(np.float16(BANDS[::-1]))),
    ("banded", applied(STENCIL / 0.3)),
    ("Fourier", applied(COSINES)),
    ("Fourier", applied(np.sin(ANGLES) * np.hanning(SIZE)[:, None])),
    ("a window", lambda n: n.Mul(hidden(n), np.hanning(SIZE + 1)[:-1])),
    ("evenly spaced", looked_up),
    ("evenly spaced", applied(np.geomspace(0.3, 41, SIZE)[:, None])),
]


def net_with(part):
    net = Net(x=["N", SIZE])
    net.linear(part(net), SIZE, 3)
    net.save()
    return net


@pytest.mark.parametrize("reason, part", FIXED)
def test_fixed(reason, part):
    net = net_with(part)
    for model in net.model(), in_nodes(net.model()):
        onnx.save(model, "model.onnx")
        assert trained_names() == set(net.weights)
        expect_text(guesses(), reason)


def pruned(mask, form=np.asarray):
    def build(net):
        values = form(randn(SIZE, SIZE)) * mask
        return net.MatMul(hidden(net), net.weight(SIZE, SIZE, fill=values))

    return build


SCATTERED = np.random.default_rng(0).random((SIZE, SIZE)) < 0.1
LEARNED = {
    "pruned": pruned(SCATTERED),
    "pruned and positive": pruned(SCATTERED, abs),
    "pruned channels": pruned(STEPS < 4, abs),
    "two of four": pruned(STEPS % 4 < 2),
    "blocks": pruned(np.kron(np.eye(4), np.ones((4, 4)))),
    "diagonal": pruned(np.eye(SIZE), abs),
    "bias": lambda n: n.Log(n.Abs(n.linear("x", SIZE, SIZE))),
    "activation": lambda n: n.Log(
        n.Add(n.Relu(n.MatMul("x", n.weight(SIZE, SIZE))), 1.0)
    ),
}


@pytest.mark.parametrize("name", LEARNED)
def test_learned(name):
    net = net_with(LEARNED[name])
    assert trained_names() == set(net.weights)
    assert not guesses()


def test_one_flag_settles_all_guesses():
    net = net_with(lambda n: n.Mul(log_bands(n), n.weight(1, name="gain")))
    tensors = net.graph.initializer
    everything = {t.name for t in tensors if t.dims and t.data_type == 1}
    expect_text(guesses(), "gain")
    for role, trained in [
        ("@doubtful=guessed", set(net.weights)),
        ("@doubtful=weight", everything),
        ("@doubtful=constant", set(net.weights) - {"gain"}),
        ("gain=weight --role @doubtful=constant", set(net.weights)),
    ]:
        assert trained_names(f"--role {role}") == trained
        assert not guesses(f"--role {role}")
    expect_text(lint("--role gain=guessed", 2), "@doubtful")


@forms("cpu", full="cuda")
def test_a_step_leaves_the_front_end(h):
    net = net_with(lambda n: n.Mul(log_bands(n), 0.1))
    expect_step(h, net, file=in_nodes(net.model()), x=randn(5, SIZE))


@forms("cpu")
def test_a_run_that_has_trained_a_table_resumes(h):
    """Release 0.3.0 wrote such checkpoints."""
    net = net_with(applied(BANDS))
    onnx.save(in_nodes(net.model()), "model.onnx")
    write_data(x=randn(4, SIZE), labels=randn(4, 3))
    flags = "--batch 4 --loss mse --optimizer adam"
    h.compile(f"{flags} --role @doubtful=weight")
    h.start("--steps 2 --checkpoint old --save before")
    h.compile(flags)
    h.start("--steps 4 --resume old --save after")
    after = load_file("after/parameters.safetensors")
    for name, value in load_file("before/parameters.safetensors").items():
        assert (after[name] != value).any() == (name in net.weights)
