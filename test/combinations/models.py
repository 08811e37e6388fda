# ===- models - three small models with the same module names --------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""A CNN, a causal transformer and a model with losses of its own.

All have the modules stem, blocks.0 (with norm, mix and out), dense and head, so
that one pattern serves for all. They are smooth, so that rounding flips nothing.
"""

import torch
import torch.nn.functional as F
from torch import nn

CLASSES, WIDTH, LENGTH = 7, 8, 6


class Block(nn.Module):
    def __init__(self, norm, mix, out):
        super().__init__()
        self.norm, self.mix, self.out = norm, mix, out

    def forward(self, x):
        return x + self.out(self.norm(self.mix(x)).tanh())


class Cnn(nn.Module):
    usual_loss, outputs = "--loss cross_entropy", ["logits"]

    def __init__(self):
        super().__init__()
        self.stem = nn.Conv2d(2, 4, 3, padding=1)
        norm = nn.BatchNorm2d(4)
        norm.running_mean.normal_(0, 0.2)
        norm.running_var.uniform_(0.5, 1.5)
        mix = nn.Conv2d(4, 4, 3, padding=1, bias=False)
        self.blocks = nn.Sequential(Block(norm, mix, nn.Conv2d(4, 4, 1)))
        self.dense = nn.Linear(4 * 3 * 2, WIDTH)
        self.drop = nn.Dropout(0.1)
        self.head = nn.Linear(WIDTH, CLASSES)

    def forward(self, x):
        x = F.avg_pool2d(self.blocks(self.stem(x)), 2).flatten(1)
        return {"logits": self.head(self.drop(self.dense(x).tanh()))}

    @staticmethod
    def inputs(samples):
        return {"x": torch.randn(samples, 2, LENGTH, 4)}


class AttentionBlock(Block):
    def forward(self, x):
        heads = self.mix(self.norm(x)).unflatten(-1, (6, -1)).transpose(1, 2)
        attended = F.scaled_dot_product_attention(
            *heads.chunk(3, 1), dropout_p=0.1 * self.training, is_causal=True
        )
        return x + self.out(attended.transpose(1, 2).flatten(2))


class Transformer(nn.Module):
    usual_loss, outputs = "--loss causal_lm", ["logits"]

    def __init__(self):
        super().__init__()
        self.stem = nn.Embedding(CLASSES, WIDTH)
        nn.init.normal_(self.stem.weight, 0, 0.3)
        mix, out = nn.Linear(WIDTH, 3 * WIDTH), nn.Linear(WIDTH, WIDTH)
        self.blocks = nn.Sequential(
            AttentionBlock(nn.LayerNorm(WIDTH), mix, out)
        )
        self.dense = nn.Linear(WIDTH, WIDTH)
        self.head = nn.Linear(WIDTH, CLASSES, bias=False)
        self.head.weight = self.stem.weight

    def forward(self, input_ids):
        x = self.blocks(self.stem(input_ids))
        return {"logits": self.head(x + F.gelu(self.dense(x)))}

    @staticmethod
    def inputs(samples):
        return {"input_ids": torch.randint(CLASSES, (samples, LENGTH))}


class OwnLoss(nn.Module):
    """Tags sequences, and embeds pairs of them with one encoder."""

    usual_loss = "--loss output:counted"
    outputs = ["logits", "counted", "means", "in_batch", "symmetric"]

    def __init__(self):
        super().__init__()
        self.stem = nn.Linear(3, WIDTH)
        mix, out = nn.Linear(WIDTH, WIDTH), nn.Linear(WIDTH, WIDTH)
        self.blocks = nn.Sequential(Block(nn.LayerNorm(WIDTH), mix, out))
        self.drop = nn.Dropout(0.1)
        self.dense = nn.Linear(WIDTH, WIDTH)
        self.head = nn.Linear(WIDTH, CLASSES)

    def encode(self, x):
        return self.dense(self.drop(self.blocks(self.stem(x))).tanh())

    def forward(self, query, document, tags):
        hidden = self.encode(query)
        logits = self.head(hidden)
        a, b = hidden.mean(1), self.encode(document).mean(1)
        own = torch.arange(a.shape[0])
        scores = 5 * F.normalize(a) @ F.normalize(b).T
        return {
            "logits": logits,
            "counted": F.cross_entropy(logits.flatten(0, 1), tags.flatten()),
            "means": F.mse_loss(a, b) + logits.square().mean() / 2,
            "in_batch": F.cross_entropy(a @ b.T, own),
            "symmetric": F.cross_entropy(scores, own)
            + F.cross_entropy(scores.T, own),
        }

    @staticmethod
    def inputs(samples):
        query, document = torch.randn(2, samples, LENGTH, 3)
        tags = torch.randint(CLASSES, (samples, LENGTH))
        tags[::3, 2:] = -100
        return {"query": query, "document": document, "tags": tags}


MODELS = {"cnn": Cnn, "transformer": Transformer, "own": OwnLoss}
