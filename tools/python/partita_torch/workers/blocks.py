# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Digests blocks of samples, by which a checkpoint recognises its data.

The blocks depend only on the number of samples, so two starts can compare those
that both have had the time to read. They grow, which keeps a checkpoint's index
small however cheap the samples are.
"""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import time
from collections.abc import Iterator
from multiprocessing.connection import Connection

import numpy as np

from . import fields
from .loader_rows import ENDLESS
from .loading import Samples
from .processes import Child

_SECONDS = 1.5
# A sample may be writing a cache file, so it gets this long to end by itself.
_SECONDS_OF_GRACE = 5
# A stream without an end would always take the whole time.
_MOST_WITHOUT_END = 4096

# This has a digest for each input, and none if a sample of the block is bad.
_Block = dict[str, str]


def _ranges(count: int) -> Iterator[range]:
    begin = 0
    while begin < count:
        end = min(begin + begin // 4 + 1, count)
        yield range(begin, end)
        begin = end


def _digest(samples: Samples, places: range, deadline: float) -> _Block:
    digests = {
        name: hashlib.blake2s(digest_size=6) for name in samples.repeated
    }
    stride = samples.stride()
    for place in places:
        if time.monotonic() > deadline:
            return {}
        try:
            arrays = fields.arrays_of(
                samples.get(place * stride % len(samples))
            )
            samples.check(arrays)
            for name, digest in digests.items():
                digest.update(
                    np.ascontiguousarray(arrays[samples.keys[name]]).data
                )
        except Exception:
            # The step that needs this sample reports it, and the run goes on
            # once it has been repaired.
            return {}
    return {name: each.hexdigest() for name, each in digests.items()}


def _read(
    samples: Samples, seconds: float, most: int | None = None
) -> list[_Block]:
    count = len(samples) if len(samples) < ENDLESS else _MOST_WITHOUT_END
    deadline = time.monotonic() + seconds

    def send_all(pipe: Connection) -> None:
        for places in itertools.islice(_ranges(count), most):
            pipe.send(_digest(samples, places, deadline))

    blocks: list[_Block] = []
    child, end = Child(send_all), deadline + _SECONDS_OF_GRACE
    with contextlib.suppress(EOFError):
        while child.pipe.poll(max(0, end - time.monotonic())):
            blocks.append(child.pipe.recv())
    child.end()
    while blocks and not blocks[-1]:
        blocks.pop()
    return blocks


def digest_blocks(samples: Samples) -> dict[str, str]:
    """Returns the digests of each input, with commas. An unknown one is empty."""
    first = _read(samples, _SECONDS) if samples.repeated else []
    # Sample 0 does not show whether the others can be repeated.
    again = _read(samples, 2 * _SECONDS, len(first)) if first else []
    pairs = [(a, b) if a and b else ({}, {}) for a, b in zip(first, again)]  # noqa: B905
    return {
        name: ",".join(a.get(name, "") for a, _ in pairs)
        for name in samples.repeated
        if all(a.get(name) == b.get(name) for a, b in pairs)
    }
