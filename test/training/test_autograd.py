# ===- test_autograd - what partita_torch.export keeps of a module ---------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Gradient modes, regions without autocast and random draws in programs."""


import modules
import numpy as np
import onnx
import partita_torch
import torch
from torch import nn
from torch.nn import functional
from train_harness import (
    Model,
    expect_close,
    expect_text,
    forms,
    metric,
    run,
    write_data,
)


def prepare(module, x, labels):
    partita_torch.export(module, x[:2], "model.onnx", input_names=["x"])
    write_data(x=x, labels=labels)


def predictions(h):
    h.start("--predict p.npy")
    return np.load("p.npy")


def losses(h, flags=""):
    h.start(f"--steps 3 {flags}")
    return metric("loss")


@forms("cpu")
def test_gradient_modes(h):
    module = modules.GradientModes()
    x, y = torch.randn(6, 4), torch.arange(6) % 4
    prepare(module, x, y)
    h.compile("--batch 6 --strict")
    found = h.gradients()
    functional.cross_entropy(module(x), y).backward()
    for name, parameter in module.named_parameters():
        expected = 0 if parameter.grad is None else parameter.grad
        expect_close(found.get(name, 0), expected, name)


@forms(full="cpu-plans cuda")
def test_distributions(h):
    x = torch.randn(2000, 4)
    expected = modules.distributions(x)
    prepare(modules.Distributions(), x, torch.zeros(len(x), len(expected), 4))
    h.compile("--batch 1000 --loss mse")
    found = predictions(h).transpose(1, 0, 2).reshape(len(expected), -1)
    for draws, name in zip(found, expected, strict=True):
        _, mean, deviation = expected[name]
        np.testing.assert_allclose(
            [draws.mean(), draws.std()],
            [mean, deviation],
            atol=0.06 * deviation,
            err_msg=name,
        )
    # All kinds but the constant last one, in both batches, are independent.
    halves = found[:-1].reshape(2 * len(found) - 2, -1)
    assert np.abs(np.corrcoef(halves) - np.eye(len(halves))).max() < 0.08


@forms("cpu", full="cuda")
def test_without_autocast(h):
    def formula(m, x):
        with torch.autocast("cpu", enabled=False):
            waves = m.mix(m.angles(x).sin())
        return waves + m.other(x / 2000)

    layers = {name: nn.Linear(4, 4) for name in ("angles", "mix", "other")}
    module = Model(formula, **layers)
    # The rounded layer then has no effect on the gradients of the others.
    nn.init.zeros_(module.other.weight)
    nn.init.zeros_(module.other.bias)
    x, y = 2000 * torch.rand(8, 4), torch.randn(8, 4)
    prepare(module, x, y)
    functional.mse_loss(module(x), y).backward()
    precisions = ["bf16", "fp16 --loss-scale 1"]
    for precision in precisions[: 2 if h.target == "cuda" else 1]:
        h.compile(f"--batch 8 --loss mse --precision {precision}")
        found = h.gradients()
        for name, parameter in module.named_parameters():
            exact = parameter.grad.numpy()
            error = np.linalg.norm(found[name] - exact) / np.linalg.norm(exact)
            assert error < (2e-2 if "other" in name else 3e-4), (name, error)


@forms("cpu", full="cpu-plans cuda")
def test_draws_under_plans(h):
    def formula(m, x):
        y = m.noisy(x)
        return torch.cat([y, y + torch.randn_like(y)], 1)

    module, x = Model(formula, noisy=modules.Noisy()), torch.randn(16, 4)
    prepare(module, x, torch.arange(16) % 8)
    h.compile("--batch 8")
    expected, predicted = losses(h), predictions(h)
    assert len({*expected, *losses(h, "--seed 1")}) == 6
    plain = module.noisy.eval()(x).detach().numpy()
    expect_close(predicted[:, :4], plain, "predictions")
    assert 0.5 < (predicted[:, 4:] - plain).std() < 1.5
    for plan in h.plans(
        "--ranks 2 --micro-batch 2 --recompute noisy", "--grid 2:model"
    ):
        h.compile(f"--batch 8 {plan}")
        expect_close(losses(h), expected, plan)
        expect_close(predictions(h), predicted, plan)


