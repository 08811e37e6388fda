# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Has steps that do more than a forward pass, and a loop to compare them with."""

import partita_torch
import pytest
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader

OPTIONS = dict(
    batch=4, lr=0.1, no_shuffle=True, threads=1, workers=1, search="off"
)


class Layers(nn.Module):
    """Has the layers a and b, further members, and a function as its forward."""

    def __init__(self, function=lambda m, x: m.b(m.a(x).tanh()), **members):
        super().__init__()
        self.function, self.a, self.b = (
            function,
            nn.Linear(4, 4),
            nn.Linear(4, 4),
        )
        for name, member in members.items():
            setattr(self, name, member)

    def forward(self, x):
        return self.function(self, x)


class Sum(nn.ModuleList):
    """Lets one program test several modules."""

    def forward(self, x):
        return sum(each(x) for each in self) / len(self)


def pairs(count=12):
    """Workers start faster for arrays, since they need not import PyTorch."""
    return [(x, y) for x, y in torch.randn(count, 2, 4).numpy()]


def train(*arguments, **options):
    return partita_torch.train(
        *arguments, **OPTIONS | dict(cache_dir="cache") | options
    )


def loop(owner, data, step, batch=4, rate=0.1):
    """Trains all of `owner` for an epoch, and returns the losses."""
    optimizer, losses = torch.optim.SGD(owner.parameters(), rate), []
    for rows in DataLoader(data, batch):
        optimizer.zero_grad()
        loss = step(owner, rows)
        loss.backward()
        optimizer.step()
        losses.append(loss.item())
    return losses


def losses_of(result):
    return [row["loss"] for row in result["history"] if "loss" in row]


def expect_state(found, expected, tolerance=1e-5):
    def state(module):
        return module.state_dict() | dict(module.named_buffers())

    torch.testing.assert_close(
        state(found), state(expected), atol=tolerance, rtol=10 * tolerance
    )


def squared_error(module, batch):
    return F.mse_loss(module(batch[0]), batch[1])


def expect_loop(make, capsys, **options):
    """Compares train() on what `make` returns with the loop, and in eval mode."""
    data, modules = pairs(), []
    for _ in range(2):
        torch.manual_seed(1)
        modules.append(make())
    ours, theirs = modules
    expected = loop(theirs.train(), data, squared_error)
    result = train(ours, data, F.mse_loss, data[:4], **options)
    if options.get("rehearse", True):
        assert "rehearsed 2 steps and an evaluation" in capsys.readouterr().out
    assert losses_of(result) == pytest.approx(expected, rel=1e-4)
    expect_state(ours, theirs)
    evaluated = squared_error(theirs.eval(), next(iter(DataLoader(data, 4))))
    assert result["eval_loss"] == pytest.approx(evaluated.item(), rel=1e-4)


def frozen(module=None):
    return (module or nn.Linear(4, 4)).requires_grad_(False)


def normed():
    return nn.Sequential(nn.Linear(4, 4, bias=False), nn.BatchNorm1d(4))


# These steps write tensors.


def teacher_by_data():
    def forward(m, x):
        for student, teacher in m.pairs:
            teacher.data = 0.6 * teacher.data + 0.4 * student.data
        return m.a(x) * m.b(x)

    m = Layers(forward, b=frozen())
    m.pairs = list(zip(m.a.parameters(), m.b.parameters(), strict=True))
    return m


def teacher_in_place():
    def forward(m, x):
        with torch.no_grad():
            m.b.weight.mul_(0.5).add_(m.a.weight, alpha=0.5)
            torch._foreach_lerp_([*m.c.parameters()], [*m.a.parameters()], 0.3)
            hint = m.c(x)
        return m.a(x) * m.b(x) + hint

    return Layers(forward, b=frozen(), c=nn.Linear(4, 4))


