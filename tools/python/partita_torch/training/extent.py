# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the batch of a call of train(), and how many steps it asks for."""

import decimal
import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

from ..errors import InputError
from .datasets import Datasets


def given_number(options: dict[str, Any], key: str) -> int | None:
    """Returns a number from the options, or else from their config file."""
    if key in options:
        return _whole(options[key])
    config = Path(options.get("config", os.devnull))
    entry = rf"""(?m)(?:^|[{{,])\s*["']?{key}["']?\s*:\s*["']?(\d[\w.+]*)"""
    found = re.search(entry, config.read_text("utf-8-sig", "replace"))
    return _whole(found[1]) if found else None


def _whole(value: Any) -> int:
    """The command also takes 1e4 and 10,000."""
    return int(decimal.Decimal(re.sub(r"[,\s_']", "", str(value))))


class Extent:
    """Completes `options` with what the data say."""

    def __init__(self, data: Datasets, options: dict[str, Any]) -> None:
        self._data, self._options = data, options
        self.batch = given_number(options, "batch") or data.batch or 1
        if data.batch and (
            self.batch != data.batch if data.shared else self.batch % data.batch
        ):
            raise InputError(
                f"batch={self.batch}, but the DataLoader makes batches of "
                f"{data.batch}; leave it out"
                + ", or give a multiple"
                * (not data.shared)
            )
        if data.batch or "config" not in options:
            options.setdefault("batch", self.batch)
        if data.workers and given_number(options, "workers") is None:
            options["workers"] = data.workers
        self._steps = given_number(options, "steps")
        self._epochs = given_number(options, "epochs")
        if self._steps is None and self._epochs is None:
            self._epochs = 1
        # This stays 0 where nothing happens by epochs, so that no stream is counted.
        self.per_epoch = 0

    def count_epoch(self, is_needed: bool = False) -> None:
        options = self._options
        is_implied = {"early_stopping", "best_metric"} & set(
            options
        ) or options.get("lr_schedule") == "plateau"
        evaluates = options.get("eval_every", is_implied and "epoch") == "epoch"
        if is_needed or evaluates or self._epochs is not None:
            self.per_epoch = max(1, self._data.count_samples() // self.batch)

    def last_step(self) -> int:
        self.count_epoch()
        by_epochs = (
            None if self._epochs is None else self._epochs * self.per_epoch
        )
        return min(x for x in (self._steps, by_epochs) if x is not None)

    def as_options(self) -> dict[str, int]:
        """Without these, a resumed run would take its length from the checkpoint."""
        both = {"steps": self._steps, "epochs": self._epochs}
        return {key: each for key, each in both.items() if each is not None}

    def as_trainer(self) -> dict[str, Callable[[], int]]:
        """Returns the attributes by which Lightning tells these."""
        return {
            "estimated_stepping_batches": self.last_step,
            "max_epochs": lambda: self._epochs or -1,
            "max_steps": lambda: self._steps or -1,
        }
