# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gives a script's own loop the batches of a run."""

from typing import Any

from torch.utils.data import DataLoader

from ..errors import InputError
from ..workers import loaders
from .wrappers import inner_data


class SeededLoader(loaders.SeededLoader):
    """A DataLoader with the order and the random numbers of a run of Partita.

    Iterate over this to compare a run with a loop in PyTorch; each iteration is
    the next epoch. Reading a batch reseeds the global generators. No
    `worker_init_fn` is called, since the batches are made in this process.

    Args:
        loader: A DataLoader, or any iterable of batches that `train` takes.
        seed: The `seed` of the run.
    """

    # The script's own loop may change what its data read between two epochs.
    _copies_variables = False

    def __init__(self, loader: Any, seed: int = 0) -> None:
        if not isinstance(inner := inner_data(loader), DataLoader):
            raise InputError(
                f"SeededLoader has got a {type(loader).__name__}, expected a "
                "DataLoader or an iterable of batches; SeededDataset takes a data set"
            )
        super().__init__(inner, seed)
