# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The rehearsal stops a step that is not PyTorch's, and no other."""

import copy
import itertools
import os
import random
from pathlib import Path

import modules
import pytest
import test_guard
import torch
from partita_torch import InputError, export
from partita_torch.rehearsal.outcome import Key, Outcome
from partita_torch.rehearsal.procedure import unexplained
from steps import Layers, expect_state, pairs, slope, train
from torch import nn
from torch.compiler import is_exporting


def between(function, **members):
    """The fault lies in the layer c, which runs after a and before b."""
    inner = Layers(function, **members)
    return Layers(lambda m, x: m.b(m.c(m.a(x))), c=inner)


def loses_a_write(m, x):
    if not is_exporting():
        m.mean.lerp_(x.detach().mean(0), 0.1)
    return x


FORWARD = r"loss of step {}.*first layer that differs is 'c' \(Layers\)\."
BACKWARD = r"gradient of .* differs in the backward pass is '{}'"
FAULTS = {
    "a draw of Python": (
        lambda: between(lambda m, x: x * random.random()),
        FORWARD.format(2),
    ),
    "a schedule in an attribute": (
        lambda: between(test_guard.cools, settings=Layers(heat=1)),
        FORWARD.format(2),
    ),
    "an iterator": (
        lambda: between(
            lambda m, x: x * next(m.sizes), sizes=itertools.count(1)
        ),
        FORWARD.format(1),
    ),
    "a carried tensor": (
        lambda: between(test_guard.carries, hidden=torch.zeros(4)),
        r"step 2.* is 'c.a' \(Linear\), whose input differs already",
    ),
    "another formula": (
        lambda: between(lambda m, x: x.tanh() if is_exporting() else x.sin()),
        FORWARD.format(1),
    ),
    "another noise": (
        lambda: between(
            lambda m, x: x + torch.randn_like(x) * (1 + is_exporting())
        ),
        FORWARD.format(1),
    ),
    "another eval mode": (
        lambda: between(
            lambda m, x: x * (1 if m.training or is_exporting() else -1)
        ),
        r"loss in eval mode.* is 'c' ",
    ),
    "a NaN": (
        lambda: between(lambda m, x: (x - 9).log() if is_exporting() else x),
        "losses are finite, but the loss is not a number",
    ),
    "a lost write": (
        lambda: between(loses_a_write, mean=nn.Buffer(torch.zeros(4))),
        "change of 'c.mean'",
    ),
    "a lost detach": (
        lambda: between(lambda m, x: x if is_exporting() else x.detach()),
        BACKWARD.format("a"),
    ),
    "a hook": (
        lambda: between(test_guard.hooks_an_activation),
        BACKWARD.format("c.a"),
    ),
    "a backward in NumPy": (
        lambda: between(lambda m, x: test_guard.ByNumpy.apply(x)),
        BACKWARD.format("a"),
    ),
    "gradients by frequency": (
        lambda: between(
            lambda m, x: m.a((x > 0).long()).sum(1),
            a=nn.Embedding(2, 4, scale_grad_by_freq=True),
        ),
        BACKWARD.format("c.a"),
    ),
}


def expect_stop(module, message):
    start, files = copy.deepcopy(module), os.listdir()
    with pytest.raises(InputError, match=f"(?s){message}.*rehearse=False"):
        train(module, pairs(), "mse", strict=False)
    expect_state(module, start, tolerance=0)
    assert set(os.listdir()) - {"cache"} == set(files)


@pytest.mark.full
@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize(
    "fault",
    [
        pytest.param(x, marks=[pytest.mark.full] * (x != "a carried tensor"))
        for x in FAULTS
    ],
)
def test_a_fault_is_found_without_the_guard(fault):
    random.seed(0)
    make, message = FAULTS[fault]
    expect_stop(make(), message)


