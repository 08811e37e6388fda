# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Methods from papers follow a PyTorch loop on two ranks, through a kill."""

import copy
import itertools
import math
import subprocess
import threading
import time
from pathlib import Path

import peft
import psutil
import pytest
import torch
import transformers
from reference import uniform
from steps import expect_state, loop, losses_of, train
from torch import nn
from torch.nn import functional as F

pytestmark = pytest.mark.full
STEPS, BATCH = 50, 8


def mlp(*widths):
    layers = [
        [nn.Linear(*each), nn.Tanh()] for each in itertools.pairwise(widths)
    ]
    return nn.Sequential(*sum(layers, [])[:-1])


class MoCo(nn.Module):
    """He et al., Momentum Contrast, CVPR 2020, algorithm 1."""

    def __init__(self):
        super().__init__()
        convolution = (
            nn.Conv2d(1, 4, 3, bias=False),
            nn.BatchNorm2d(4),
            nn.GELU(),
        )
        self.query = nn.Sequential(*convolution, nn.Flatten(), mlp(64, 16, 8))
        self.key = copy.deepcopy(self.query).requires_grad_(False)
        self.queue = nn.Buffer(F.normalize(torch.randn(8, 32), dim=0))
        self.oldest = nn.Buffer(torch.zeros(1, dtype=torch.long))

    @staticmethod
    def sample():
        image = torch.randn(1, 6, 6)
        return [image + 0.3 * torch.randn(1, 6, 6) for _ in range(2)], 0

    def step(self, batch):
        (first, second), _ = batch
        q = F.normalize(self.query(first))
        with torch.no_grad():
            for k, new in zip(
                self.key.parameters(), self.query.parameters(), strict=True
            ):
                k.data = 0.9 * k.data + 0.1 * new.data
            order = torch.randperm(len(second))
            k = F.normalize(self.key(second[order]))[order.argsort()]
        logits = torch.cat([(q * k).sum(1, True), q @ self.queue.clone()], 1)
        start = int(self.oldest)
        self.queue[:, start : start + len(k)] = k.T
        self.oldest[0] = (start + len(k)) % self.queue.shape[1]
        return F.cross_entropy(
            logits / 0.2, torch.zeros(len(k), dtype=torch.long)
        )


class Vae(nn.Module):
    """Kingma and Welling, Auto-Encoding Variational Bayes, ICLR 2014."""

    def __init__(self):
        super().__init__()
        self.encoder, self.decoder = mlp(12, 16, 6), mlp(3, 16, 12)

    @staticmethod
    def sample():
        return (torch.arange(12) < torch.randint(12, ())).float()

    def step(self, x):
        mean, log_variance = self.encoder(x).chunk(2, 1)
        logits = self.decoder(
            mean + (log_variance / 2).exp() * torch.randn_like(mean)
        )
        error = F.binary_cross_entropy_with_logits(logits, x, reduction="none")
        divergence = (mean**2 + log_variance.exp() - 1 - log_variance) / 2
        return (error.sum(1) + divergence.sum(1)).mean()


class Burgers(nn.Module):
    """Raissi et al., Physics-informed neural networks, 2019."""

    def __init__(self):
        super().__init__()
        self.net = mlp(2, 16, 16, 1)

    @staticmethod
    def sample():
        return dict(t=torch.rand(1), x=2 * torch.rand(1) - 1)

    def step(self, batch):
        def u_at(t, x):
            return self.net(torch.cat([t, x], 1))

        t, x = (batch[name].requires_grad_() for name in "tx")
        u = u_at(t, x)
        u_t, u_x = torch.autograd.grad(u.sum(), (t, x), create_graph=True)
        (u_xx,) = torch.autograd.grad(u_x.sum(), x, create_graph=True)
        residual = u_t + u * u_x - 0.01 / math.pi * u_xx
        start = u_at(0 * t, x) + torch.sin(math.pi * x)
        return (residual**2 + start**2 + u_at(t, x.sign()) ** 2).mean()


def draws_of_the_program():
    """Returns a stand-in for randn_like, to be called once in each step."""
    steps = itertools.count(1)

    def draw(like):
        step = next(steps)
        a, b = (uniform(like.numel(), stream, step) for stream in (0, 1))
        normal = (-2 * (1 - a).log()).sqrt() * (2 * math.pi * b).cos()
        return normal.float().view_as(like)

    return draw


def kill_at_a_checkpoint(processes):
    while not list(Path().glob("*.run/checkpoints/step-*0")):
        time.sleep(0.1)
    launcher = psutil.Process(processes[-1].pid)
    for each in launcher, *launcher.children():
        each.kill()


@pytest.mark.parametrize("kind", [MoCo, Vae, Burgers])
def test_fifty_steps_through_a_kill(kind, monkeypatch, capsys):
    samples = [kind.sample() for _ in range(STEPS * BATCH)]
    barrier = Path("barrier").absolute()

    class Data:
        def __len__(self):
            return len(samples)

        def __getitem__(self, index):
            while index == 30 * BATCH and barrier.exists():
                time.sleep(0.1)
            return samples[index]

    class Recorded(subprocess.Popen):
        def __init__(self, *arguments, **options):
            super().__init__(*arguments, **options)
            if options.get("start_new_session"):
                processes.append(self)

    ours, processes = kind(), []
    theirs = copy.deepcopy(ours)
    with monkeypatch.context() as patch:
        patch.setattr(torch, "randn_like", draws_of_the_program())
        expected = loop(theirs, samples, kind.step, BATCH, rate=0.03)
    options = dict(
        step=kind.step, batch=BATCH, lr=0.03, ranks=2, checkpoint_every=20
    )
    barrier.touch()
    monkeypatch.setattr(subprocess, "Popen", Recorded)
    threading.Thread(
        target=kill_at_a_checkpoint, args=[processes], daemon=True
    ).start()
    with pytest.raises(RuntimeError, match="ended with -9"):
        train(ours, Data(), **options)
    assert "rehearsed 2 steps" in capsys.readouterr().out
    barrier.unlink()
    result = train(ours, Data(), **options)
    assert "resumed" in capsys.readouterr().out
    assert losses_of(result) == pytest.approx(expected, rel=1e-4)
    expect_state(ours, theirs, tolerance=1e-4)


def test_bert_under_peft_on_sentence_pairs(capsys):
    name = "google-bert/bert-base-uncased"
    bert = transformers.AutoModelForSequenceClassification.from_pretrained(
        name, hidden_dropout_prob=0.0, attention_probs_dropout_prob=0.0
    )
    ours = peft.get_peft_model(bert, peft.LoraConfig(task_type="SEQ_CLS"))
    tokenizer = transformers.AutoTokenizer.from_pretrained(name)
    things = "a cat,an old dog,rain,the train,a red apple,snow,two birds".split(
        ","
    )
    data = [
        {
            key: torch.tensor(value)
            for key, value in tokenizer(
                f"We saw {a}.",
                f"There was {b}.",
                padding="max_length",
                max_length=16,
            ).items()
        }
        | {"labels": int(a <= b)}
        for a, b in itertools.product(things, repeat=2)
    ][:40]
    theirs = copy.deepcopy(ours).train()
    expected = loop(theirs, data, lambda m, batch: m(**batch).loss, rate=0.003)
    result = train(ours, data, "output:loss", lr=0.003, ranks=2)
    assert "rehearsed 2 steps" in capsys.readouterr().out
    assert losses_of(result) == pytest.approx(expected, rel=1e-4)
    expect_state(ours, theirs)