def teacher_with_statistics(mode=False):
    def forward(m, x):
        m.b.train(mode and m.training)
        y = m.a(x)
        with torch.no_grad():
            y2 = m.b(x)
            states = m.a.state_dict().values(), m.b.state_dict().values()
            for new, old in zip(*states, strict=True):
                old.copy_(
                    old.lerp(new, 0.5) if old.is_floating_point() else new
                )
        return y + y2

    return Layers(forward, a=normed(), b=frozen(normed()))


def teacher_in_training_mode():
    return teacher_with_statistics(True)


def projected_weights():
    def forward(m, x):
        m.a.weight.data *= m.mask
        with torch.no_grad():
            m.b.weight.clamp_(-0.3, 0.3)
            m.b.bias *= 0.9
            m.scale.clamp_(0, 1.5)
        return m.scale * m.b(m.a(x))

    mask = nn.Buffer(torch.ones(4, 4).tril())
    return Layers(forward, mask=mask, scale=nn.Parameter(torch.tensor(2.0)))


def spectral_norms():
    return Layers(
        a=nn.utils.parametrizations.spectral_norm(nn.Linear(4, 4)),
        b=nn.utils.spectral_norm(nn.Linear(4, 4)),
    )


def centre_and_counter():
    def forward(m, x):
        y = m.a(x) - m.centre
        if m.training:
            m.step += 1
            m.centre = m.centre.lerp(y.detach().mean(0), 0.5)
        return y * m.step.clamp(max=2)

    centre = nn.Buffer(torch.zeros(4), persistent=False)
    return Layers(forward, centre=centre, step=nn.Buffer(torch.tensor(0)))


def queues():
    def forward(m, x):
        y = m.a(x)
        result = y @ m.columns.clone() @ m.rows.clone() * m.last.mean(0)
        start = int(m.place)
        m.columns[:, start : start + x.shape[0]] = y.detach().T
        m.rows[m.place : m.place + x.shape[0]] = x
        m.place[0] = (start + x.shape[0]) % 8
        m.last = torch.cat([x, m.last])[:6]
        return result / 4

    shapes = dict(columns=(4, 8), rows=(8, 4), last=(6, 4))
    buffers = {name: nn.Buffer(torch.rand(x)) for name, x in shapes.items()}
    return Layers(forward, place=nn.Buffer(torch.tensor([0])), **buffers)


def tracked_instances():
    return Layers(
        lambda m, x: m.b(m.a(torch.stack([x, x * x], 1))).sum(1),
        b=nn.InstanceNorm1d(2, track_running_stats=True),
    )


def codebook():
    def forward(m, x):
        y = m.a(x)
        codes = (y[:, None] - m.book).square().sum(2).argmin(1)
        chosen = m.book[codes]
        if m.training:
            ones = F.one_hot(codes, 3).float()
            m.sizes.mul_(0.5).add_(ones.sum(0), alpha=0.5)
            m.book.data.copy_(
                (m.book + ones.T @ y.detach()) / (1 + m.sizes[:, None])
            )
            m.seen.logical_or_(ones.sum(0) > 0)
        return m.b(y + (chosen - y).detach())

    buffers = dict(
        book=torch.randn(3, 4), sizes=torch.ones(3), seen=torch.zeros(3).bool()
    )
    return Layers(
        forward, **{name: nn.Buffer(x) for name, x in buffers.items()}
    )


# These have gradients of their own.


class Reversal(torch.autograd.Function):
    @staticmethod
    def forward(context, x, factor):
        context.factor = factor
        return x.view_as(x)

    @staticmethod
    def backward(context, gradient):
        return -context.factor * gradient, None


reverse = Reversal.apply


class Sign(torch.autograd.Function):
    @staticmethod
    def forward(x, width=0.5):
        return x.sign()

    @staticmethod
    def setup_context(context, inputs, output):
        context.save_for_backward(inputs[0])
        context.width = inputs[1]

    @staticmethod
    @torch.autograd.function.once_differentiable
    def backward(context, gradient):
        gradient = gradient.clone()
        gradient[context.saved_tensors[0].abs() > context.width] = 0
        return gradient.clamp(-0.02, 0.02), None


