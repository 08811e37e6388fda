# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Modules that hold what PyTorch's exporter loses by default."""

import torch
from torch import nn
from torch.utils.checkpoint import checkpoint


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


class Net(nn.Module):
    """A forward function of the module itself and its inputs, with layers."""

    def __init__(self, function, **layers):
        super().__init__()
        self.function = function
        for name, layer in layers.items():
            self.add_module(name, layer)

    def forward(self, x):
        return self.function(self, x)


class Double(torch.autograd.Function):
    @staticmethod
    def forward(context, x):
        with torch.no_grad():
            return 2 * x

    @staticmethod
    def backward(context, gradient):
        return 2 * gradient


def in_inference_mode(a, b, x):
    with torch.inference_mode():
        y = a(x)
        with torch.enable_grad():
            y = y + b(x)
    return y.clone()


def out_of_inference_mode(a, b, x):
    with torch.inference_mode():
        y = a(x)
        with torch.inference_mode(False):
            z = b(x)
    return y.clone() * z


def enabled_inside(a, b, x):
    with torch.no_grad():
        y = a(x)
        with torch.autocast("cpu", enabled=False), torch.enable_grad():
            z = b(y)
        y = y * z
    return y * z


def inside_autocast(a, b, x):
    with torch.autocast("cpu", enabled=False):
        with torch.no_grad():
            y = a(x)
        return b(x) * y


def decorated(a, b, x):
    return torch.no_grad()(a)(x) * torch.inference_mode()(b)(x).clone()


def switched(a, b, x):
    torch.set_grad_enabled(False)
    y = a(x)
    torch.set_grad_enabled(True)
    return y * b(x)


def overwritten(a, b, x):
    y, z = a(x) + 1, b(x) + 1
    with torch.no_grad():
        y.clamp_(max=0.8)
        y[:, 0].mul_(3)
    z.data.round_()
    y = y + 1
    y.data = y.data.floor()
    return y * z


def passed_through(a, b, x):
    y, z = a(x), b(x)
    with torch.no_grad():
        y, z = y.contiguous(), z.view(-1, 4)
    return y * z


def in_functions(a, b, x):
    y = b(x)
    with torch.no_grad():
        y = Double.apply(y)
    return Double.apply(a(x)) * y


def reentrant(a, b, x):
    def block(x):
        with torch.no_grad():
            y = b(x)
        return y * checkpoint(a, x, use_reentrant=True)

    return checkpoint(block, x, use_reentrant=True)


def not_reentrant(a, b, x):
    with torch.no_grad():
        y = checkpoint(b, x, use_reentrant=True)
    return y * checkpoint(a, x, use_reentrant=False)


def sampled(a, b, x):
    return torch.normal(a(x), 0 * b(x).abs()) + b(x)


class GradientModes(nn.Module):
    """Two layers in each way to switch autograd, for inputs [n, 4]."""

    WAYS = (
        in_inference_mode,
        out_of_inference_mode,
        enabled_inside,
        inside_autocast,
        decorated,
        switched,
        overwritten,
        passed_through,
        in_functions,
        reentrant,
        not_reentrant,
        sampled,
    )

    def __init__(self):
        super().__init__()
        self.first = nn.Linear(4, 4)
        for way in self.WAYS:
            pair = nn.ModuleList([nn.Linear(4, 4), nn.Linear(4, 4)])
            self.add_module(way.__name__, pair)

    def forward(self, x):
        x = self.first(x)
        return sum(way(*getattr(self, way.__name__), x) for way in self.WAYS)


class DropPath(nn.Module):
    """Stochastic depth as transformers writes it."""

    def forward(self, x):
        if not self.training:
            return x
        return x / 0.75 * torch.floor(torch.rand(x.shape[0], 1) + 0.75)


class Noisy(nn.Module):
    """Draws of many kinds, all in training only, for inputs [n, 4]."""

    def __init__(self):
        super().__init__()
        self.layers = nn.ModuleList(nn.Linear(4, 4) for _ in range(4))
        self.path, self.alpha, self.act = (
            DropPath(),
            nn.AlphaDropout(),
            nn.RReLU(),
        )

    def forward(self, x):
        a, b, c, d = self.layers
        x = x + self.path(a(x))
        if self.training:
            x = x + b(x).sigmoid() * torch.randn_like(x)
        x = self.alpha(self.act(c(x)))
        x = d(x + self.path(a(x)))
        return (
            x * torch.empty_like(x).uniform_(0.5, 1.5) if self.training else x
        )


def distributions(x):
    """Draws for inputs [n, 4], each with its mean and standard deviation."""
    n, like = x.shape[0], torch.empty_like
    rates = 0 * x + torch.tensor([1.0, 0.0, 3.0, 0.0])
    normal = torch.distributions.Normal(0 * x + 1, 2.0)
    return {
        "rand": (torch.rand(n, 4), 0.5, 12**-0.5),
        "randn": (torch.randn(n, 4), 0, 1),
        "randint": (torch.randint(2, 5, (n, 4)), 3, (2 / 3) ** 0.5),
        "randint_like": (torch.randint_like(x, high=2), 0.5, 0.5),
        "random_": (like(x).random_(2, 5), 3, (2 / 3) ** 0.5),
        "uniform_": (like(x).uniform_(-1, 5), 2, 3**0.5),
        "normal_": (like(x).normal_(1, 2), 1, 2),
        "normal": (torch.normal(1.0, 0 * x + 2), 1, 2),
        "sample": (normal.sample(), 1, 2),
        "exponential_": (like(x).exponential_(2), 0.5, 0.5),
        "bernoulli": (torch.bernoulli(0 * x + 0.2), 0.2, 0.4),
        "bernoulli_": (like(x, dtype=torch.bool).bernoulli_(0.2), 0.2, 0.4),
        "multinomial": (rates.multinomial(4, True), 1.5, 0.75**0.5),
        "distinct": (rates.multinomial(2).sum(1, True), 2, 0),
    }


class Distributions(nn.Module):
    """Returns the draws of `distributions` as [n, draws, 4], in any mode."""

    def __init__(self):
        super().__init__()
        self.scale = nn.Parameter(torch.ones(4))

    def forward(self, x):
        draws = [each[0].float() for each in distributions(x).values()]
        return self.scale * torch.stack(torch.broadcast_tensors(*draws), 1)
