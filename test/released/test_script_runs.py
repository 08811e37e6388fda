# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A script that failed under a release finds its run directory and resumes it.

The script failed in its callback after the second of three epochs. Under
b0e1f10, that callback had changed a weight after the first. Under bb20fd6, it
had remembered the first. These files are never regenerated: a failure here is a
fault of the product.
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

INPUTS = Path(__file__).parent / "Inputs"
EPOCHS = 3


def script():
    values = load_file(INPUTS / "cdfa683/script/inputs.safetensors")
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


def change_nothing(module, figures):
    pass


def halve_a_weight(module, figures):
    if figures["step"] == 2:
        module[2].weight.data *= 0.5


def loop(net, loader, optimizer, scheduler, on_epoch_end):
    for step, (x, y) in enumerate(list(loader) * EPOCHS, start=1):
        optimizer.zero_grad()
        loss = F.cross_entropy(net(x), y)
        loss.backward()
        optimizer.step()
        scheduler.step()
        if step % len(loader) == 0:
            on_epoch_end(net, {"step": step})
        yield loss.item()


@pytest.mark.parametrize(
    ("release", "callback"),
    [("cdfa683", change_nothing), ("b0e1f10", halve_a_weight)],
)
def test_the_call_finds_its_unfinished_run(release, callback):
    stored = INPUTS / release / "script"
    shutil.copytree(stored / "Sequential.run", "Sequential.run")
    ours, theirs = script(), script()
    result = call(*ours, on_epoch_end=callback)
    assert Path(result["run_dir"]).name == "Sequential.run"
    log = "Sequential.run/metrics.jsonl"
    # A step that was taken again would have another duration.
    assert metrics("seconds", log)[:4] == metrics("seconds", stored / log)
    expected = [*loop(*theirs, callback)]
    assert metrics("loss", log) == pytest.approx(expected, rel=1e-4)
    torch.testing.assert_close(
        [ours[0].state_dict(), ours[2].state_dict()["state"]],
        [theirs[0].state_dict(), theirs[2].state_dict()["state"]],
        rtol=1e-3,
        atol=1e-5,
    )
    assert ours[3].last_epoch == theirs[3].last_epoch == 6


def remembering():
    """Returns a callback, and what it remembers."""
    memory = {"steps": [], "sum": torch.zeros(3, 12)}

    def remember(module, figures):
        memory["steps"].append(figures["step"])
        memory["sum"] += module[2].weight.detach()

    return remember, memory


def test_the_callback_remembers_what_it_saw_under_the_release():
    shutil.copytree(INPUTS / "bb20fd6/script/Sequential.run", "Sequential.run")
    (ours, found), (theirs, expected) = remembering(), remembering()
    result = call(*script(), on_epoch_end=ours)
    assert Path(result["run_dir"]).name == "Sequential.run"
    losses = [*loop(*script(), theirs)]
    log = "Sequential.run/metrics.jsonl"
    assert metrics("loss", log) == pytest.approx(losses, rel=1e-4)
    assert found["steps"] == [2, 4, 6]
    torch.testing.assert_close(found, expected, rtol=1e-3, atol=1e-5)
