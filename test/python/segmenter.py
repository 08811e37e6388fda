# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A tiny segmentation network, and its programs for the tests of data."""

import contextlib
import copy
import functools
import tempfile
from pathlib import Path

import torch
from harness import metrics, run
from partita_torch import export
from torch import nn

CLASSES = 3


def network(*shape, classes=CLASSES):
    """Returns the same network whenever it is given the same sample shape."""
    conv = getattr(nn, f"Conv{len(shape) - 1}d")
    with torch.random.fork_rng():
        torch.manual_seed(1)
        return nn.Sequential(
            conv(shape[0], 4, 3, padding=1), nn.Tanh(), conv(4, classes, 1)
        )


@functools.cache
def compiled(parent, flags, shape=(3, 8, 8), classes=CLASSES):
    """Returns the program of `network`, in a folder of `parent`."""
    folder = Path(tempfile.mkdtemp(dir=parent))
    net, x = network(*shape, classes=classes), torch.zeros(2, *shape)
    export(net, x, folder / "model.onnx", input_names=["images"])
    with contextlib.chdir(folder):
        run(f"partita compile model.onnx --search off -o train {flags}")
    return folder / "train"


def losses_of(program, flags, launcher=""):
    command = f"{launcher} {program} --threads 1 --metrics log --lr 0.3 {flags}"
    run(command)
    return metrics("loss", "log")


def sgd(net, batches, loss=nn.functional.cross_entropy, rate=0.3):
    """Yields the loss of each step, and a copy of `net` as it is afterwards."""
    net = copy.deepcopy(net)
    optimizer = torch.optim.SGD(net.parameters(), rate)
    for x, y in batches:
        optimizer.zero_grad()
        value = loss(net(x), y)
        value.backward()
        optimizer.step()
        yield value.item(), net
