# ===- dice.py - seeded choices --------------------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""A random generator with the kinds of draws that networks and plans need."""

import random

import torch


class Dice(random.Random):
    def pick(self, *choices):
        return self.choice(choices)

    def chance(self, probability):
        return self.random() < probability

    def weighted(self, weights):
        return self.choices(list(weights), list(weights.values()))[0]

    def some(self, items, probability):
        return [item for item in items if self.chance(probability)]

    def parts(self, total, count):
        cuts = sorted(self.sample(range(1, total), count - 1))
        return [
            end - begin
            for begin, end in zip([0] + cuts, cuts + [total], strict=True)
        ]

    def tensors(self):
        return torch.Generator().manual_seed(self.getrandbits(32))
