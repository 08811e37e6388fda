# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains a GAN that draws points on a ring.

It also keeps a moving average of the generator's weights. This is an ordinary
PyTorch script except for the call of partita_torch.compile, which --eager
leaves out.
"""

import argparse
import copy
import math

import partita_torch
import torch
import torch.nn.functional as F
from torch import nn, optim

BATCH, NOISE, WIDTH = 256, 8, 64


def network(inputs: int, outputs: int) -> nn.Module:
    return nn.Sequential(
        nn.Linear(inputs, WIDTH),
        nn.LeakyReLU(0.2),
        nn.Linear(WIDTH, WIDTH),
        nn.LeakyReLU(0.2),
        nn.Linear(WIDTH, outputs),
    )


def points_on_ring(count: int) -> torch.Tensor:
    angles = 2 * math.pi * torch.rand(count)
    ring = torch.stack([angles.cos(), angles.sin()], 1)
    return ring + 0.03 * torch.randn(count, 2)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steps", type=int, default=2000)
    parser.add_argument("--eager", action="store_true", help="train in PyTorch")
    parser.add_argument("--target", choices=["cpu", "cuda"], default="cpu")
    given = parser.parse_args()
    torch.set_default_device(given.target)
    torch.manual_seed(0)
    generator, critic = network(NOISE, 2), network(2, 1)
    average = copy.deepcopy(generator).requires_grad_(False)
    of_generator = optim.Adam(generator.parameters(), 1e-3, (0.5, 0.999))
    of_critic = optim.Adam(critic.parameters(), 2e-3, (0.5, 0.999))

    def step(real: torch.Tensor) -> torch.Tensor:
        fake = generator(torch.randn(len(real), NOISE))
        of_critic.zero_grad()
        F.softplus(-critic(real)).mean().backward()
        F.softplus(critic(fake.detach())).mean().backward()
        of_critic.step()

        of_generator.zero_grad()
        loss = F.softplus(-critic(fake)).mean()
        loss.backward()
        of_generator.step()

        with torch.no_grad():
            pairs = zip(
                average.parameters(), generator.parameters(), strict=True
            )
            for old, new in pairs:
                old.lerp_(new, 0.01)
        return loss

    if not given.eager:
        step = partita_torch.compile(step)

    for done in range(1, given.steps + 1):
        loss = step(points_on_ring(BATCH))
        if done % 500 == 0 or done == given.steps:
            radii = average(torch.randn(1000, NOISE)).norm(dim=1)
            gap = (radii - 1).abs().mean()
            print(
                f"step {done}: loss {loss.item():.3f}, off the ring by {gap:.3f}"
            )


if __name__ == "__main__":
    main()
