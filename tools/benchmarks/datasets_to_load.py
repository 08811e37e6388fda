# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The Datasets that tools/bench data gives to a program and to DataLoader."""

import os
from pathlib import Path
from typing import Any

import torch
from torch.utils.data import TensorDataset
from torchvision import datasets, transforms  # type: ignore[import-untyped]

# An epoch is longer than what is measured, so DataLoader starts only once.
SAMPLES = 100_000


class Repeated:
    def __init__(self, samples: Any) -> None:
        self.samples = samples

    def __len__(self) -> int:
        return SAMPLES

    def __getitem__(self, i: int) -> Any:
        return self.samples[i % len(self.samples)]


class Patches:
    """Random crops and flips of a cached volume with two channels."""

    def __init__(self) -> None:
        self.volume = torch.randn(2, 128, 128, 128)

    def __len__(self) -> int:
        return SAMPLES

    def __getitem__(self, i: int) -> Any:
        box = (..., *(slice(at, at + 64) for at in torch.randint(64, (3,))))
        volume = self.volume[box].flip(-1) * (1 + torch.rand(1))
        return volume, i % 2


def photos() -> Repeated:
    steps = transforms.Compose(
        [
            transforms.RandomResizedCrop(224),
            transforms.RandomHorizontalFlip(),
            transforms.ToTensor(),
        ]
    )
    return Repeated(datasets.ImageFolder(Path(os.environ["JPEG_TREE"]), steps))


def tensors() -> Repeated:
    return Repeated(
        TensorDataset(torch.randn(999, 3, 32, 32), torch.randint(2, (999,)))
    )
