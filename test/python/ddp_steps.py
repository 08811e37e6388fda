# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A script for DDP and FSDP that compiles its modules. torchrun starts it, with its cases."""

import contextlib
import functools
import json
import os
import sys
from pathlib import Path
from unittest import mock

import pytest
import torch
import torch.nn.functional as F
from own_loops import (
    Net,
    agrees,
    batches,
    compiled,
    descend,
    gradients,
    network,
    regression,
)
from partita_torch import InputError
from partita_torch.compiled import machine
from partita_torch.compiled.peers import Peers
from torch import distributed, nn, optim
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.fsdp import MixedPrecisionPolicy, fully_shard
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
    """The link is slow enough for a plan, which nobody has asked for."""
    seen = []

    def script(decorate):
        layers = nn.Linear(4, 3072), nn.Tanh(), nn.Linear(3072, 3072), nn.Tanh()
        model = DistributedDataParallel(
            nn.Sequential(*layers, nn.Linear(3072, 4))
        )
        seen[:] = [counting_buckets(model)]
        step = decorate(regression(model, optim.SGD(model.parameters(), 1e-3)))
        return [step(*x) for x in own_batches()], model

    # The probe of the links has 2 MB.
    for seconds, is_averaged_by_ddp in (2e-2, False), (2e-3, True):
        with mock.patch.object(machine, "_fastest", return_value=seconds):
            agrees(script, search=None)
        assert seen[0] == [is_averaged_by_ddp] * 3, seen


def measured():
    """Noise leaves the machine as the last run has found it, and a slow link does not."""
    peers = Peers(distributed.group.WORLD, torch.device("cpu"))

    def after(seconds):
        with mock.patch.object(machine, "_fastest", return_value=seconds):
            return machine.measure(peers, "cache")

    # These two lie on either side of a power of two.
    first = after(2**-7.6)
    assert after(2**-7.4) == first and not first.is_unequal
    assert after(2**-5.6).bytes_per_second == first.bytes_per_second / 4
    assert after(2**-8 * (1 + 3 * peers.rank)).is_unequal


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


def adversarial():
    """Only the joint function knows its dropout masks, so it serves the inputs too."""
    model = DistributedDataParallel(
        nn.Sequential(nn.Dropout(0.5), nn.Linear(4, 4, bias=False))
    )
    x = own_batches(rows=64)[0][0].requires_grad_()
    y = compiled(model, sync="all_reduce")(x)
    (slope,) = torch.autograd.grad(y.sum(), x, retain_graph=True)
    # The module is linear in its input, whatever the mask is.
    torch.testing.assert_close((slope * x).sum(1), y.sum(1))
    assert 0.3 < (slope == 0).float().mean() < 0.7
    with pytest.raises(InputError, match="autograd.grad under a shared plan"):
        torch.autograd.grad(y.sum(), model.module[1].weight)


def batch_norm(**settings):
    """Each process normalizes its own samples, and one evaluates by itself."""
    seen = []

    def script(decorate):
        model = DistributedDataParallel(network(norm=True), **settings)
        seen[:] = [counting_buckets(model)]
        call = decorate(lambda function, *args: function(*args))
        step = regression(model, optim.SGD(model.parameters(), 0.1))
        data = own_batches(rows=6)
        losses = [call(step, *batch) for batch in data]
        with torch.no_grad():
            alone, rank = model.module.eval(), distributed.get_rank()
            return losses, model, call(alone, data[0][0]) if rank else 0

    agrees(script, grid=f"{distributed.get_world_size()}:model")
    assert seen[0] == [False] * 3, seen


def own_buffers():
    batch_norm(broadcast_buffers=False)


def other_outputs():
    """Each process takes the gradient of another output."""

    def script(decorate):
        model = DistributedDataParallel(
            Net(lambda m, x: (h := m.a(x), m.b(h.tanh()))),
            find_unused_parameters=True,
        )
        outputs = decorate(model.__call__)(own_batches()[0][0])
        outputs[distributed.get_rank() % 2].square().sum().backward()
        return gradients(model)

    agrees(script, sync="all_reduce")


