# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the batch of a call of train(), and how many steps it asks for."""

from collections.abc import Callable, Iterator

from ..errors import InputError
from ..lines import Routine
from ..options import TrainOptions
from .datasets import Datasets


class Extent:
    def __init__(
        self, data: Datasets, options: TrainOptions, accumulation: int
    ) -> None:
        """A step joins `accumulation` batches of a DataLoader by default."""
        self._data, self._length = data, data.length()
        self.batch = options.batch or data.batch * accumulation or 1
        if data.batch and (
            self.batch != data.batch if data.shared else self.batch % data.batch
        ):
            raise InputError(
                f"a step has {self.batch} samples, but the DataLoader makes "
                f"batches of {data.batch}"
                + (
                    ", which cannot be joined, since each has a number of its "
                    "own; give the DataLoader the whole batch, and micro_batch="
                    if data.shared
                    else "; leave out batch=, or give a multiple"
                )
            )
        self._steps, self._epochs = options.steps, options.epochs
        if self._steps is None and self._epochs is None:
            self._epochs = 1
        # This stays 0 where nothing happens by epochs, so that no stream is counted.
        self.per_epoch = 0
        # If this is set, the samples that fill no step make a smaller one.
        self.keeps_rest = bool(data.batch) or not options.drop_last

    def take_one_shape(self) -> bool:
        """Returns True if that changes the steps of an epoch."""
        before, self.keeps_rest = self.per_epoch, self._data.is_irregular
        self.per_epoch = before and self._steps_in(self._data)
        return self.per_epoch != before

    def count_epoch(self, is_needed: bool = False) -> int:
        if is_needed or self._epochs is not None:
            self.per_epoch = self.per_epoch or self._steps_in(self._data)
        return self.per_epoch

    def fits(self, data: Datasets) -> bool:
        """True if other data give the same steps and epochs."""
        if (data.batch, data.length()) != (self._data.batch, self._length):
            return False
        # A stream has no length, and is counted only where epochs matter.
        return not self.per_epoch or self.per_epoch == self._steps_in(data)

    def _steps_in(self, data: Datasets) -> int:
        steps, rest = divmod(data.count_samples(), self.batch)
        return max(1, steps + bool(rest and self.keeps_rest))

    def describe(self) -> Iterator[str]:
        if not self._data.batch or self.batch == self._data.batch:
            return
        joined = self.batch // self._data.batch
        yield Routine(f"step      joins {joined} batches of the DataLoader")
        if rest := self._batches_left_out():
            yield (
                f"note: the last {rest} batch(es) of each epoch fill no step, "
                "and are left out"
            )

    def _batches_left_out(self) -> int:
        """Returns the batches at the end of an epoch that a run of one shape drops."""
        if self.keeps_rest or not (self._data.batch and self.per_epoch):
            return 0
        return self._data.count_samples() % self.batch // self._data.batch

    def last_step(self) -> int:
        self.count_epoch()
        by_epochs = (
            None if self._epochs is None else self._epochs * self.per_epoch
        )
        return min(x for x in (self._steps, by_epochs) if x is not None)

    def flags(self) -> dict[str, int]:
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
