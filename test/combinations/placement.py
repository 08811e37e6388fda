# ===- placement - which samples a plan keeps together ---------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Reads from the compiler's IR those decisions that change what is trained.

Gossip trains a replica on its own samples, and batch norm takes statistics of a
micro-batch or of a shard.
"""

import json
import re
from itertools import product
from math import prod
from pathlib import Path

import sequential
from spmd_ranks import cut_range, parse_layout


def fields(text, attribute):
    """The lists and words of #dist.ATTRIBUTE<name = value, ...>, or None."""
    found = re.search(rf"#dist\.{attribute}<([^>]*)>", text)
    return found and {
        name: json.loads(value) if value[0] in "[0123456789" else value
        for name, value in re.findall(r"(\w+) = (\[.*?\]|\w+)", found[1])
    }


class Placement:
    """`temps` is the folder of --save-temps."""

    def __init__(self, temps, batch):
        self.planned = Path(temps, "3-plan.mlir").read_text()
        partitioned = Path(temps, "4-spmd.mlir").read_text()
        self.grid = fields(self.planned, "grid")
        self.micro = fields(partitioned, "micro_steps")
        self.gossip = fields(self.planned, "gossip")
        self.step = self.planned[self.planned.index("func.func @step") :]
        # For each sample: its micro-step, and the coordinates of its shard.
        if self.micro:
            self.micro_step, self.places = self.deal()
        else:
            inputs = self.step[: self.step.index("\n")]
            cuts = [
                parse_layout(text).dims[0]
                for text in re.findall(r"#dist\.layout<[^>]*>", inputs)
            ]
            finest = max(cuts, key=lambda cut: len(cut[0]))
            self.micro_step = [0] * batch
            self.places = self.owners(batch, finest)

    def shards(self, axes):
        sizes = (range(self.grid[axis]) for axis in axes)
        return [dict(zip(axes, at, strict=True)) for at in product(*sizes)]

    def owners(self, size, cut):
        """The coordinates of the shard of each index of a dimension."""
        return [
            place
            for place in self.shards(cut[0])
            for _ in range(*cut_range(size, cut, self.grid.items(), place))
        ]

    def deal(self):
        """Micro-steps take consecutive samples, shard by shard."""
        shards = self.shards(self.micro["axes"])
        trips, sizes = self.micro["trips"], self.micro["sizes"]
        rounds = [
            [size * (trip < n) for size, n in zip(sizes, trips, strict=True)]
            for trip in range(max(trips))
        ]
        samples = [
            (step, place)
            for step, counts in enumerate([*rounds, self.micro["last"]])
            for place, count in zip(shards, counts, strict=True)
            for _ in range(count)
        ]
        return zip(*samples, strict=True)

    def replicas(self):
        """The samples of each replica."""
        return [
            [i for i, at in enumerate(self.places) if own.items() <= at.items()]
            for own in self.shards(self.gossip["axes"] if self.gossip else [])
        ]

    def outer_step(self):
        """Returns the last arguments of sequential.OuterSteps, or None."""
        found = re.search(
            r"outer = <lr = (\S+) : f64, (?:momentum = (\S+) )?", self.planned
        )
        if not found:
            return None
        every, delay = self.gossip.get("every", 1), self.gossip["delay"]
        # A run of a few steps chooses no momentum.
        return every, delay, float(found[1]), float(found[2] or 0)

    def mixing(self, step, name):
        """The groups of replicas that average a parameter in a step from 0."""
        if not self.gossip or self.outer_step():
            return []
        turn, phase = divmod(step, self.gossip.get("every", 1))
        line = rf'@"?{re.escape(name)}"? .*dist\.mix_phase = (\d+)'
        own = re.search(line, self.planned)
        if phase != (int(own[1]) if own else 0):
            return []
        count = prod(self.grid[axis] for axis in self.gossip["axes"])
        members = iter(range(count))
        nodes = [
            [next(members) for _ in range(size)]
            for size in self.gossip["nodes"]
        ]
        rounds = getattr(sequential, self.gossip["topology"])(nodes)
        return rounds[turn % len(rounds)]

    def local_shards(self, dim, size):
        """For each index of a dimension of batch norm's input, a name of the
        shard whose statistics are its own under --batch-norm local."""
        line = re.search(r"nn\.variance .*\blocal\b.*", self.step)[0]
        cut = re.search(
            rf"\bd{dim} = (\[.*?\]( by \d+)?( at \[.*?\])?)[,>]", line
        )
        cut = parse_layout(f"#dist.layout<[{cut[1] if cut else '[]'}]>").dims[0]
        if dim == 0 and self.micro:
            return [str([at.get(a) for a in cut[0]]) for at in self.places]
        return list(map(str, self.owners(size, cut)))