def mixed_calls():
    """One loss has a shared call, and one whose gradients DDP averages in place."""

    def script(decorate):
        model = DistributedDataParallel(network(), gradient_as_bucket_view=True)
        forward = decorate(model.__call__)
        optimizer = optim.SGD(model.parameters(), 0.1)
        for i, (x, _) in enumerate(own_batches(6)):
            both = [x, x[: 2 + distributed.get_rank()]][:: -1 if i % 2 else 1]
            descend(optimizer, sum(forward(x).square().mean() for x in both))
        return model

    agrees(script, sync="all_reduce")


def sharded_network(**policy):
    """Five rows divide unevenly, and three processes leave one without rows."""
    model = Net(
        lambda m, x: m.b(m.a(m.tail(m.second(m.first(x)).tanh())).tanh()),
        first=network(outputs=5, norm=True),
        second=nn.Linear(5, 2),
        tail=network(inputs=2),
    )
    model.second.bias.requires_grad_(False)
    for each in model.first, [model.second, model.tail], model:
        fully_shard(each, **policy)
    return model


def counting_gathers():
    from torch.distributed.fsdp._fully_shard import _fsdp_param_group as groups

    gather = groups.foreach_all_gather
    return mock.patch.object(groups, "foreach_all_gather", side_effect=gather)


def sharded(**plan):
    """FSDP gathers only the root's weights, unless shapes differ or it accumulates."""
    rank, gathers = distributed.get_rank(), []

    def script(decorate):
        model = sharded_network()
        optimizer, results = optim.AdamW(model.parameters(), 0.02), []
        forward, data = decorate(model.__call__), own_batches(6)
        data[2] = batches(1, rows=4 + 2 * (rank == 1))[0]
        gathers.clear()
        for i, (x, y) in enumerate(data):
            model.set_requires_gradient_sync(i != 3)
            with counting_gathers() as gather:
                loss = F.mse_loss(forward(x.requires_grad_()), y)
                # The script finds the root's weights gathered, as under FSDP.
                (loss + (x @ model.b.weight).square().mean()).backward()
            gathers.append(gather.call_count)
            if i != 3:
                nn.utils.clip_grad_norm_(model.parameters(), 0.5)
                optimizer.step()
                optimizer.zero_grad()
            results.append([loss, x.grad])
        weights = [x.full_tensor() for x in model.parameters()]
        return results, weights, [*model.buffers()]

    agrees(script, **plan or dict(sync="factor_broadcast"))
    assert gathers == [1, 1, 5, 5, 1, 1], gathers


def sharded_tensor_parallel():
    sharded(grid=f"{distributed.get_world_size()}:model")


def sharded_in_bf16():
    policy = MixedPrecisionPolicy(torch.bfloat16, torch.float32)

    def script(decorate):
        model = nn.Sequential(network(), network())
        for each in *model, model:
            fully_shard(each, mp_policy=policy)
        y = decorate(model.__call__)(own_batches()[0][0])
        y.float().square().mean().backward()
        return y, [x.grad.full_tensor() for x in model.parameters()]

    (step,) = agrees(script, 2e-2, sync="all_reduce")
    assert step.compilations == 1


def late_divide_factor():
    """A factor that comes later leaves the further calls to FSDP."""

    def script(decorate):
        model = fully_shard(network())
        forward, (x, _) = decorate(model.__call__), own_batches()[0]
        forward(x).sum().backward()
        model.set_force_sum_reduction_for_comms(True)
        model.set_gradient_divide_factor(8.0)
        forward(x).sum().backward()
        return [x.grad.full_tensor() for x in model.parameters()]

    agrees(script, sync="all_reduce")
    model = compiled(fully_shard(network()), sync="all_reduce")
    loss = model(own_batches()[0][0]).sum()
    model.set_gradient_divide_factor(8.0)
    with pytest.raises(InputError, match="since the forward pass"):
        loss.backward()


def sharded_units():
    """Without a plan, the units of a small module are compiled, and the layer between them."""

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


