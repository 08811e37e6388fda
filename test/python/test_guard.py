# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The export names what a graph cannot keep, and leaves the user's objects alone."""

import itertools
import random
import re
import types
import warnings

import numpy as np
import pytest
import torch
import transformers
from harness import run
from partita_torch import InputError, export
from partita_torch.exporting.snapshot import Snapshot
from steps import Layers
from torch import nn

CALLS = 0


def counts(m, x):
    m.done += 1
    return m.a(x) if m.done < 1000 else m.b(x)


def counts_globally(m, x):
    global CALLS
    CALLS += 1
    return m.a(x) * CALLS


def cools(m, x):
    m.settings.heat *= 0.9
    return m.a(x) / m.settings.heat


def carries(m, x):
    m.hidden = m.a(x + m.hidden).detach()
    return m.b(m.hidden)


def remembers(m, x):
    m.bank.append(x)
    return m.a(torch.cat(m.bank).mean(0) + x)


def initialises(m, x):
    if not m.ready:
        m.a.bias.data.copy_(-x.mean(0))
        m.ready = True
    return m.a(x)


def hooks_an_activation(m, x):
    (y := m.a(x)).register_hook(torch.neg)
    return y


def hooked(register):
    module = Layers()
    register(module)
    return module


class ByNumpy(torch.autograd.Function):
    forward = staticmethod(lambda _, x: x.clone())
    backward = staticmethod(lambda _, g: torch.tensor(-g.numpy()))


class BeyondOnnx(ByNumpy):
    backward = staticmethod(lambda _, g: g.digamma())


OMISSIONS = {
    "'random' draws @random.random": lambda: Layers(
        lambda m, x: m.a(x) * random.random()
    ),
    "'numpy.random' draws @rand": lambda: Layers(
        lambda m, x: m.a(x) * np.random.rand()
    ),
    "'rng' draws @rng.random": lambda: Layers(
        lambda m, x: m.a(x) * m.rng.random(), rng=np.random.default_rng(0)
    ),
    "without a seed draws @default_rng": lambda: Layers(
        lambda m, x: m.a(x) * np.random.default_rng().random()
    ),
    "'done' changes @done .= 1": lambda: Layers(counts, done=0),
    "'CALLS' changes @CALLS .= 1": lambda: Layers(counts_globally),
    "'settings.heat' changes @0.9": lambda: Layers(
        cools, settings=types.SimpleNamespace(heat=1)
    ),
    "'hidden' changes @detach": lambda: Layers(carries, hidden=torch.zeros(4)),
    "'bank.0.' changes @append": lambda: Layers(remembers, bank=[]),
    "'ready' changes @True": lambda: Layers(initialises, ready=False),
    "manual_seed.3. @randn": lambda: Layers(
        lambda m, x: m.a(x) + torch.randn(4, generator=torch.manual_seed(3))
    ),
    "gradient hook @torch.neg": lambda: Layers(hooks_an_activation),
    "hook on 'a.bias' @register_hook": lambda: hooked(
        lambda m: m.a.bias.register_hook(lambda g: -g)
    ),
    "hook on 'b' @backward_hook": lambda: hooked(
        lambda m: m.b.register_full_backward_hook(lambda *_: None)
    ),
    "scale_grad_by_freq @argmax": lambda: Layers(
        lambda m, x: m.a(x.argmax(1)),
        a=nn.Embedding(4, 4, scale_grad_by_freq=True),
    ),
    "custom ByNumpy @numpy": lambda: Layers(lambda m, x: ByNumpy.apply(m.a(x))),
    "custom BeyondOnnx @digamma": lambda: Layers(
        lambda m, x: BeyondOnnx.apply(m.a(x))
    ),
}


@pytest.mark.parametrize("words", OMISSIONS)
def test_an_omission_has_a_name_and_a_line(words, capsys):
    module = OMISSIONS[words]()
    message = words.replace("@", r".*at test_guard.py:\d+ \(`.*")
    before = Snapshot({"": module})
    export(module, torch.randn(2, 4), "model.onnx", strict=False)
    assert re.search(f"note: .*{message}", capsys.readouterr().err)
    assert not Snapshot({"": module}).changes_since(before)
    said = run("partita lint model.onnx --batch 2 --strict", status=1)
    assert re.search(message, said)


def test_a_strict_export_writes_nothing(tmp_path):
    module = Layers(counts, done=0)
    with pytest.raises(InputError, match="register_buffer"):
        export(module, torch.randn(2, 4), "new/model.onnx")
    assert module.done == 0 and not list(tmp_path.iterdir())


def test_a_written_tensor_needs_an_owner():
    module = Layers(lambda m, x: m.a(x) - m.sum.add_(x[0]), sum=torch.zeros(4))
    with pytest.raises(InputError, match=r"m.sum.add_.*register_buffer"):
        export(module, torch.ones(2, 4), "model.onnx")
    assert not module.sum.any()


def test_caches_and_records_are_no_omissions():
    features = []

    def forward(m, x):
        if m.length < x.shape[1]:
            m.length = x.shape[1]
            m.register_buffer("angles", torch.zeros(m.length), persistent=False)
            m.angles[::2] = torch.tensor([1.0, 2.0])
        m.shape, m.last = x.shape, m.a(x.float())
        order = np.random.RandomState(0).permutation(4).tolist()
        return m.b(features[-1])[:, order] + m.angles.to(x)

    module = Layers(
        forward, length=1, angles=nn.Buffer(torch.zeros(1), persistent=False)
    )
    module.a.register_forward_hook(lambda _, __, y: features.append(y))
    with warnings.catch_warnings(action="error", category=UserWarning):
        export(module, torch.randn(2, 4), "model.onnx")
    assert not features and not hasattr(module, "last")
    assert module.length == len(module.angles) == 1


def test_hidden_states_survive_an_export():
    sizes = dict(hidden_size=8, intermediate_size=8, image_size=4, patch_size=2)
    config = transformers.ViTConfig(
        num_hidden_layers=2, num_attention_heads=2, **sizes
    )
    module = Layers(
        lambda m, x: m.a(x, output_hidden_states=True).hidden_states,
        a=transformers.ViTModel(config),
    )
    export(module, x := torch.randn(2, 3, 4, 4), "model.onnx", strict=True)
    assert len(module(x)) == 3


def halving():
    value = 1.0
    while True:
        value /= 2
        yield value


def in_rounds(values):
    while True:
        yield from values


def after_a_round(values):
    return itertools.islice(itertools.cycle(values), len(values), None)


ITERATORS = {
    "count": itertools.count,
    "list": lambda: iter([1.0] * 50),
    "generator": halving,
    "rounds": lambda: in_rounds(torch.arange(50.0)),
    "cycle": lambda: after_a_round([1.0, 1.0, 1.0, 2.0]),
    "map": lambda: map(float, range(50)),
    "loader": lambda: iter(torch.utils.data.DataLoader(torch.arange(50.0))),
}


@pytest.mark.parametrize("kind", ITERATORS)
def test_a_step_must_not_take_from_an_iterator(kind):
    module = Layers(lambda m, x: m.a(x) * next(m.rates), rates=ITERATORS[kind]())
    with pytest.raises(InputError, match=r"'rates' changes from step to step"):
        export(module, torch.randn(2, 4), "model.onnx", strict=True)


def test_an_iterator_that_rests_is_no_omission():
    rests = {kind: make() for kind, make in ITERATORS.items()}
    module = Layers(lambda m, x: m.a(x), rests=rests)
    export(module, torch.randn(2, 4), "model.onnx", strict=True)
    assert next(rests["count"]) == 0
