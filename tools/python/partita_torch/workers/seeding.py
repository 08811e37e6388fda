# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Makes a sample's random draws depend on the seed, its epoch and its index."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import itertools
import random
import struct
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import numpy as np

from .walker import parts_of, walk

Seeder = Callable[[int], object]

_LEAVES = (str, bytes, int, float, type(None), np.ndarray, np.generic)


def _global_seeders() -> list[Seeder]:
    torch = sys.modules.get("torch")
    own = [torch.default_generator.manual_seed] if torch else []
    return [random.seed, np.random.seed, *own]


def seed_globals(seed: int) -> None:
    """Seeds the generators of torch, NumPy and `random`."""
    _seed(_global_seeders(), _number(seed, -1, -1))


@contextlib.contextmanager
def keeping_globals() -> Iterator[None]:
    """Gives these generators their states back at the end of the block."""
    with contextlib.ExitStack() as undo:
        undo.callback(random.setstate, random.getstate())
        undo.callback(np.random.set_state, np.random.get_state())
        if torch := sys.modules.get("torch"):
            undo.callback(torch.set_rng_state, torch.get_rng_state())
        yield


def _number(seed: int, epoch: int, index: int) -> int:
    key = struct.pack("<Qqq", seed, epoch, index)
    return int.from_bytes(hashlib.blake2s(key).digest()[:4], "little")


def _seed(seeders: Iterable[Seeder], number: int) -> None:
    # Several generators share an algorithm, and would draw the same numbers.
    for seeder in seeders:
        number = (number + 0x9E3779B9) & 0xFFFFFFFF
        seeder(number)


def _seed_bits(bits: np.random.BitGenerator, number: int) -> None:
    bits.state = type(bits)(number).state


def seeder_of(thing: object) -> Seeder | None:
    torch = sys.modules.get("torch")
    if isinstance(thing, (random.Random, np.random.RandomState)):
        return thing.seed
    if isinstance(thing, np.random.Generator):
        return functools.partial(_seed_bits, thing.bit_generator)
    if torch and isinstance(thing, torch.Generator):
        return thing.manual_seed  # type: ignore[no-any-return]
    return None


def own_seeders(dataset: object) -> list[Seeder]:
    """Finds the generators that a data set, its transforms or its code own."""
    seeders = []

    def visit(thing: object) -> Iterable[object]:
        if seeder := seeder_of(thing):
            seeders.append(seeder)
        return () if seeder else parts_of(thing)

    walk([dataset], visit, lambda x: not isinstance(x, _LEAVES), depth_first=True)
    return seeders


class Reseeder:
    """Seeds the global generators, and those that `owner` refers to."""

    def __init__(self, owner: object) -> None:
        self._own = own_seeders(owner)

    def __call__(self, seed: int, epoch: int, index: int) -> None:
        seeders = itertools.chain(self._own, _global_seeders())
        _seed(seeders, _number(seed, epoch, index))


class SeededDataset:
    """A data set with the random numbers that it has in a run of Partita.

    Wrap a Dataset in this to see the samples of a run, or to compare the run
    with a loop in PyTorch. Reading a sample reseeds the global generators.

    Args:
        dataset: A map-style data set.
        seed: The `seed` of the run.
    """

    def __init__(self, dataset: Any, seed: int = 0) -> None:
        self.dataset = dataset
        self.seed = seed
        self.epoch = 0
        self._reseed = Reseeder(dataset)

    def set_epoch(self, epoch: int) -> None:
        """Selects the random numbers of an epoch.

        Args:
            epoch: It counts from 0.
        """
        self.epoch = epoch

    def __len__(self) -> int:
        return len(self.dataset)

    def __getitem__(self, index: int) -> Any:
        self._reseed(self.seed, self.epoch, index)
        return self.dataset[index]
