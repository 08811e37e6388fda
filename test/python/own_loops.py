# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs a script with and without partita_torch.compile, and compares the two."""

import partita_torch
import torch
import torch.nn.functional as F
from torch import nn, optim


def network(inputs=4, outputs=4, norm=False):
    middle = [nn.BatchNorm1d(8)] if norm else []
    first = nn.Linear(inputs, 8, bias=not norm)
    return nn.Sequential(first, *middle, nn.Tanh(), nn.Linear(8, outputs))


def batches(count=4, rows=8):
    return [(torch.randn(rows, 4), torch.randn(rows, 4)) for _ in range(count)]


def descend(optimizer, loss):
    optimizer.zero_grad()
    loss.backward()
    optimizer.step()
    return loss.detach()


def regression(model, optimizer):
    return lambda x, y: descend(optimizer, F.mse_loss(model(x), y))


def gradients(module):
    return {k: x.grad for k, x in module.named_parameters()}


def flat(result):
    if isinstance(result, nn.Module):
        return flat(result.state_dict())
    if isinstance(result, optim.Optimizer):
        return flat(result.state_dict()["state"])
    if isinstance(result, dict | list | tuple):
        items = (
            result.items() if isinstance(result, dict) else enumerate(result)
        )
        return {
            f"{key}.{k}": x
            for key, each in items
            for k, x in flat(each).items()
        }
    if result is None:
        return {"none": torch.zeros(())}
    return {"": torch.as_tensor(result).detach().cpu().clone()}


class Net(nn.Module):
    """Has two layers, and takes its `forward` as a function."""

    def __init__(self, forward, **members):
        super().__init__()
        self.a, self.b, self.compute = nn.Linear(4, 8), nn.Linear(8, 4), forward
        for name, each in members.items():
            setattr(self, name, each)

    def forward(self, *args, **kwargs):
        return self.compute(self, *args, **kwargs)


def compiled(function, **options):
    """The tests of a run share their functions, and leave nothing to PyTorch."""
    defaults = dict(
        threads=1, cache_dir="../modules", search="off", strict=True
    )
    return partita_torch.compile(function, **defaults | options)


def agrees(script, tolerance=1e-4, **options):
    """`script` takes the decorator of its steps. Returns the compiled steps."""
    steps = []

    def decorate(function):
        steps.append(compiled(function, **options))
        return steps[-1]

    results = []
    for decorator in lambda function: function, decorate:
        torch.manual_seed(0)
        results.append(flat(script(decorator)))
    assert any(x.compilations for x in steps)
    for each in steps:
        each.close()
    torch.testing.assert_close(
        results[1], results[0], rtol=10 * tolerance, atol=tolerance / 5
    )
    return steps
