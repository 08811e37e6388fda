# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Has modules whose code looks at values. Each maps [batch, 4] to the same."""

import torch
from scipy.optimize import linear_sum_assignment
from steps import Layers
from torch.nn import functional as F

import partita_torch


def tokens(m, x):
    """Returns [batch, 4, 4]."""
    return m.a(x[:, :, None] * x[:, None]).tanh()


def larger_half(x):
    return x > x.sort(1)[0][:, 1:2]


def checks_of_health():
    def forward(m, x):
        assert x.max() < 50 and not (x < -50).any()
        y = m.a(x)
        if not torch.isfinite(y).all() or y.isnan().any().item():
            y = y.clamp(-1, 1)
        if m.training and torch.equal(x, x + 1):
            y = -y
        if not m.training and torch.allclose(x, x + 1e-9):
            y = 2 * y
        return m.b(y)

    return Layers(forward)


def sizes_from_constants():
    def forward(m, x):
        shapes = torch.tensor([[1, 1], [0, 3]])
        shapes[1, 0] += 1
        parts = m.a(x).split(shapes.prod(1).tolist(), 1)
        y = torch.cat(
            [
                p.view(-1, h, w).flatten(1) * torch.linspace(1, 2, w)
                for p, (h, w) in zip(parts, shapes, strict=True)
            ],
            1,
        )
        return m.b(
            y[:, (torch.arange(4) % 2).nonzero()[:, 0]].repeat_interleave(
                shapes[:, 1], 1
            )
        )

    return Layers(forward)


def scattered_features():
    def forward(m, x):
        features = m.b(torch.stack([x, x.flip(1)], 1))
        return (
            tokens(m, x)
            .masked_scatter(larger_half(x)[..., None], features)
            .cumsum(1)
            .mean(1)
        )

    return Layers(forward)


def scattered_selection():
    def forward(m, x):
        y = tokens(m, x)
        mask = (x > 0).flip(1)[..., None].expand_as(y)
        return (
            y.masked_scatter(mask, m.b(y)[x > 0].to(y.dtype)).cumsum(1).mean(1)
        )

    return Layers(forward)


def assignments():
    def forward(m, x):
        y = tokens(m, x).clone()
        y[x > 1] = m.b.bias
        y[x < 0] = m.b(y[x < 0]).softmax(1) * m.a.bias
        y[x > 0.5] += 1
        y[larger_half(x.abs())] = m.b(torch.stack([x, -x], 1)).flatten(0, 1)
        return y.cumsum(1).mean(1)

    return Layers(forward)


def counted_selection():
    return Layers(
        lambda m, x: m.b(
            tokens(m, x)[larger_half(x)].view(x.shape[0], -1, 4)[:, -1]
        )
    )


def transcripts():
    def forward(m, x):
        scores = torch.cat([tokens(m, x), m.b(tokens(m, x))], 1).transpose(0, 1)
        labels, mask = 1 + (x.abs() * 2).long() % 3, x > -0.5
        frames, lengths = 2 * (x < 0.8).sum(1), mask.sum(1)
        losses = [
            F.ctc_loss(each, targets, frames, lengths, 0, "none", True)
            for each in (scores, scores.log_softmax(2))
            for targets in (labels, labels.masked_select(mask))
        ]
        return torch.stack(losses, 1) / 8

    return Layers(forward)


def padded_matching():
    def forward(m, x):
        cost = torch.cat([tokens(m, x), m.b(tokens(m, x))], 1)
        chosen = partita_torch.match(cost, x > 0)
        return cost.gather(1, chosen[:, None])[:, 0] * (x > 0)

    return Layers(forward)


def list_of_images():
    """Drops images of zeros, and passes a list with an entry for each sample."""

    def forward(m, x):
        images = torch.stack([x, -x], 1).flatten(0, 1)
        real = (images == 0).sum(1) != 4
        real[0] |= ~real.any()
        parts = m.b(images[real]).split(real.view(-1, 2).sum(1).tolist())
        features = torch.cat([each.reshape(-1, 4) for each in parts])
        return (
            tokens(m, x)
            .masked_scatter(larger_half(x)[..., None], features)
            .cumsum(1)
            .mean(1)
        )

    return Layers(forward)


def losses_of_selections():
    def forward(m, x):
        y, mask, labels = tokens(m, x), x > 0, (x.abs() * 3).long() % 4
        chosen = y[mask]
        loss = F.cross_entropy(m.b(chosen).view(-1, 4), labels[mask])
        if chosen.numel() > 0:
            loss = loss + chosen.square().sum(1).sum() / chosen.shape[0]
        return m.b(x) * loss

    return Layers(forward)


def scatter_across_samples():
    return Layers(lambda m, x: m.a(x).masked_scatter(x > 0, m.b(x)))


def scipy_matching():
    def forward(m, x):
        rows = []
        for cost in tokens(m, x):
            tall = linear_sum_assignment(cost[:, :2].detach().cpu().numpy())
            wide = linear_sum_assignment(cost[:2].detach(), maximize=True)
            rows.append(torch.cat([cost[tall], cost[wide]]))
        return m.b(torch.stack(rows))

    return Layers(forward)


# Each of these allows micro-batches, and any batch size.
BY_SAMPLE = (
    checks_of_health,
    sizes_from_constants,
    scattered_features,
    scattered_selection,
    assignments,
    counted_selection,
    transcripts,
    padded_matching,
)
ACROSS_SAMPLES = losses_of_selections, scatter_across_samples
