# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A script for DDP and FSDP that compiles its modules. torchrun starts it, with its cases."""

import contextlib
import sys

import pytest
import torch
import torch.nn.functional as F
from own_loops import (
    Net,
    agrees,
    batches,
    compiled,
    descend,
    network,
    regression,
)
from partita_torch import InputError
from torch import distributed, nn, optim
from torch.distributed.fsdp import fully_shard
from torch.nn.parallel import DistributedDataParallel


def own_batches(count=3, rows=4):
    torch.manual_seed(10 + distributed.get_rank())
    return batches(count, rows)


def counting_buckets(wrapper):
    """Returns a list that tells of each call whether DDP will average its gradients."""
    seen, finish = [], wrapper._post_forward

    def note(outputs):
        seen.append(wrapper.require_backward_grad_sync)
        return finish(outputs)

    wrapper._post_forward = note
    return seen


def pairs(m, x):
    """Pairs, means and noise stay within a process."""
    y = m.b(m.a(x - x.mean(0) + torch.randn_like(x) / 10).tanh())
    first, second = y.chunk(2)
    return F.logsigmoid(first - second).sum(), y


def loop(**plan):
    """The processes share a plan, unless their shapes differ or they accumulate."""
    rank, seen = distributed.get_rank(), []

    def script(decorate):
        model = DistributedDataParallel(Net(pairs))
        optimizer, results = optim.Adam(model.parameters(), 0.02), []
        seen[:] = [counting_buckets(model)]
        forward = decorate(model.__call__)
        data = own_batches(6)
        data[2] = batches(1, rows=4 + 2 * (rank == 1))[0]
        for i, (x, _) in enumerate(data):
            with model.no_sync() if i == 3 else contextlib.nullcontext():
                loss, y = forward(x.requires_grad_())
                # Only some processes give a weight a further gradient.
                penalty = (
                    model.module.a.bias.square().sum() if rank and i else 0
                )
                (loss + y.square().mean() + penalty).backward()
            if i != 3:
                optimizer.step()
                optimizer.zero_grad()
            results.append([loss, x.grad])
        return results, model, optimizer

    agrees(script, **plan or dict(sync="factor_broadcast"))
    assert seen[0] == [False, False, True, False, True, False], seen


def tensor_parallel():
    loop(grid=f"{distributed.get_world_size()}:model")


def searched():
    """The gradients are large enough for a plan, which nobody has asked for."""
    seen = []

    def script(decorate):
        layers = nn.Linear(4, 3072), nn.Tanh(), nn.Linear(3072, 3072), nn.Tanh()
        model = DistributedDataParallel(
            nn.Sequential(*layers, nn.Linear(3072, 4))
        )
        seen[:] = [counting_buckets(model)]
        step = decorate(regression(model, optim.SGD(model.parameters(), 1e-3)))
        return [step(*x) for x in own_batches()], model

    agrees(script, search=None)
    assert seen[0] == [False] * 3, seen


def derivatives():
    """`autograd.grad` gives a process's own gradient, and DDP averages a penalty on it."""

    def script(decorate):
        model = DistributedDataParallel(network())
        forward, (x, _) = decorate(model.__call__), own_batches()[0]
        y = forward(x.requires_grad_()).sum()
        own = torch.autograd.grad(y, model.module[0].weight, retain_graph=True)
        (slope,) = torch.autograd.grad(y, x, create_graph=True)
        (slope.square().sum() + 0 * model.module[2].bias.sum()).backward()
        return own, [each.grad for each in model.parameters()]

    agrees(script, sync="all_reduce")


def batch_norm():
    """Each process normalizes its own samples, and one evaluates by itself."""

    def script(decorate):
        model = DistributedDataParallel(network(norm=True))
        step = decorate(regression(model, optim.SGD(model.parameters(), 0.1)))
        data = own_batches(rows=6)
        losses = [step(*batch) for batch in data]
        with torch.no_grad():
            alone = decorate(model.module.eval().__call__)
            return (
                losses,
                model,
                alone(data[0][0]) if distributed.get_rank() else 0,
            )

    agrees(script)


def sharded():
    """The units of FSDP are compiled, and the layer between them."""

    def script(decorate):
        model = nn.Sequential(network(), nn.Linear(4, 4), network())
        for each in model[0], model[2], model:
            fully_shard(each)
        step = decorate(
            regression(model, optim.AdamW(model.parameters(), 0.02))
        )
        losses = [step(*batch) for batch in own_batches()]
        return losses, [x.full_tensor() for x in model.parameters()]

    (step,) = agrees(script)
    assert step.compilations == 3


def refusals():
    x, rank = own_batches()[0][0], distributed.get_rank()
    with pytest.raises(InputError, match="would make a plan of its own"):
        compiled(network(), ranks=2)(x)
    with pytest.raises(InputError, match=r"ranks= is 7, but each of DDP's"):
        compiled(DistributedDataParallel(network()), ranks=7)(x)
    model = compiled(
        DistributedDataParallel(network()), sync="all_reduce", ranks=1
    )
    loss = model(x).sum()
    with pytest.raises(RuntimeError, match="must take the same passes"):
        descend(optim.SGD(model.parameters()), loss) if rank else model(x)


if __name__ == "__main__":
    distributed.init_process_group("gloo")
    for name in sys.argv[1:]:
        globals()[name]()
    print("is as under DDP", flush=True)
