# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Chooses the few lengths to which batches of many lengths are padded."""

import numpy as np

from .padding import size_of
from .survey import Shapes

# Buckets are added until steps compute this little more than the loop does,
# or until another would save less than this share.
_ENOUGH, LEAST_GAIN = 1.08, 0.02
# A shape that fewer batches take is not worth its compilation.
_BATCHES_PER_BUCKET = 2
_MOST_CUTS = 128


def covering(shapes: list[Shapes]) -> Shapes:
    """Returns the smallest shapes that all of these fit into."""
    return {
        path: tuple(map(max, zip(*(x[path] for x in shapes), strict=True)))
        for path in shapes[0]
    }


def covers(room: Shapes, shapes: Shapes) -> bool:
    return covering([room, shapes]) == room


def choose_buckets(
    batches: list[Shapes], top: Shapes, most: int
) -> list[Shapes]:
    """Returns growing shapes, of which `top` is the last.

    Each is as large as some batch, so that fields keep their relation, as
    tokens and their shifted labels must.
    """
    ordered = sorted(batches, key=size_of)
    most = min(most, len(ordered) // _BATCHES_PER_BUCKET)
    if most < 2:
        return [top]
    ends = np.unique(np.linspace(0, len(ordered), _MOST_CUTS + 1, dtype=int))
    rooms = [ordered[0]]
    for begin, end in zip(ends, ends[1:], strict=False):
        rooms.append(covering([rooms[-1], *ordered[begin:end]]))
    rooms[-1] = top
    sizes = np.array(list(map(size_of, rooms)), dtype=float)
    # One bucket for the batches from cut i to cut j computes so much.
    costs = np.where(
        ends[:, None] < ends, (ends - ends[:, None]) * sizes, np.inf
    )
    best, chosen = costs[0], [[j] for j in range(len(ends))]
    least = sum(map(size_of, ordered))
    while len(chosen[-1]) < most and best[-1] > _ENOUGH * least:
        totals = best[:, None] + costs
        if totals[:, -1].min() > (1 - LEAST_GAIN) * best[-1]:
            break
        chosen = [[*chosen[i], j] for j, i in enumerate(totals.argmin(axis=0))]
        best = totals.min(axis=0)
    return [rooms[j] for j in chosen[-1]]
