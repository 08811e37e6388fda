# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A script that failed under cdfa683 finds its run directory and resumes it.

The script failed in its callback after the second of three epochs. These files
are never regenerated: a failure here is a fault of the product.
"""

import shutil
from pathlib import Path

import partita_torch
import pytest
import torch
from harness import metrics
from safetensors.torch import load_file
from torch import nn, optim
from torch.nn import functional as F
from torch.utils.data import DataLoader, TensorDataset

RELEASE = Path(__file__).parent / "Inputs/cdfa683/script"
EPOCHS = 3


def script():
    values = load_file(RELEASE / "inputs.safetensors")
    loader = DataLoader(TensorDataset(values.pop("x"), values.pop("y")), 4)
    net = nn.Sequential(nn.Linear(6, 12), nn.Tanh(), nn.Linear(12, 3))
    net.load_state_dict(values)
    groups = [
        dict(params=net[0].parameters(), lr=0.02, weight_decay=0),
        dict(params=net[2].parameters()),
    ]
    optimizer = optim.AdamW(groups, 0.05, (0.8, 0.95), weight_decay=0.1)
    scheduler = optim.lr_scheduler.CosineAnnealingLR(optimizer, 8)
    return net, loader, optimizer, scheduler


def call(net, loader, optimizer, scheduler, on_epoch_end):
    return partita_torch.train(
        net,
        loader,
        nn.CrossEntropyLoss(),
        optimizer=optimizer,
        scheduler=scheduler,
        on_epoch_end=on_epoch_end,
        epochs=EPOCHS,
        target="cpu",
        threads=1,
        workers=1,
        cache_dir="cache",
    )


def loop(net, loader, optimizer, scheduler):
    for x, y in list(loader) * EPOCHS:
        optimizer.zero_grad()
        loss = F.cross_entropy(net(x), y)
        loss.backward()
        optimizer.step()
        scheduler.step()
        yield loss.item()


def test_the_call_finds_its_unfinished_run():
    shutil.copytree(RELEASE / "Sequential.run", "Sequential.run")
    ours, theirs = script(), script()
    result = call(*ours, on_epoch_end=lambda module, figures: None)
    assert Path(result["run_dir"]).name == "Sequential.run"
    log = "Sequential.run/metrics.jsonl"
    # A step that was taken again would have another duration.
    assert metrics("seconds", log)[:4] == metrics("seconds", RELEASE / log)
    assert metrics("loss", log) == pytest.approx([*loop(*theirs)], rel=1e-4)
    torch.testing.assert_close(
        [ours[0].state_dict(), ours[2].state_dict()["state"]],
        [theirs[0].state_dict(), theirs[2].state_dict()["state"]],
        rtol=1e-3,
        atol=1e-5,
    )
    assert ours[3].last_epoch == theirs[3].last_epoch == 6
