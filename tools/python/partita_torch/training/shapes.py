# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Chooses the shapes that a run of a DataLoader compiles, one entry for each."""

import collections
import contextlib
import dataclasses
import functools
import itertools
from collections.abc import Callable, Iterator
from typing import Any

from ..errors import InputError
from ..lines import Routine
from ..workers.loader_rows import count_batches, rows_in
from ..workers.loaders import SeededLoader
from .batches import FieldPath, fields_in
from .buckets import LEAST_GAIN, choose_buckets, covering, covers
from .data_loaders import DataLoaders
from .padding import MOST_SHAPES, size_of, spell_field
from .survey import MOST_SCANNED, SCANNED_BYTES, Shapes, Survey, bytes_of

_MOST_BUCKETS = 6


@dataclasses.dataclass
class Shape:
    """Is that of a batch, of a step, or of an entry."""

    rows: int
    fields: Shapes
    # This makes a batch that fits it.
    example: Callable[[], Any] = dataclasses.field(compare=False)
    trains: bool = True
    evaluates: bool = False
    # Without such an entry, a larger one takes its batches.
    is_optional: bool = False
    # That larger entry would train on copies of the rows of this short step.
    is_short: bool = False
    # The entry takes only the short last batch of a Dataset.
    is_rest: bool = False
    # These are batches of eval_data, whose types differ from those of training.
    has_other_types: bool = False

    def __str__(self) -> str:
        largest = max(self.fields.values(), key=lambda x: size_of({(): x}))
        return str([self.rows, *largest])


