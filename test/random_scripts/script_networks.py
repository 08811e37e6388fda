# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Builds a script's network, its loss and its step.

All activations are smooth, and no bias comes before a batch norm: Adam would
blow its gradient, which is only rounding, up to a whole step.
"""

import copy
import math

import torch
import torch.nn.functional as F
from script_rows import SIZE, fields_of
from torch import nn

WIDTH = 6
NORMS = {
    "": nn.Identity,
    "batch": nn.BatchNorm1d,
    "frozen_batch": nn.BatchNorm1d,
    "layer": nn.LayerNorm,
    "rms": nn.RMSNorm,
}


class Network(nn.Module):
    def __init__(self, f):
        super().__init__()
        self.kinds, self.fixes_norm = f.weights, f.norm == "frozen_batch"
        self.stem = (nn.Embedding if f.tokens else nn.Linear)(SIZE, WIDTH)
        self.first = nn.Linear(WIDTH, WIDTH, bias=f.norm != "batch")
        self.norm = NORMS[f.norm](WIDTH)
        self.second = nn.Linear(WIDTH, WIDTH)
        self.third = nn.Linear(WIDTH, WIDTH)
        self.head = nn.Linear(WIDTH, SIZE)
        self.gain = 1.0
        self.register_buffer("shift", torch.linspace(-0.2, 0.2, WIDTH))
        if "tied" in f.weights and f.tokens:
            self.head.weight = self.stem.weight
        elif "tied" in f.weights:
            self.second.weight = self.first.weight
        if "alias" in f.weights:
            self.third = self.second
        if "unused" in f.weights:
            self.unused = nn.Linear(WIDTH, 2)
        if "aside" in f.weights:
            self.aside = nn.Sequential(nn.Linear(WIDTH, 3), nn.BatchNorm1d(3))
        if "detached" in f.weights:
            self.gate = nn.Linear(WIDTH, WIDTH)
        self.stem.requires_grad_("frozen" not in f.weights)

    def train(self, mode=True):
        super().train(mode)
        self.norm.train(mode and not self.fixes_norm)
        return self

    def forward(self, x):
        hidden = self.stem(x).tanh()
        if not x.is_floating_point():
            is_word = (x > 0).unsqueeze(2)
            hidden = (hidden * is_word).sum(1) / is_word.sum(1)
        hidden = self.norm(self.first(hidden)).tanh()
        hidden = hidden + self.second(hidden + self.shift).tanh()
        if "aside" in self.kinds:
            self.aside(hidden)
        if "detached" in self.kinds:
            hidden = hidden * 2 * self.gate(hidden).sigmoid().detach()
        return self.head(hidden + self.gain * self.third(hidden).tanh())


class Criterion(nn.Module):
    """A loss with trained scales, or with a running centre."""

    def __init__(self, error, kind):
        super().__init__()
        self.error, self.kind = error, kind
        if kind == "scales":
            self.scales = nn.Parameter(torch.linspace(0.7, 1.3, SIZE))
        else:
            self.register_buffer("centre", torch.zeros(SIZE))

    def forward(self, output, target):
        if self.kind == "scales":
            return self.error(output * self.scales, target)
        loss = self.error(output - self.centre, target)
        self.centre = self.centre.lerp(output.detach().mean(0), 0.3)
        return loss


def teacher_of(network):
    teacher = copy.deepcopy(network).eval()
    with torch.no_grad():
        for each in teacher.parameters():
            each.add_(0.2 * torch.randn_like(each))
    return teacher


def loss_with_variable(error):
    """Returns a loss, and a function to get or set its closure variable."""
    penalty = 0.05

    def loss(output, target):
        return error(output, target) + penalty * output.square().mean()

    def variable(value=None):
        nonlocal penalty
        penalty = penalty if value is None else value
        return penalty

    return loss, variable


def step_of(f, model, loss, teacher):
    """Returns the function that the call gets as its step."""
    device, moves_teacher = f.device, f.closure == "moving_teacher"
    ramp = f.dice("ramp").pick(
        lambda done: min(1, done / 4),
        lambda done: max(0.2, 1 - done / 5),
        lambda done: 0.5 + 0.5 * math.cos(done / 2),
        lambda done: math.exp(-done / 3),
        lambda done: 1 / math.sqrt(done + 1),
        lambda done: torch.where(torch.as_tensor(done) % 2 == 0, 1.0, 0.25),
    )

    def compute(module, batch, strength):
        x, y = (each.to(device) for each in fields_of(batch))
        output = module(x)
        total = loss(output, y) + strength * 0.3 * output.tanh().square().mean()
        if teacher is None:
            return total
        with torch.no_grad():
            pairs = zip(teacher.parameters(), module.parameters(), strict=True)
            for old, new in pairs if moves_teacher else ():
                old.lerp_(new, 0.2)
            wanted = teacher(x)
        return total + 0.5 * F.mse_loss(output, wanted)

    if f.form == "step_of_batch":
        return lambda batch: compute(model, batch, 1)
    return {
        (): lambda module, batch: compute(module, batch, 1),
        ("step",): lambda module, batch, step: compute(
            module, batch, ramp(step)
        ),
        ("epoch",): lambda module, batch, epoch: compute(
            module, batch, ramp(epoch)
        ),
        ("step", "epoch"): lambda module, batch, step, epoch: compute(
            module, batch, ramp(step) * (1 + epoch)
        ),
    }[f.counters]
