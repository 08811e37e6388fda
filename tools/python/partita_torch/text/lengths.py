# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Measures samples, refuses those that are too long, and finds rows for them.

A *shape* is the length of a row, and that of its target or else 0. Padding costs
as much as tokens do. So if few samples are long, the others get a second, short
shape: 1,000 texts of 100 tokens and one of 500 take 128,512 positions in the
shapes 128 and 512, and 512,512 in the long one alone.
"""

import collections
import dataclasses
import itertools
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from ..errors import InputError
from .rows import Row
from .samples import Sample

# Chosen lengths are multiples of this, which suits the kernels' tiles.
_STEP = 64
# A second shape costs an export and a compilation, which fewer samples do not repay.
_FEWEST_SHORT_SAMPLES = 100
_USUAL_BATCH = 8


class Shape(NamedTuple):
    sequence: int
    target: int = 0

    def holds(self, other: "Shape") -> bool:
        return other.sequence <= self.sequence and other.target <= self.target

    def rounded(self) -> "Shape":
        return Shape(*(-(-length // _STEP) * _STEP for length in self))


class TwoShapes(NamedTuple):
    """A program finds the rows of a shape in the folder of its export's name."""

    long_name: str
    short_name: str
    short: Shape


class TooLong(InputError):
    """Samples exceed their rows.

    Attributes:
        needed: The shape that holds as much of them as the model takes.
        counts: What `Lengths.counts` returns.
    """

    def __init__(
        self, message: str, needed: Sequence[int], counts: list[list[int]]
    ) -> None:
        super().__init__(message)
        self.needed, self.counts = Shape(*needed), counts


@dataclasses.dataclass
class Lengths:
    """What is known of the samples' lengths before truncation."""

    longest: Shape = dataclasses.field(default=Shape(0))
    first_too_long: str = ""
    too_long: int = 0
    _counts: collections.Counter[Shape] = dataclasses.field(
        default_factory=collections.Counter
    )

    def add(self, where: str, sample: Sample) -> None:
        sequences, target = sample.sequences, 0
        if "decoder_input_ids" in sequences:
            target = len(sequences["labels"]) + sample.dropped_of_target
        beyond = sample.dropped - sample.dropped_of_target + sample.reserved
        shape = Shape(len(sequences["input_ids"]) + beyond, target)
        self.longest = Shape(*map(max, self.longest, shape))
        self._counts[shape.rounded()] += 1
        if sample.dropped:
            self.too_long += 1
            self.first_too_long = self.first_too_long or where

    def counts(self) -> list[list[int]]:
        """Lists each rounded shape's two lengths, and its number of samples."""
        return [[*shape, n] for shape, n in sorted(self._counts.items())]

    def refusal(self, rows: Shape, limit: int | None, hint: str) -> TooLong:
        """`limit` is the model's, and `hint` says what a row must hold."""
        exceeded = [
            (kind, length, longest)
            for kind, length, longest in zip(
                Shape._fields, rows, self.longest, strict=True
            )
            if longest > length
        ]
        found = " and ".join(
            f"the longest {kind} has {longest} tokens, for {length} in a row"
            for kind, length, longest in exceeded
        )
        flags = " ".join(f"--{kind}-length {n}" for kind, _, n in exceeded)
        remedy = f"pass {flags}"
        needed = self.longest.rounded()
        if limit:
            needed = Shape(*(min(length, limit) for length in needed))
            if max(self.longest) > limit:
                remedy = f"the model takes {limit}, so shorten them"
        return TooLong(
            f"{self.first_too_long}: {self.too_long} of {self._counts.total()} "
            f"samples are too long{hint}: {found}; {remedy}, or cut them with "
            "--truncate right or --truncate left",
            needed,
            self.counts(),
        )


def choose_short_shape(counts: list[list[int]], long: Shape) -> Shape | None:
    """Returns the shape that saves the most positions, if that is half of all."""

    def samples_in(shape: Shape) -> int:
        return sum(n for *each, n in counts if shape.holds(Shape(*each)))

    def saving(shape: Shape) -> int:
        return samples_in(shape) * (sum(long) - sum(shape))

    sides = ({min(x[side], long[side]) for x in counts} for side in (0, 1))
    shapes = itertools.starmap(Shape, itertools.product(*map(sorted, sides)))
    short = max(shapes, key=saving)
    positions = sum(long) * sum(n for *_, n in counts)
    is_worth = 2 * saving(short) >= positions
    is_many = samples_in(short) >= _FEWEST_SHORT_SAMPLES
    return short if is_worth and is_many else None


def by_shape(
    rows: Iterable[Row], shapes: TwoShapes
) -> Iterator[tuple[str, Row]]:
    """Yields each row with the name of its shape.

    A few short rows complete the last batch of long ones. So a lone long sample
    has no more weight than the others, and the long shape never lacks samples.
    """
    spare: list[Row] = []
    long_rows = 0
    for row in rows:
        target = row["labels"] if "decoder_input_ids" in row else []
        shape = Shape(len(row["input_ids"]), len(target))  # type: ignore[arg-type]
        if not shapes.short.holds(shape):
            long_rows += 1
            yield shapes.long_name, row
        elif len(spare) < _USUAL_BATCH:
            spare.append(row)
        else:
            yield shapes.short_name, row
    missing = -long_rows % _USUAL_BATCH if long_rows else _USUAL_BATCH
    for number, row in enumerate(spare):
        yield shapes.long_name if number < missing else shapes.short_name, row
