# ===- layer_models.py - group norms and recurrent layers ------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Models for test_fused_layers.py, with the launches that a step may have."""

import collections
import re
import warnings
from collections.abc import Callable
from typing import Any

import torch
from torch import nn
from torch.nn import functional
from torch.nn.utils import rnn

BATCH = 6


class GroupNorms(nn.Module):  # type: ignore[misc]
    """Of images in both layouts, without a scale, of instances and of vectors."""

    FUSED = ("5 x group norm",)

    def __init__(self, dynamo: bool) -> None:
        super().__init__()
        self.dynamo = dynamo
        self.narrow = nn.Sequential(
            nn.Conv2d(3, 8, 3, padding=1), nn.GroupNorm(4, 8), nn.SiLU()
        )
        self.wide = nn.Sequential(
            nn.Conv2d(3, 40, 3, padding=1), nn.GroupNorm(5, 40), nn.SiLU()
        )
        self.branch = nn.Sequential(
            nn.Conv2d(40, 40, 3, padding=1, bias=False),
            nn.InstanceNorm2d(40, affine=True),
            nn.GELU(),
            nn.Conv2d(40, 40, 1),
            nn.GroupNorm(1, 40, affine=False),
        )
        self.head = nn.Sequential(nn.GroupNorm(4, 48), nn.Linear(48, 5))

    def forward(self, x: Any) -> Any:
        y = self.wide(x)
        images = self.narrow(x), functional.relu(y + self.branch(y))
        return self.head(torch.cat([each.mean((2, 3)) for each in images], 1))

    @staticmethod
    def batch() -> tuple[Any, Any]:
        return torch.randn(BATCH, 3, 7, 5), torch.randint(0, 5, (BATCH,))

    @staticmethod
    def check(launches: collections.Counter[str], _train: str) -> None:
        assert launches["group_mean"] == 2 * 5, launches
        assert launches["group_norm_sums"] == 5, launches
        # Only the input; the wide images keep their channels last.
        assert launches["transpose"] == 1, launches


class Recurrent(nn.Module):  # type: ignore[misc]
    """Each cell, both directions, a trained first state and last states."""

    FUSED = ("4 x recurrent layer",)
    DIRECTIONS, LENGTH = 2 * 2 + 2 + 1, 9

    def __init__(self, dynamo: bool) -> None:
        super().__init__()
        self.dynamo = dynamo
        self.embed = nn.Embedding(50, 6)
        self.lstm = nn.LSTM(6, 5, 2, batch_first=True, bidirectional=True)
        self.gru = nn.GRU(10, 7, batch_first=True, bidirectional=True)
        self.start = nn.Parameter(torch.randn(2, 1, 7))
        self.head = nn.Linear(5 + 7 + 4, 5)
        # The newer exporter unrolls nn.RNN and knows no packed sequences.
        self.last = (nn.GRU if dynamo else nn.RNN)(14, 4, batch_first=True)

    def forward(self, x: Any) -> Any:
        y, start = self.embed(x), self.start.expand(-1, x.shape[0], -1)
        if not self.dynamo:
            y = rnn.pack_padded_sequence(y, (x > 0).sum(1), batch_first=True)
        y, (_, cells) = self.lstm(y)
        y, states = self.gru(y, start.contiguous())
        y = self.last(y)[1]
        return self.head(torch.cat([cells[-1], states[0], y[0]], 1))

    @classmethod
    def batch(cls) -> tuple[Any, Any]:
        lengths = torch.tensor([cls.LENGTH, 8, 8, 5, 2, 1])
        x = torch.randint(1, 50, (BATCH, cls.LENGTH))
        x *= torch.arange(cls.LENGTH) < lengths[:, None]
        return x, torch.randint(0, 5, (BATCH,))

    @classmethod
    def check(cls, launches: collections.Counter[str], train: str) -> None:
        assert launches["recurrent"] == cls.DIRECTIONS, launches
        assert launches["recurrent_grad"] == cls.DIRECTIONS, launches
        # The inputs of all steps and three gradients; and the head.
        assert launches["matmul"] == 4 * cls.DIRECTIONS + 3, launches
        # Weights are read as they are stored, in PyTorch's order of the gates.
        weights = re.findall(r"nn\.recurrent (%[\w.]+),", train)
        reads = set(re.findall(r"(%[\w.]+) = nn\.read", train))
        assert len(weights) == cls.DIRECTIONS and reads >= set(weights), train


MODELS: dict[str, Callable[[], Any]] = {
    "group-norms": lambda: GroupNorms(dynamo=True),
    "group-norms-torchscript": lambda: GroupNorms(dynamo=False),
    "recurrent": lambda: Recurrent(dynamo=True),
    "recurrent-torchscript": lambda: Recurrent(dynamo=False),
}


def export(model: Any, x: Any) -> None:
    batch: dict[str, Any] = (
        {"dynamic_shapes": ({0: "batch"},)}
        if model.dynamo
        else {"dynamic_axes": {"x": {0: "batch"}}}
    )
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        torch.onnx.export(
            model.eval(),
            (x,),
            "model.onnx",
            input_names=["x"],
            dynamo=model.dynamo,
            verbose=False,
            **batch,
        )


def check_step(model: Any, train: str, schedule: str) -> None:
    """The arguments are the IR of these phases."""
    train, schedule = (
        ir.partition("func.func @eval")[0] for ir in (train, schedule)
    )
    launches = re.findall(r'spmd\.launch "nn\.(\w+)"', schedule)
    model.check(collections.Counter(launches), train)