class Several(torch.autograd.Function):
    @staticmethod
    def forward(context, x, weight, bias):
        y, sizes = (x @ weight + bias).sigmoid(), x.abs()
        context.save_for_backward(x, weight, y)
        context.mark_non_differentiable(sizes)
        return y, 2 * x, 3 * x, sizes

    @staticmethod
    def backward(context, first, second, unused, _):
        x, weight, y = context.saved_tensors
        return first @ weight + second * y + unused, x.T @ first, first


def custom_functions():
    def forward(m, x):
        y, z, _, sizes = Several.apply(
            reverse(m.a(x), 0.7), m.b.weight, m.b.bias
        )
        return F.linear(y * sizes, Sign.apply(m.a.weight)) + Sign.apply(z)

    return Layers(forward)


def paused_critic():
    def forward(m, x):
        for each in m.b.parameters():
            each.requires_grad = False
        y = m.b(m.a(x))
        m.b.requires_grad_()
        return y + m.b(x)

    return Layers(forward, b=frozen())


def slope(y, x, create_graph=True):
    return torch.autograd.grad(
        y, x, torch.ones_like(y), create_graph=create_graph
    )[0]


def second_derivatives():
    def forward(m, x):
        x.requires_grad_()
        first = slope(u := m.b(F.silu(m.a(x)).tanh()), x)
        return u * first + slope(first[:, :1], x)

    return Layers(forward)


def gradient_penalty():
    def forward(m, x):
        x = m.a(x).detach().requires_grad_()
        y = F.leaky_relu(m.conv(x[:, None]), 0.2).flatten(1)
        return slope(m.b(F.gelu(m.norm(y))), x) / 4 + y

    return Layers(forward, conv=nn.Conv1d(1, 2, 3, 2, 1), norm=nn.LayerNorm(4))


def adversarial_example():
    def forward(m, x):
        shift = torch.zeros_like(x, requires_grad=True)
        worst = slope(
            m.b(reverse(m.a(x + shift).relu(), 2)).log_softmax(1), shift, False
        )
        return m.b(m.a(x + worst))

    return Layers(forward)


# These differ between the modes, or once had a wrong graph.


def other_head_in_eval():
    def forward(m, x):
        y = m.a(x) + m.a(2 * x.flip(1))
        return m.c(y if m.training else (y + m.b(y.detach())) / 2)

    return Layers(forward, a=normed(), c=normed())


def views_in_eval():
    def forward(m, x):
        if m.training:
            return m.a(x)
        return torch.stack([m.a(each) for each in (x, -x, 2 * x)]).mean(0)

    return Layers(forward, a=normed())


def overridden_train():
    class Tuned(Layers):
        def train(self, mode=True):
            super().train(mode).a.eval()
            return self

    return Tuned(a=frozen(normed()))


def strided_views():
    def forward(m, x):
        y = torch.stack([m.a(x), m.b(x)], 1).transpose(1, 2)[:, 1:]
        rows, a, b = y.stride()
        return y.as_strided((x.shape[0], 2, 2), (rows, b, a)).flatten(1)

    return Layers(forward)


def joined_biases():
    def forward(m, x):
        return F.linear(x, m.a.weight, torch.cat([m.q, torch.zeros(1), m.v]))

    return Layers(
        forward, q=nn.Parameter(torch.ones(2)), v=nn.Parameter(torch.ones(1))
    )


# Each of these allows micro-batches.
BY_SAMPLE = (
    teacher_by_data,
    teacher_in_place,
    projected_weights,
    spectral_norms,
    centre_and_counter,
    tracked_instances,
    codebook,
    custom_functions,
    paused_critic,
    overridden_train,
    joined_biases,
)
ACROSS_SAMPLES = (
    teacher_with_statistics,
    teacher_in_training_mode,
    queues,
    other_head_in_eval,
    views_in_eval,
    strided_views,
)
DIFFERENTIATING = second_derivatives, gradient_penalty, adversarial_example