def unequal():
    """The first process is the slow one, and gets the smaller share of the work."""
    rates = ["1 G"] + ["8 G"] * (distributed.get_world_size() - 1)
    figures = {"memory": "8 GB", "bandwidth": "1000 GB/s"}
    groups = [{"kind": f"cpu {x}", "flops": x} | figures for x in rates]
    link = {"bandwidth": "1000 GB/s", "latency": "0.01 us"}
    file = Path("machine.json")
    if distributed.get_rank() == 0:
        file.write_text(
            json.dumps({"groups": groups, "links": {"between": link}})
        )
    distributed.barrier()
    memories = []

    def script(decorate):
        layers = nn.Linear(4, 256), nn.Tanh(), nn.Linear(256, 256), nn.Tanh()
        model = DistributedDataParallel(
            nn.Sequential(*layers, nn.Linear(256, 4))
        )
        y = decorate(model.__call__)(own_batches(rows=64)[0][0])
        memories.append(len(getattr(y.grad_fn, "saved_tensors", [[]])[0]))
        y.square().mean().backward()
        return y, gradients(model)

    agrees(script, machine=file, search=None)
    first = torch.tensor(memories[1])
    distributed.broadcast(first, 0)
    assert distributed.get_rank() == 0 or memories[1] > 2 * first, memories


def on_gpus():
    """Each process sees one GPU, and no later call makes its host wait for that."""
    mesh, seen = init_device_mesh("cuda", (distributed.get_world_size(),)), []

    # Any collective of gloo would wait, so the wrappers get none of their own.
    def replicate(model):
        return DistributedDataParallel(model, broadcast_buffers=False)

    def shard(model):
        for each in *model, model:
            fully_shard(each, mesh=mesh)
        return model

    def script(decorate, wrap):
        model = wrap(nn.Sequential(network(norm=True), nn.Linear(4, 4)).cuda())
        forward = decorate(model.__call__)
        optimizer = optim.SGD(model.parameters(), 0.1)
        for i, (x, y) in enumerate(own_batches()):
            x, y = x.cuda(), y.cuda()
            is_joint = i and hasattr(forward, "compilations")
            torch.cuda.set_sync_debug_mode("error" if is_joint else "default")
            descend(optimizer, F.mse_loss(output := forward(x), y))
            torch.cuda.set_sync_debug_mode("default")
        seen.append("Passes" in output.grad_fn.name())
        state = model.state_dict().values()
        return output, [getattr(x, "to_local", x.detach)() for x in state]

    objects = "torch.distributed.distributed_c10d._object_to_tensor"
    with mock.patch(objects, side_effect=AssertionError):
        for wrap in replicate, shard:
            (step,) = agrees(
                functools.partial(script, wrap=wrap),
                sync="factor_broadcast",
                threads=None,
            )
            assert step.compilations == 1
    assert seen == [False, True] * 2
    in_fp16 = dict(precision="fp16", sync="all_reduce", threads=None)
    agrees(functools.partial(script, wrap=replicate), 1e-2, **in_fp16)


def refusals():
    x, rank = own_batches()[0][0], distributed.get_rank()
    with pytest.raises(InputError, match="would make a plan of its own"):
        compiled(network(), ranks=2)(x)
    with pytest.raises(InputError, match=r"ranks= is 7, but each of DDP's"):
        compiled(DistributedDataParallel(network()), ranks=7)(x)
    static = DistributedDataParallel(network(), static_graph=True)
    with pytest.raises(
        InputError, match="share a plan: DDP has a static graph"
    ):
        compiled(static, sync="all_reduce")(x)
    with pytest.raises(InputError, match="share a plan: their options differ"):
        method = "all_reduce" if rank else "poseidon"
        compiled(DistributedDataParallel(network()), sync=method)(x)
    sharded = fully_shard(network())
    sharded.set_gradient_divide_factor(1.0)
    with pytest.raises(
        InputError, match="share a plan: FSDP has a divide factor"
    ):
        compiled(sharded, sync="all_reduce")(x)
    model = compiled(
        DistributedDataParallel(network()), sync="all_reduce", ranks=1
    )
    loss = model(x).sum()
    with pytest.raises(RuntimeError, match="must take the same passes"):
        descend(optim.SGD(model.parameters()), loss) if rank else model(x)


if __name__ == "__main__":
    distributed.init_process_group(
        "gloo",
        os.environ.get("STORE"),
        rank=int(os.environ["RANK"]),
        world_size=int(os.environ["WORLD_SIZE"]),
    )
    for name in sys.argv[1:]:
        globals()[name]()
    print("is as under DDP", flush=True)