@forms(full="cpu-plans")
def test_onnx_operators(h):
    """The operators that the package does not write draw as ONNX defines."""
    node, f32 = onnx.helper.make_node, onnx.TensorProto.FLOAT
    shape, normal = [2000, 4], {"mean": 1.0, "scale": 2.0}
    nodes = [
        node("RandomUniform", [], ["u"], shape=shape, low=-1.0, high=5.0),
        node("RandomNormal", [], ["n"], shape=shape, seed=3.0, **normal),
        node("Multinomial", ["x"], ["classes"], sample_size=4),
        node("Cast", ["classes"], ["c"], to=f32),
        node("Concat", ["u", "n", "c"], ["all"], axis=1),
        node("Mul", ["all", "w"], ["y"]),
    ]
    typed = onnx.helper.make_tensor_value_info
    graph = onnx.helper.make_graph(
        nodes,
        "draws",
        [typed("x", f32, [2000, 3])],
        [typed("y", f32, [2000, 12])],
        [onnx.numpy_helper.from_array(np.ones(12, np.float32), "w")],
    )
    opsets = [onnx.helper.make_opsetid("", 20)]
    onnx.save(onnx.helper.make_model(graph, opset_imports=opsets), "model.onnx")
    logits = torch.tensor([1.0, 0.0, 3.0]).log().expand(2000, 3)
    write_data(x=logits, labels=torch.zeros(2000, 12))
    said = run("partita", "lint", "model.onnx", "--loss", "mse")
    expect_text(said, "3 nodes draw random numbers in --eval and --predict")
    h.compile("--loss mse --ranks 2")
    found = predictions(h).reshape(2000, 3, 4)
    np.testing.assert_allclose(
        [found.mean((0, 2)), found.std((0, 2))],
        [[2, 1, 1.5], [3**0.5, 2, 0.75**0.5]],
        atol=0.07,
    )
    assert set(found[:, 2].flat) == {0, 2}


@forms(full="cpu-plans")
def test_permutation(h):
    """Mixup's permutation is one of the global batch."""

    def formula(m, x):
        return m.scale * x[torch.randperm(x.shape[0])]

    x = torch.arange(16.0)[:, None]
    prepare(Model(formula, scale=nn.Parameter(torch.ones(1))), x, x)
    h.compile("--batch 16 --ranks 2 --loss mse")
    found = predictions(h)[:, 0]
    assert sorted(found) == list(range(16)) and found[:8].max() > 7


@forms(full="cpu-plans")
def test_without_dropout(h):
    module, x, y = modules.Noisy(), torch.randn(16, 4), torch.arange(16) % 4
    prepare(module, x, y)
    h.compile("--batch 8 --dropout off")
    # This layer only scales noise, so it is not trained.
    module.layers[1] = nn.Identity()
    h.expect_training(
        module.eval(),
        lambda m, rows: functional.cross_entropy(m(x[rows]), y[rows]),
        batch=8,
        steps=2,
    )


@forms("cpu")
def test_buffer_updates(h):
    """Only a buffer whose old value is read loses by PyTorch's own export."""

    def formula(m, x):
        m.scratch.copy_(x.max())
        m.count.add_(1)
        return m.layer(x) * m.scratch * m.count

    module = Model(formula, layer=nn.Linear(4, 4))
    for name in ("scratch", "count"):
        module.register_buffer(name, torch.ones(4), persistent=False)
    partita_torch.export(module, torch.randn(2, 4), "model.onnx")
    run("partita", "lint", "model.onnx", "--batch", 2, "--strict")
    torch.onnx.export(module, torch.randn(2, 4), "model.onnx", optimize=False)
    said = run("partita", "lint", "model.onnx", "--batch", 2, status=1)
    expect_text(said, "updates of buffers", "('count')")
