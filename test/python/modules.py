# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Modules that hold what PyTorch's exporter loses by default."""

import torch
from torch import nn


class PartlyTrained(nn.Module):
    """Every way to keep a gradient from a tensor, and a tied weight."""

    def __init__(self):
        super().__init__()
        self.embed = nn.Embedding(7, 4, padding_idx=0)
        self.register_buffer("position", torch.randn(5, 4))
        self.frozen = nn.Linear(4, 4).requires_grad_(False)
        self.teacher = nn.Linear(4, 4)
        self.detached = nn.Linear(4, 4)
        self.unused = nn.Linear(4, 4)
        self.norm = nn.BatchNorm1d(5)
        self.head = nn.Linear(4, 7)
        self.head.weight = self.embed.weight

    def forward(self, tokens):
        x = self.frozen(self.embed(tokens) + self.position)
        with torch.no_grad():
            hint = self.teacher(x)
        x = self.norm(x + hint + self.detached(x).detach())
        return self.head(x.tanh().mean(1))


class Dropouts(nn.Module):
    """Each kind of dropout as an output of its own, for inputs [n, c, h, w]."""

    def forward(self, x):
        rate = 0.25 if self.training else 0.0
        attend = nn.functional.scaled_dot_product_attention
        keep = x.new_empty(x.shape[0], 1, 1, 1).bernoulli_(1 - rate)
        return {
            "plain": nn.functional.dropout(x, rate),
            "attention": attend(x, x, x, dropout_p=rate),
            "channel": nn.functional.dropout2d(x, rate),
            "depth": x * keep.div_(1 - rate),
        }
