# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: torchrun ddp_script.py CASE...

A script for DDP, which compares one call of train() with its own loop.
"""

import copy
import os
import signal
import sys

import partita_torch
import pytest
import torch
from torch import distributed, nn
from torch.nn.parallel import DistributedDataParallel
from torch.utils.data import DataLoader, DistributedSampler, TensorDataset

distributed.init_process_group("gloo")
RANK = distributed.get_rank()
torch.manual_seed(0)
X = torch.randn(48, 6)
DATA = TensorDataset(X, X[:, :3].argmax(1))
# DDP gives all processes the weights of the first.
torch.manual_seed(RANK)
START = nn.Sequential(
    nn.Linear(6, 8, bias=False), nn.BatchNorm1d(8), nn.Tanh(), nn.Linear(8, 3)
)
FIRST_EPOCH, EPOCHS = 3, 2


def objects():
    model = DistributedDataParallel(copy.deepcopy(START))
    optimizer = torch.optim.AdamW(model.parameters(), lr=0.02)
    scheduler = torch.optim.lr_scheduler.StepLR(optimizer, 5, 0.5)
    loader = DataLoader(DATA, 4, sampler=DistributedSampler(DATA, seed=3))
    return model, loader, optimizer, scheduler


def step(model, batch):
    return nn.functional.cross_entropy(model(batch[0]), batch[1])


def train(model, loader, optimizer, scheduler, **others):
    options = dict(
        step=step,
        epochs=EPOCHS,
        run_dir="ddp.run",
        cache_dir="cache",
        threads=1,
    )
    return partita_torch.train(
        model,
        loader,
        optimizer=optimizer,
        scheduler=scheduler,
        scheduler_interval="step",
        search="off",
        **options | others,
    )


def loop():
    theirs = model, loader, optimizer, scheduler = objects()
    losses = []
    for epoch in range(EPOCHS):
        loader.sampler.set_epoch(FIRST_EPOCH + epoch)
        for batch in loader:
            optimizer.zero_grad()
            (loss := step(model, batch)).backward()
            optimizer.step()
            scheduler.step()
            distributed.all_reduce(loss := loss.detach())
            losses.append(loss.item() / distributed.get_world_size())

    ours, calls = objects(), []
    ours[1].sampler.set_epoch(FIRST_EPOCH)

    def on_epoch_end(_, metrics):
        distributed.barrier()
        calls.append(metrics["step"])

    result = train(*ours, on_epoch_end=on_epoch_end)
    found = [row["loss"] for row in result["history"] if "loss" in row]
    assert found == pytest.approx(losses, rel=1e-4)
    assert len(calls) == (0 if RANK else EPOCHS)
    close = torch.testing.assert_close
    close([*ours[0].parameters()], [*theirs[0].parameters()], atol=1e-4, rtol=0)
    close(
        *(x[2].state_dict()["state"] for x in (ours, theirs)), atol=1e-4, rtol=0
    )
    assert ours[3].get_last_lr() == theirs[3].get_last_lr()
    print("follows its loop")


def refusals():
    model, loader, optimizer, scheduler = objects()
    with pytest.raises(partita_torch.InputError, match="no DistributedSampler"):
        train(model, DataLoader(DATA, 4), optimizer, scheduler)
    with pytest.raises(RuntimeError, match="copy 1 on .* has --epochs=3"):
        train(model, loader, optimizer, scheduler, epochs=2 + RANK)
    shard = TensorDataset(*DATA[RANK::2])
    with pytest.raises(RuntimeError, match="has data that begin with"):
        train(model, shard, optimizer, scheduler, batch=8)
    loader = DataLoader(shard, 4, sampler=DistributedSampler(shard))
    with pytest.raises(RuntimeError, match="needs the whole data set"):
        train(model, loader, optimizer, scheduler)

    def counting(model, batch):
        distributed.all_reduce(count := batch[1].sum())
        return step(model, batch) / count

    with pytest.raises(
        partita_torch.InputError, match="collective.*world size"
    ):
        train(*objects(), step=counting)


def stops():
    def reduce(_, metrics):
        distributed.all_reduce(torch.ones(1))

    def gather(_, metrics):
        distributed.all_gather_into_tensor(torch.ones(2), torch.ones(1))

    advice = "collective .* at ddp_script.py.*DistributedSampler.*eval_data="
    for each in reduce, gather:
        with pytest.raises(partita_torch.InputError, match=advice):
            train(*objects(), on_epoch_end=each, restart=True, rehearse=False)

    pids = [None, None]
    distributed.all_gather_object(pids, os.getpid())
    ours = objects()
    with pytest.raises(SystemExit, match="143"):
        train(
            *ours,
            epochs=10000,
            restart=True,
            rehearse=False,
            on_step_end=lambda _, x: (
                x["step"] > 5 or os.kill(pids[1], signal.SIGUSR1)
            ),
            callback_every=5,
        )
    weights = [None, None]
    distributed.all_gather_object(weights, ours[0].module[0].weight)
    assert torch.equal(*weights) and ours[3].last_epoch >= 5


for name in sys.argv[1:]:
    globals()[name]()
distributed.destroy_process_group()
