# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A row's model and batch, which are the same in each side's process."""

from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import nn

from . import models
from .rows import Row
from .task import LEARNING_RATE, WEIGHT_DECAY


class Job:
    def __init__(self, row: Row) -> None:
        torch.manual_seed(0)
        self.row = row
        self.module, inputs, labels = models.create(row.model, row.size)
        self.names = list(inputs)
        # The labels come last.
        self.batch = [*inputs.values(), labels]
        self.norms = [
            each
            for each in self.module.train().modules()
            if isinstance(each, nn.modules.batchnorm._BatchNorm)
        ]
        # A layer that begins at 0 would hide a wrong result before it.
        for weight in self.module.parameters():
            weight.data += 1e-3 * torch.randn_like(weight)
        if row.predicts and self.norms:
            self.take_statistics()

    def take_statistics(self) -> None:
        """Without real statistics, a deep net's values vanish or overflow."""
        for each in self.norms:
            each.momentum = 1.0
        with torch.no_grad():
            self.module(*self.inputs)

    @property
    def inputs(self) -> list[Any]:
        return self.batch[:-1]

    def autocast(self) -> Any:
        is_on = self.row.precision == "bf16"
        return torch.autocast("cpu", torch.bfloat16, enabled=is_on)

    def loss(self, module: Any, batch: list[Any]) -> Any:
        *inputs, labels = batch
        with self.autocast():
            output = module(*inputs)
            if labels.is_floating_point():
                return nn.functional.mse_loss(output, labels)
            logits = output.flatten(0, -2)
            return nn.functional.cross_entropy(logits, labels.flatten())

    def optimizer(self) -> Any:
        return torch.optim.AdamW(
            self.module.parameters(),
            LEARNING_RATE,
            weight_decay=WEIGHT_DECAY,
            fused=True,
        )

    def stepper(self, module: Any, loss_of: Any) -> Any:
        """Returns the body of a usual training loop."""
        optimizer = self.optimizer()

        def step() -> float:
            optimizer.zero_grad()
            loss = loss_of(module, self.batch)
            loss.backward()
            # The command clips by default.
            if self.row.interface == "partita-torch":
                nn.utils.clip_grad_norm_(module.parameters(), 1, foreach=True)
            optimizer.step()
            return float(loss.detach())

        return step

    def write_data(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        names = [*self.names, "labels"]
        for name, value in zip(names, self.batch, strict=True):
            np.save(folder / f"{name}.npy", value.numpy())
