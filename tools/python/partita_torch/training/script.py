# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Has what a script gives to train(), once it has passed the door."""

import dataclasses
from collections.abc import Callable
from typing import Any

from torch import nn

from ..devices.host import Placement
from ..errors import InputError
from ..lines import Routine
from ..options import TrainOptions
from .binding import Loss
from .callbacks import Callbacks
from .data_loaders import open_data
from .datasets import Datasets
from .extent import Extent
from .optimization import Optimization
from .padding import Wishes
from .progress import Progress


@dataclasses.dataclass
class Script:
    module: nn.Module
    # The step and the callbacks get the module with its wrappers.
    wrapped: nn.Module
    dataset: Any
    eval_data: Any
    loss: Loss
    step: Callable[..., Any] | None
    callbacks: Callbacks
    wishes: Wishes
    keep_modes: bool
    placement: Placement
    # These are options of `partita train`, whether from keywords or from a file.
    options: TrainOptions
    accumulation: int
    objects: Optimization | None = None
    # A batch has the samples of so many processes of a script for DDP.
    replicas: int = 1
    # The batches of eval_data have those of so many.
    eval_replicas: int = 1
    # If set, the step sums over samples. See `batch_checks.check_joining`.
    sums_samples: bool = False

    def __post_init__(self) -> None:
        self._has_batch = self.options.batch is not None
        self._measure_data()
        self.progress = Progress(lambda: self.extent.count_epoch(True))

    def _measure_data(self) -> None:
        self.data = self._open_data()
        self.extent = Extent(self.data, self.options, self.accumulation)
        self.options = self.options.with_defaults(batch=self.extent.batch)
        if workers := self.data.workers:
            self.options = self.options.with_defaults(workers=workers)
        if not self.data.batch:
            return
        if self.wishes.max_shapes == 1 or self.options.own_data:
            self.extent.take_one_shape()
        elif self.options.drop_last:
            raise InputError(
                "a DataLoader makes its own batches; give drop_last=True to it, "
                "not to train()"
            )

    def forgo_padding(self, reason: str) -> None:
        """Lets each batch keep the shape that its collate function gives it."""
        self.wishes.against_padding = reason
        has_epochs = bool(self.extent.per_epoch)
        if not self._has_batch:
            self.options = self.options.without("batch")
        self._measure_data()
        self.extent.count_epoch(has_epochs)

    @property
    def is_strict(self) -> bool:
        return self.options.is_strict

    def refuse(self, fault: str) -> None:
        """Stops the call for a fault of its result, unless strict=False is given."""
        if self.is_strict:
            raise InputError(f"{fault}; strict=False trains all the same")
        self.say(f"note: {fault}")

    @property
    def evaluates(self) -> bool:
        """A run without held-out data may be told to evaluate its training data."""
        has_data = "eval_data" in self.data.datasets
        return has_data or self.options.asks_for_evaluation

    @property
    def accumulated(self) -> int:
        """Returns over how many batches Accelerate averages. batch= overrides it."""
        return (
            1 if self._has_batch or not self.data.batch else self.accumulation
        )

    def reopen_data(self) -> Datasets:
        """Returns the data as a callback has left them."""
        data = self._open_data()
        if not self.extent.fits(data):
            raise InputError(
                "a callback has changed the length of the data or the size of "
                "their batches; do that between two calls of train()"
            )
        return data

    def _open_data(self) -> Datasets:
        return open_data(
            self.dataset, self.eval_data, self.options, self.wishes
        )

    def say(self, line: str) -> None:
        if not (isinstance(line, Routine) and self.options.quiet):
            print(line, flush=True)