def test_a_wrong_gradient_rule_is_found(monkeypatch):
    """This compiler takes the sine for its own derivative."""
    compiler = Path("c++").absolute()
    compiler.write_text(
        "#!/bin/sh\n"
        'for word; do case $word in *.cpp) sed -i "s/cos(/sin(/" "$word";; esac; done\n'
        f'exec {os.environ.get("CXX", "c++")} "$@"\n'
    )
    compiler.chmod(0o755)
    monkeypatch.setenv("CXX", str(compiler))
    expect_stop(between(lambda m, x: x.sin()), BACKWARD.format("a"))


def transformer():
    layer = nn.TransformerEncoderLayer(4, 2, 8, 0.3, batch_first=True)
    recurrent = nn.LSTM(4, 4, 2, dropout=0.3, batch_first=True)
    return Layers(lambda m, x: m.b(m.a(x))[0], a=layer, b=recurrent)


def under_autocast():
    return Layers(
        torch.autocast("cpu")(lambda m, x: m.b(m.a(x).relu()).float())
    )


def penalty_through_norms():
    def forward(m, x):
        return slope(m.a(x.requires_grad_()).sigmoid(), x)

    norms = nn.BatchNorm1d(4), nn.Dropout(0.3), nn.GroupNorm(2, 4)
    return Layers(forward, a=nn.Sequential(nn.Conv1d(4, 4, 1), *norms))


SOUND = {
    penalty_through_norms: lambda: torch.randn(4, 4, 5),
    modules.Noisy: lambda: torch.randn(4, 4),
    modules.Distributions: lambda: torch.randn(4, 4),
    modules.GradientModes: lambda: torch.randn(4, 4),
    modules.PartlyTrained: lambda: torch.randint(7, (4, 5)),
    transformer: lambda: torch.randn(4, 5, 4),
    under_autocast: lambda: torch.randn(4, 4),
}


@pytest.mark.parametrize(
    "make",
    [
        pytest.param(x, marks=[pytest.mark.full] * (x is not modules.Noisy))
        for x in SOUND
    ],
)
def test_no_false_alarm(make, capsys):
    export(make(), SOUND[make](), "model.onnx", strict=True, rehearse=True)
    assert capsys.readouterr().out.startswith(
        "rehearsed 2 steps and an evaluation"
    )
    assert sorted(os.listdir()) == ["model.onnx", "model.onnx.data"]


@pytest.mark.full
def test_a_pass_is_remembered(capsys):
    module, data = transformer(), list(map(tuple, torch.randn(8, 2, 5, 4)))
    for expected in "rehearsed 2 steps", "rehearsed before":
        train(module, data, "mse", precision="bf16", ranks=2)
        assert expected in capsys.readouterr().out


def test_a_step_beyond_the_budget_is_skipped(capsys):
    module = nn.Sequential(nn.Upsample(scale_factor=64), nn.Conv2d(1, 64, 301))
    export(module, torch.ones(1, 1, 16, 16), "model.onnx", rehearse=True)
    assert (
        "skipped, because a step would take one core" in capsys.readouterr().out
    )


def test_adam_may_turn_where_the_gradient_is_only_rounding():
    def after_adam(gradient, turned=()):
        weight = nn.Parameter(torch.zeros(4))
        weight.grad = torch.tensor(gradient)
        torch.optim.Adam([weight], 1e-3).step()
        weight.data[list(turned)] *= -1
        moments = {("w", "exp_avg"): 0.1 * weight.grad}
        return Outcome(
            [1], {"w": weight.grad}, {"w": weight.data}, 1e-3, moments
        )

    def errors(found):
        return [
            *unexplained(found, right, {"w": torch.zeros(4)}, lambda *_: right)
        ]

    right = after_adam([1, -2, 3, 1e-6])
    assert not errors(after_adam([1, -2, 3, -1e-6]))
    assert errors(after_adam([1, -2, 3, -1e-6], turned=[0])) == [
        Key("change", "w")
    ]
    assert Key("change", "w") in errors(after_adam([1, -2, -3, 1e-6]))
