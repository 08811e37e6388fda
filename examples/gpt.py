# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains a small GPT with Muon and AdamW on a stream of Python's own manual.

It is an ordinary PyTorch script but for one call; --loop runs what that replaces.
"""

import argparse
import itertools
import pydoc_data.topics
from collections.abc import Iterator
from typing import Any

import partita_torch
import torch
import torch.nn.functional as F
from torch import nn, optim
from torch.utils.data import DataLoader, IterableDataset

CONTEXT, HEAD = 128, 32


class Block(nn.Module):  # type: ignore[misc]
    def __init__(self, width: int) -> None:
        super().__init__()
        self.norm1, self.norm2 = nn.LayerNorm(width), nn.LayerNorm(width)
        self.qkv = nn.Linear(width, 3 * width, bias=False)
        self.out = nn.Linear(width, width, bias=False)
        self.up = nn.Linear(width, 4 * width, bias=False)
        self.down = nn.Linear(4 * width, width, bias=False)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        parts = self.qkv(self.norm1(x)).chunk(3, -1)
        q, k, v = (
            each.unflatten(-1, (-1, HEAD)).transpose(1, 2) for each in parts
        )
        mixed = F.scaled_dot_product_attention(q, k, v, is_causal=True)
        x = x + self.out(mixed.transpose(1, 2).flatten(2))
        return x + self.down(F.gelu(self.up(self.norm2(x))))


class Gpt(nn.Module):  # type: ignore[misc]
    def __init__(self, width: int, depth: int) -> None:
        super().__init__()
        self.tokens = nn.Embedding(256, width)
        self.positions = nn.Parameter(torch.randn(CONTEXT, width) / 4)
        self.blocks = nn.Sequential(*(Block(width) for _ in range(depth)))
        self.head = nn.Sequential(nn.LayerNorm(width), nn.Linear(width, 256))

    def forward(self, tokens: torch.Tensor) -> torch.Tensor:
        return self.head(self.blocks(self.tokens(tokens) + self.positions))


class Windows(IterableDataset):  # type: ignore[misc]
    """Yields windows of bytes at random places, without end."""

    def __iter__(self) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
        text = " ".join(" ".join(pydoc_data.topics.topics.values()).split())
        data = torch.tensor(list(text.encode()))
        draws = torch.Generator().manual_seed(0)
        while True:
            at = int(torch.randint(len(data) - CONTEXT, (), generator=draws))
            yield data[at : at + CONTEXT], data[at + 1 : at + 1 + CONTEXT]


def step(model: Gpt, batch: list[torch.Tensor]) -> torch.Tensor:
    tokens, targets = batch
    return F.cross_entropy(model(tokens).flatten(0, 1), targets.flatten())


def optimizers_for(model: Gpt, steps: int) -> tuple[list[Any], list[Any]]:
    matrices = [each for each in model.blocks.parameters() if each.dim() == 2]
    others = [each for each in model.parameters() if each not in set(matrices)]
    optimizers = [optim.Muon(matrices, 0.02), optim.AdamW(others, 0.003)]

    def factor(done: int) -> float:
        return min((done + 1) / 5, 1, 3 * (1 - done / steps))

    return optimizers, [
        optim.lr_scheduler.LambdaLR(x, factor) for x in optimizers
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steps", type=int, default=100)
    parser.add_argument("--loop", action="store_true", help="train in PyTorch")
    parser.add_argument("--target", choices=["cpu", "cuda"], default="cpu")
    given = parser.parse_args()
    torch.manual_seed(0)
    model, loader = Gpt(width=64, depth=2), DataLoader(Windows(), batch_size=16)
    optimizers, schedulers = optimizers_for(model, given.steps)

    if given.loop:
        for batch in itertools.islice(loader, given.steps):
            model.zero_grad()
            step(model, batch).backward()
            nn.utils.clip_grad_norm_(model.parameters(), 1.0)
            for each in optimizers + schedulers:
                each.step()
    else:
        partita_torch.train(
            model,
            loader,
            step=step,
            optimizer=optimizers,
            scheduler=schedulers,
            steps=given.steps,
            clip_norm=1.0,
            target=given.target,
        )
    print(
        f"loss of the first batch: {step(model, next(iter(loader))).item():.3f}"
    )


if __name__ == "__main__":
    main()
