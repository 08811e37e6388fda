# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Joins the batches that the processes of a script for DDP would each draw."""

import copy
from collections.abc import Iterator
from typing import Any


class JoinedBatches:
    """Is a batch sampler, whose batch has those of all replicas in their order."""

    def __init__(self, batches: Any, count: int) -> None:
        """Either `batches` or its `sampler` has a `rank`."""
        self._replicas = [copy.copy(batches) for _ in range(count)]
        self._ranked: list[Any] = []
        for rank, each in enumerate(self._replicas):
            if not hasattr(each, "rank"):
                each.sampler = copy.copy(each.sampler)
            self._ranked.append(each if hasattr(each, "rank") else each.sampler)
            self._ranked[-1].rank = rank
        # A script that calls train() for each epoch has set this.
        self._first_epoch = getattr(self._ranked[0], "epoch", 0)
        self.drop_last = getattr(batches, "drop_last", False)

    def set_epoch(self, epoch: int) -> None:
        for each in self._ranked:
            if hasattr(each, "set_epoch"):
                each.set_epoch(self._first_epoch + epoch)

    def __len__(self) -> int:
        return min(map(len, self._replicas))

    def __iter__(self) -> Iterator[list[Any]]:
        for batches in zip(*self._replicas):  # noqa: B905
            yield [index for batch in batches for index in batch]
