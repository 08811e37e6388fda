# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Holds samples out for validation, the same ones in every run."""

import itertools
import math
import pickle
import random
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TypeVar

_Sample = TypeVar("_Sample")


def held_out_marks(share: float) -> Iterator[bool]:
    """Yields for each sample of a stream whether it is held out.

    One of each block of 1 / `share` samples is, so that data that is sorted keeps
    its proportions.
    """
    draws = random.Random(0)
    for block in itertools.count():
        size = math.ceil((block + 1) / share) - math.ceil(block / share)
        chosen = int(draws.random() * size)
        yield from (place == chosen for place in range(size))


def split_stream(
    samples: Iterable[_Sample], share: float, folder: Path
) -> tuple[Iterator[_Sample], Iterator[_Sample]]:
    """Returns the samples to train on, and the others, which must be read second.

    These wait in a file in `folder`.
    """
    spool = tempfile.TemporaryFile(dir=folder)  # noqa: SIM115

    def kept() -> Iterator[_Sample]:
        for sample, is_held_out in zip(
            samples, held_out_marks(share), strict=False
        ):
            if is_held_out:
                pickle.dump(sample, spool)
            else:
                yield sample

    def held_out() -> Iterator[_Sample]:
        with spool:
            end = spool.tell()
            spool.seek(0)
            while spool.tell() < end:
                yield pickle.load(spool)

    return kept(), held_out()
