# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Models that PyTorch's default export damages train as PyTorch trains them."""

import copy
import json
import subprocess
from pathlib import Path

import numpy as np
import pytest
import safetensors.torch
import timm
import torch
from modules import Dropouts, PartlyTrained
from partita_torch import export
from torch import nn

BATCH, STEPS, RATE = 5, 3, 0.05


def resnet():
    block = timm.models.resnet.BasicBlock
    return timm.models.ResNet(
        block, (1, 1, 1, 1), num_classes=7, channels=(8, 8, 12, 16)
    )


def efficientnet():
    return timm.create_model("test_efficientnet", num_classes=7)


def vit():
    return timm.models.VisionTransformer(
        64, 16, num_classes=7, embed_dim=16, depth=2, num_heads=2
    )


def perturbed(module):
    """Constructors leave many tensors equal; training would not."""
    for value in module.state_dict().values():
        if value.is_floating_point():
            value += 0.05 * torch.randn_like(value)
    return module


CASES = {
    "resnet-eval": (lambda: perturbed(resnet()).eval(), {"keep_modes": True}),
    "resnet-train": (lambda: perturbed(resnet()), {}),
    "resnet-fresh": (resnet, {}),
    "efficientnet-eval": (
        lambda: perturbed(efficientnet()).eval(),
        {"keep_modes": True},
    ),
    "efficientnet-train": (lambda: perturbed(efficientnet()), {}),
    "vit-fresh": (vit, {}),
    "vit-static": (lambda: perturbed(vit()), {"dynamic_batch": False}),
    "partly-trained": (PartlyTrained, {}),
}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    torch.manual_seed(0)


def run(command):
    subprocess.run(command.split(), check=True)


def train(module, x, y, **options):
    """Partita's losses and state dict."""
    export(module, x, "m.onnx", input_names=["x"], **options)
    np.save("x.npy", x)
    np.save("labels.npy", y)
    run(
        f"partita compile m.onnx --strict --batch {BATCH} --ranks 2 "
        f"--optimizer sgd --lr {RATE} -o train"
    )
    run(
        f"./train --data . --epochs {STEPS} --no-shuffle --metrics log --save w"
    )
    run("partita export m.onnx --weights w --format torch -o w.safetensors")
    lines = map(json.loads, Path("log").read_text().splitlines())
    losses = [line["loss"] for line in lines if "loss" in line]
    return losses, safetensors.torch.load_file("w.safetensors")


@pytest.mark.parametrize("name", CASES)
def test_updates(name):
    make, options = CASES[name]
    module = make()
    x, y = torch.randn(BATCH, 3, 64, 64), torch.randint(7, (BATCH,))
    if make is PartlyTrained:
        x = torch.arange(BATCH * 5).reshape(BATCH, 5) % 7
    losses, found = train(module, x, y, **options)

    initial = copy.deepcopy(module.double().state_dict())
    x = x.double() if x.is_floating_point() else x
    optimizer = torch.optim.SGD(module.parameters(), lr=RATE)
    assert len(losses) == STEPS
    for ours in losses:
        optimizer.zero_grad()
        loss = nn.functional.cross_entropy(module(x), y)
        loss.backward()
        optimizer.step()
        assert ours == pytest.approx(loss.item(), rel=1e-4)
    for key, expected in module.state_dict().items():
        if expected.is_floating_point():
            update = (expected - initial[key]).norm()
            rounding = 2e-7 * (expected.norm() + 1)
            assert (found[key] - expected).norm() < 1e-3 * update + rounding, (
                key
            )
    module.load_state_dict(found)


def test_dropout_acts_in_training_only():
    class Classifier(nn.Module):
        def __init__(self):
            super().__init__()
            self.first, self.drop = nn.Linear(3, 3), Dropouts()

        def forward(self, x):
            return sum(self.drop(self.first(x)).values()).mean((1, 2))

    module = Classifier().eval()
    x, y = torch.randn(BATCH, 2, 4, 3), torch.randint(3, (BATCH,))
    losses, found = train(module, x, y)
    assert abs(losses[0] - nn.functional.cross_entropy(module(x), y)) > 1e-3
    run("./train --data . --weights w/parameters.safetensors --predict p.npy")
    module.load_state_dict(found)
    np.testing.assert_allclose(np.load("p.npy"), module(x).detach(), atol=1e-5)
