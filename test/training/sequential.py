# ===- sequential - decentralized training in plain PyTorch ---------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Wang et al., ICLR 2025, as extended in docs/reference/slow-networks.md.

It shares no code with the compiler, and computes in double precision.
"""

import copy
import math
from itertools import islice

import torch
import torch.nn.functional as F

# The first steps are lr g / (|g| + eps). With the default of 1e-8, that magnifies
# the rounding of a gradient near zero beyond any tolerance.
EPS = 1e-4


class AccumAdam(torch.optim.Optimizer):
    def __init__(self, parameters, lr, weight_decay, window, decoupled):
        super().__init__(parameters, {})
        self.lr, self.decay = lr, weight_decay
        self.window, self.decoupled, self.steps = window, decoupled, 0

    @torch.no_grad()
    def step(self, b1=0.9, b2=0.999, eps=EPS):
        self.steps += 1
        k = math.ceil(self.steps / self.window)
        for x in self.param_groups[0]["params"]:
            M, V, A = self.state.get(x, (0, 0, 0))
            g = x.grad if self.decoupled else x.grad + self.decay * x
            if self.decoupled:
                x *= 1 - self.lr * self.decay
            A = A + g / self.window
            m = (b1 * M + (1 - b1) * g) / (1 - b1**k)
            v = (b2 * V + (1 - b2) * g**2) / (1 - b2**k)
            x -= self.lr * m / (v.sqrt() + eps)
            if self.steps % self.window == 0:
                M, V, A = b1 * M + (1 - b1) * A, b2 * V + (1 - b2) * A**2, 0
            self.state[x] = M, V, A


# The flags of each optimizer, and its twin.
ADAM = f"--lr 0.01 --weight-decay 0.1 --eps {EPS}"
OPTIMIZERS = {
    "sgd": (
        "--lr 0.1 --momentum 0.5 --weight-decay 0.1",
        lambda p: torch.optim.SGD(p, 0.1, momentum=0.5, weight_decay=0.1),
    ),
    "adam": (
        ADAM,
        lambda p: torch.optim.Adam(p, 0.01, weight_decay=0.1, eps=EPS),
    ),
    "adamw": (
        ADAM,
        lambda p: torch.optim.AdamW(p, 0.01, weight_decay=0.1, eps=EPS),
    ),
    "accum_adam": (ADAM, lambda p: AccumAdam(p, 0.01, 0.1, 4, False)),
    "accum_adamw": (
        f"{ADAM} --accum-window 3",
        lambda p: AccumAdam(p, 0.01, 0.1, 3, True),
    ),
}


# A topology maps the replicas of each node to the rounds of a period. A round
# is a list of groups; a replica that is in none stays as it is.


def complete(nodes):
    return [[sum(nodes, [])]]


def ring(nodes):
    n = sum(map(len, nodes))
    last = n if n % 2 == 0 else n - 1
    return [
        [[i, (i + 1) % n] for i in range(first, last, 2)] for first in (0, 1)
    ]


def hypercube(n):
    """For each dimension, the pairs of corners below n."""
    return [
        [[i, i ^ 2**r] for i in range(n) if i < i ^ 2**r < n]
        for r in range(math.ceil(math.log2(n)))
    ]


def exp(nodes):
    return hypercube(sum(map(len, nodes))) or [[]]


def aer(nodes):
    rounds, counted = [], 0
    for pairs in hypercube(len(nodes)):
        for parity in (1, 0):
            merged = [
                p for k, p in enumerate(pairs, counted) if k % 2 == parity
            ]
            busy = sum(merged, [])
            rounds.append(
                [nodes[a] + nodes[b] for a, b in merged]
                + [node for j, node in enumerate(nodes) if j not in busy]
            )
        counted += len(pairs)
    return rounds or complete(nodes)


def phases_of(parameters, every):
    """The phase of each parameter: largest first, to the lightest phase."""
    loads, phases = [0] * every, {}
    for name in sorted(parameters, key=lambda n: -parameters[n].numel()):
        phases[name] = loads.index(min(loads))
        loads[phases[name]] += parameters[name].numel()
    return phases


def samples_of(shares, sizes):
    """For each replica, the samples of its micro-steps. Those take consecutive
    samples of the batch, and the last takes what all replicas have left."""
    left, samples = list(shares), [[] for _ in shares]
    rows = iter(range(sum(shares)))
    while busy := [i for i, size in enumerate(sizes) if left[i] > size]:
        for i in busy:
            samples[i].append(list(islice(rows, sizes[i])))
            left[i] -= sizes[i]
    for parts, count in zip(samples, left, strict=True):
        parts.append(list(islice(rows, count)))
    return samples


class Replicas:
    """One copy of `model` for each of the `shares` of a batch."""

    def __init__(
        self, model, optimizer, shares, rounds, every=1, clip=None, micro=None
    ):
        self.models = [copy.deepcopy(model).double() for _ in shares]
        make = OPTIMIZERS[optimizer][1]
        self.optimizers = [make(m.parameters()) for m in self.models]
        self.samples = samples_of(shares, micro or shares)
        self.batch, self.rounds = sum(shares), rounds
        self.every, self.clip = every, clip
        self.phases = phases_of(dict(model.named_parameters()), every)
        self.losses, self.norms = [], []

    def train(self, x, labels, steps):
        x = x.double() if x.is_floating_point() else x
        batches = list(
            zip(x.split(self.batch), labels.split(self.batch), strict=True)
        )
        for step in range(steps):
            self.losses.append(self.backward(*batches[step % len(batches)]))
            self.mix(step)
            for optimizer in self.optimizers:
                optimizer.step()
        return self

    def backward(self, x, labels):
        """Takes the gradients at the unmixed parameters; returns the loss."""
        total, counted = 0, (labels != -100).sum()
        for model, parts in zip(self.models, self.samples, strict=True):
            model.zero_grad()
            outputs = torch.cat([model(x[part]) for part in parts])
            targets = labels[sum(parts, [])]
            loss = F.cross_entropy(outputs, targets, reduction="sum")
            (len(self.models) * loss / counted).backward()
            total += (loss / counted).item()
            if self.clip:
                self.norms.append(
                    torch.nn.utils.clip_grad_norm_(
                        model.parameters(), self.clip
                    )
                )
        return total

    @torch.no_grad()
    def mix(self, step):
        turn, phase = divmod(step, self.every)
        for group in self.rounds[turn % len(self.rounds)]:
            for name in (n for n, p in self.phases.items() if p == phase):
                members = [self.models[i].get_parameter(name) for i in group]
                mean = sum(members) / len(members)
                for member in members:
                    member.copy_(mean)

    def average(self):
        """A model with the mean of the parameters and of the statistics."""
        states = [model.state_dict() for model in self.models]
        model = copy.deepcopy(self.models[0])
        model.load_state_dict(
            {k: sum(s[k] for s in states) / len(states) for k in states[0]}
        )
        return model

    def spread(self):
        """The consensus distance."""
        flatten = torch.nn.utils.parameters_to_vector
        x = torch.stack([flatten(m.parameters()) for m in self.models])
        return x.var(0, correction=0).sum().sqrt().item()