class ShapeChoice:
    """`entries` begins with the shape of the export. `facts` are for the workers
    of each loader, and may have these keys:

    varies      Each step chooses its entry.
    joined      A step takes so many batches.
    rows        A position in an epoch counts so many samples for each batch.
    is_uneven   Passes differ in their number of batches.
    may_fill    A pass's last step is filled up with copies if it has no entry.
    step_sizes  No step has another number of rows.
    pads_fully  Fields are padded to their greatest length first.
    is_exact    A batch is evaluated in an entry of its own size, if there is one.
    """

    def __init__(
        self, data: DataLoaders, used: list[FieldPath], joined: int, most: int
    ) -> None:
        self._data, self._used = data, used
        self._joined, self._most = joined, most
        self._survey = data.lengths.surveys[0]
        self._top = {
            path: x[0]
            for path, x in data.lengths.paddings[0].items()
            if path in used
        }
        leading = self._shape_of(data.leading_batch)
        padded = {path: data.padding[path][0] for path in self._top}
        self._leader = Shape(
            data.batch * joined,
            leading.fields | padded,
            leading.example,
            evaluates=True,
        )
        self.entries = [self._leader]
        self.facts: dict[str, dict[str, Any]] = {
            key: {"varies": False} for key in data.datasets
        }
        # These are the shapes that the batches of eval_data have once padded.
        self._evaluated: list[Shape] = []
        self._scanned = list(self._steps_of(self._surveyed(self._survey)))

    def _shape_of(self, batch: Any) -> Shape:
        arrays = dict(fields_in(batch))
        fields = {path: arrays[path].shape[1:] for path in self._used}
        return Shape(rows_in(arrays), fields, lambda: batch)

    def _surveyed(self, survey: Survey) -> list[Shape]:
        return [
            Shape(
                rows,
                {path: shapes[path] for path in self._used},
                functools.partial(survey.loader.batch, 0, step),
            )
            for step, (rows, shapes) in enumerate(
                zip(survey.counts, survey.drawn, strict=True)
            )
        ]

    def _rigid(self, shape: Shape) -> tuple[Any, ...]:
        """Returns the sizes that no padding may change."""
        return tuple(x for k, x in shape.fields.items() if k not in self._top)

    def _join(self, batches: list[Shape]) -> Shape:
        for other in batches:
            if self._rigid(other) != self._rigid(batches[0]):
                raise InputError(
                    f"a step joins {self._joined} batches, but one is {batches[0]} "
                    f"and another {other}, which cannot be padded. Let the "
                    "sampler make whole steps of one shape, and give micro_batch="
                )
        fields = covering([each.fields for each in batches])
        return Shape(sum(x.rows for x in batches), fields, batches[0].example)

    def _steps_of(self, batches: list[Shape]) -> Iterator[Shape]:
        for first in range(0, len(batches), self._joined):
            yield self._join(batches[first : first + self._joined])

    def _entry_for(self, step: Shape) -> Shape | None:
        fitting = (
            each
            for each in self.entries
            if (each.rows, self._rigid(each)) == (step.rows, self._rigid(step))
            and each.has_other_types == step.has_other_types
            and covers(each.fields, step.fields)
        )
        return min(fitting, key=lambda x: size_of(x.fields), default=None)

    def add_training(self, seed: int, steps: range, keeps_rest: bool) -> None:
        """Adds what these steps of a run need, and buckets of lengths."""
        data, facts = self._data, self.facts["data"]
        if data.is_irregular:
            self._add_irregular(seed, steps)
            facts |= {"may_fill": False, "is_uneven": data.is_uneven}
        elif not keeps_rest:
            return
        elif rows := data.rows_of_last_step(self._joined, steps):
            facts["step_sizes"] = [rows]
            if rows < self._leader.rows:
                # add_entries() insists on the entry if copies would matter.
                facts["may_fill"] = True
                self.entries.append(
                    dataclasses.replace(
                        self._leader,
                        rows=rows,
                        evaluates=False,
                        is_optional=True,
                        is_short=True,
                    )
                )
        self._add_buckets()
        if not data.is_irregular:
            self._add_short_bucket()
        if len(self.entries) > 1 or data.is_irregular:
            facts |= {
                "varies": True,
                "joined": self._joined,
                "rows": data.batch,
            }
        elif "step_sizes" in facts:
            del facts["step_sizes"]

    def _add_irregular(self, seed: int, steps: range) -> None:
        groups = collections.defaultdict(list)
        for step in self._scan(seed, steps):
            groups[step.rows, self._rigid(step)].append(step)
            if len(groups) > self._most:
                break
        for members in groups.values():
            fields = covering([each.fields for each in members])
            # Under a budget, many rows go with short ones only.
            if not self._survey.rows_vary:
                fields |= self._top
            wanted = dataclasses.replace(members[0], fields=fields)
            if not self._entry_for(wanted):
                self.entries.append(wanted)
        self._require_few("dataset", self._most)

    def _scan(self, seed: int, steps: range) -> Iterator[Shape]:
        """Yields the shapes of a run's steps, as far as the limits allow."""
        data, read, rows = self._data, 0, 0
        loader = SeededLoader(self._survey.loader.loader, seed)
        known = self._surveyed(self._survey) if seed == 0 else []

        def look(number: int) -> Shape:
            nonlocal read
            if number < len(known):
                return known[number]
            at = loader.locate(number, data.is_uneven)
            if loader.has_separate_rows:
                batch = loader.loader.collate_fn([loader.sample(*at, 0)])
            else:
                batch = loader.batch(*at)
            read += bytes_of(dict(fields_in(batch)))
            shape = self._shape_of(batch)
            if loader.has_separate_rows:
                shape.rows = len(loader.draw(*at)[0])
            shape.example = functools.partial(loader.batch, *at)
            return shape

        for step in steps:
            batches = []
            # The step that needs a bad sample reports it, after a checkpoint.
            with contextlib.suppress(Exception):
                batches = list(map(look, data.batches_of(step, self._joined)))
            if not batches or rows > MOST_SCANNED or read > SCANNED_BYTES:
                return
            rows += sum(each.rows for each in batches)
            yield self._join(batches)

    def _add_buckets(self) -> None:
        """Only the most common size of a step is worth several lengths."""
        keys = [(each.rows, self._rigid(each)) for each in self._scanned]
        if not self._top or not keys or self._most == 1:
            return
        usual = collections.Counter(keys).most_common(1)[0][0]
        steps = list(
            itertools.compress(self._scanned, (x == usual for x in keys))
        )
        fields = covering([each.fields for each in steps])
        top = self._entry_for(dataclasses.replace(steps[0], fields=fields))
        if not top or 2 * len(steps) < len(keys):
            return
        room = min(_MOST_BUCKETS, 1 + self._most - len(self.entries))

        def lengths(shape: Shape) -> Shapes:
            return {path: shape.fields[path] for path in self._top}

        shortest = min(steps, key=lambda each: size_of(each.fields))
        for bucket in choose_buckets(
            list(map(lengths, steps)), lengths(top), room
        ):
            wanted = Shape(
                top.rows,
                top.fields | bucket,
                shortest.example,
                is_optional=True,
            )
            if all(
                wanted.fields != x.fields or x.rows != top.rows
                for x in self.entries
            ):
                self.entries.append(wanted)

    def _add_short_bucket(self) -> None:
        """The last step of a short epoch may be worth a length of its own."""
        if not self._scanned or len(self.entries) >= self._most:
            return
        last = self._scanned[-1]
        whole = dataclasses.replace(last, rows=self._leader.rows)
        now, bucket = self._entry_for(last), self._entry_for(whole)
        if not now or not bucket:
            return
        saved = last.rows * (size_of(now.fields) - size_of(bucket.fields))
        drawn = sum(x.rows * size_of(x.fields) for x in self._scanned)
        if saved > LEAST_GAIN * drawn:
            self.entries.append(dataclasses.replace(bucket, rows=last.rows))

    def add_evaluation(self, needs_one_length: bool, has_other_types: bool) -> None:
        """Predictions are one array, and so need one length."""
        data = self._data
        if "eval_data" not in data.datasets:
            # The run may evaluate its training data.
            for each in self.entries:
                each.evaluates |= data.is_irregular
            return
        survey, padding = data.lengths.surveys[1], data.lengths.paddings[1]
        batches = self._surveyed(survey) or [self._shape_of(survey.shortest)]
        top = {path: padding[path][0] for path in self._top}
        self._note_evaluated(survey, batches, top, has_other_types)
        groups = collections.defaultdict(list)
        for each in batches:
            groups[self._rigid(each)].append(each)
        takers = []
        for members in groups.values():
            longest = max(members, key=lambda each: size_of(each.fields))
            rows = longest.rows if survey.rows_vary else members[0].rows
            wanted = Shape(
                rows,
                longest.fields | top,
                longest.example,
                trains=False,
                evaluates=True,
                has_other_types=has_other_types,
            )
            takers.append(self._evaluator_for(wanted, len(groups) > 1))
            self._require_few("eval_data", MOST_SHAPES)
        buckets = [
            each
            for each in self.entries
            if each.is_optional
            and each.rows == self._leader.rows
            and not has_other_types
        ]
        # A batch of few rows would be filled up with many copies.
        if needs_one_length or 2 * batches[0].rows <= self._leader.rows:
            buckets = []
        for each in buckets:
            each.evaluates = True
        is_plain = takers[0] is self._leader or not takers[0].trains
        self.facts["eval_data"] = {
            "varies": bool(
                len(takers) > 1 or survey.rows_vary or buckets or not is_plain
            ),
            "pads_fully": needs_one_length,
        }

    def _note_evaluated(
        self,
        survey: Survey,
        batches: list[Shape],
        top: Shapes,
        has_other_types: bool,
    ) -> None:
        loader = survey.loader
        # The evaluation that needs a bad sample reports it.
        with contextlib.suppress(Exception):
            if loader.may_end_short():
                last = loader.batch(0, count_batches(loader) - 1)
                batches = [*batches, self._shape_of(last)]
        for each in batches:
            shape = dataclasses.replace(
                each,
                fields=each.fields | top,
                trains=False,
                evaluates=True,
                is_optional=True,
                has_other_types=has_other_types,
            )
            if shape not in self._evaluated:
                self._evaluated.append(shape)

    def cuts_evaluation(self) -> bool:
        """True if evaluation would divide or fill up batches, and need not."""
        sizes = {x.rows for x in self.entries + self._evaluated if x.evaluates}
        return bool(self._evaluated) and len(sizes) > 1 and self._most > 1

    def keep_evaluated_batches(self) -> str:
        """Gives each size of a batch of eval_data an entry, or says why not."""
        self.facts["eval_data"] |= {"varies": True, "is_exact": True}
        for wanted in self._evaluated:
            found = self._entry_for(wanted)
            if found and found.fields == wanted.fields:
                found.evaluates = True
            elif len(self.entries) < self._most:
                self.entries.append(wanted)
            else:
                return (
                    "the loss depends on which samples share a batch, but "
                    f"{self._most} shapes do not suffice for all sizes in "
                    f"eval_data. Batches such as {wanted} would be divided or "
                    "filled up, which changes eval_loss. Give a greater max_shapes="
                )
        return ""

    def _evaluator_for(self, wanted: Shape, keeps_batches: bool) -> Shape:
        """Returns an entry for such batches, and adds it if there is none."""
        alike = [
            each
            for each in self.entries
            if each.fields == wanted.fields
            and each.has_other_types == wanted.has_other_types
            and (each.rows <= 2 * wanted.rows or not keeps_batches)
            and not each.is_optional
        ]
        if not alike:
            self.entries.append(wanted)
        found = max(alike, key=lambda each: each.rows, default=wanted)
        found.evaluates = True
        return found

    def _require_few(self, name: str, most: int) -> None:
        if len(self.entries) <= most:
            return
        first, *others = self.entries
        varying = [
            spell_field(path)
            for path, shape in first.fields.items()
            if path not in self._top
            and any(x.fields[path] != shape for x in others)
        ]
        if not varying:
            advice = (
                "Let the sampler round its batch sizes, for instance down to "
                "multiples of 8"
            )
        elif self._data.wishes.against_padding:
            advice = (
                f"Partita cannot pad them, since {self._data.wishes.against_padding}"
                ". Let the collate function round lengths up, as "
                "pad_to_multiple_of= does"
            )
        else:
            advice = (
                f"The collate function does not pad {varying[0]}, so neither does "
                "Partita. Resize or crop to fewer sizes, and drop the short batches "
                "of buckets; or if the step ignores padding, ask for it by pad_values="
            )
        raise InputError(
            f"the batches of {name} need more than {most} shape"
            f"{'s' * (most > 1)}, such as {', '.join(map(str, self.entries[:4]))}. "
            f"{advice}"
        )

    def describe(self) -> Iterator[str]:
        if len(self.entries) == 1 and not self._top:
            return
        by_size = sorted(
            self.entries, key=lambda x: (-x.rows, size_of(x.fields))
        )
        text = ", ".join(str(each) for each in by_size if each.trains)
        if own := [str(each) for each in by_size if not each.trains]:
            text += f"; for evaluation {', '.join(own)}"
        if self._top and self._scanned:
            drawn = sum(
                x.rows * size_of(x.fields) for x in self._surveyed(self._survey)
            )
            taken = (self._entry_for(x) or self._leader for x in self._scanned)
            computed = sum(x.rows * size_of(x.fields) for x in taken)
            text += (
                f"; in {self._survey.rows} scanned samples, padding is "
                f"{max(0, 1 - drawn / computed):.0%} of the steps, beside the "
                "collate function's own"
            )
        yield Routine(f"shapes    {text}")
