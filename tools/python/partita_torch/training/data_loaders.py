# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Prepares the DataLoaders of a call of train() for the workers."""

import collections
import contextlib
import copy
import functools
import itertools
import math
import types
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import torch
from torch.utils.data import DataLoader, IterableDataset, default_collate

from ..errors import InputError
from ..options import TrainOptions
from ..rehearsal.own_batches import chosen_rows, epochs_of, first_rows
from ..workers.fields import DatasetError
from ..workers.loader_rows import (
    Arrays,
    LoaderRows,
    arrays_in,
    count_batches,
    padded,
    rows_in,
)
from ..workers.loaders import SeededLoader, is_loader, worker_set_up
from ..workers.processes import in_child
from ..workers.readers import CopyError
from ..workers.seeding import keeping_globals, own_seeders
from .batches import (
    FieldPath,
    as_tensor,
    fields_in,
    leaves_in,
    rebuild,
    spell,
)
from .buckets import covering
from .datasets import Datasets, Example, Paths, Tensors, split, stacked
from .padding import Lengths, Wishes, size_of
from .survey import Shapes
from .unsendable import refusal_of

# A run by steps looks so many batches ahead for the end of a stream.
_SIGHT_IN_STREAMS = 256


def open_data(
    training: Any, evaluation: Any, options: TrainOptions, wishes: Wishes
) -> Datasets:
    data = {"data": training}
    if evaluation is not None:
        data["eval_data"] = evaluation
    if isinstance(training, IterableDataset):
        data["data"] = training = DataLoader(training, options.batch or 1)
    elif is_loader(training) and options.no_shuffle:
        raise InputError(
            "no_shuffle is for a Dataset; a DataLoader has its own order"
        )
    share = options.held_out_share
    if share and evaluation is not None:
        raise InputError("validation_split and eval_data exclude each other")
    if is_loader(training):
        if share:
            raise InputError(
                "validation_split is for a Dataset; give a second DataLoader as eval_data"
            )
        if evaluation is not None and not is_loader(evaluation):
            data["eval_data"] = _loader_like(training, evaluation)
        return DataLoaders(data, wishes)
    if wishes.max_length or wishes.pad_values:
        raise InputError(
            "max_length and pad_values are for the batches of a DataLoader"
        )
    if is_loader(evaluation):
        is_plain = evaluation.collate_fn is default_collate
        if not is_plain or len(evaluation.sampler) != len(evaluation.dataset):
            raise InputError(
                "eval_data is a DataLoader; give the training data as one too"
            )
        data["eval_data"] = evaluation.dataset
    return Datasets(split(training, share) if share else data)


def _loader_like(training: Any, dataset: Any) -> Any:
    sampler = training.batch_sampler
    with keeping_globals():
        size = None if sampler is None else len(next(iter(sampler)))
    return DataLoader(dataset, size, collate_fn=training.collate_fn)


class DataLoaders(Datasets):
    """A sample is a row of a batch, after its collate function and its padding."""

    def __init__(self, loaders: dict[str, Any], wishes: Wishes) -> None:
        self.wishes = wishes
        self.workers = loaders["data"].num_workers
        try:
            with self.reading():
                self._loaders = [SeededLoader(x) for x in loaders.values()]
                self._steps = self._loaders[0].length
                super().__init__(loaders)
        except CopyError as error:
            raise refusal_of(loaders, error) from None

    @staticmethod
    @contextlib.contextmanager
    def reading() -> Iterator[None]:
        try:
            with keeping_globals():
                yield
        except DatasetError as error:
            raise InputError(f"the DataLoader {error}") from None

    def _first_sample(self) -> Any:
        try:
            batch = self._loaders[0].batch(0, 0)
        except Exception as error:
            if worker_set_up(self.datasets["data"]):
                error.add_note(
                    "train() reads the first batches in the script's own process, "
                    "which calls no worker_init_fn. If the data need that, let "
                    "them set themselves up on their first use."
                )
            raise
        self._first = arrays = dict(fields_in(batch))
        self.batch = rows_in({spell(path): x for path, x in arrays.items()})
        self.shared = frozenset(
            path for path, x in arrays.items() if not x.ndim
        )
        self.lengths = Lengths(self._loaders, self.wishes)
        self.padding = self.lengths.paddings[0]
        self.notes += self.lengths.describe()
        self.words = self._find_words(batch)
        # These batches have the exported shape, if others have not.
        self._leading_steps = self._choose_leading_steps()
        self.is_irregular = bool(self._leading_steps)
        self.is_uneven = self.is_irregular and self._has_uneven_passes()
        if self.is_irregular:
            batch = self._loaders[0].batch(0, self._leading_steps[0])
            arrays = dict(fields_in(batch))
            self.batch = rows_in(arrays)
        self.leading_batch = batch
        arrays = padded(arrays, self.padding)
        row = {path: x[0] if x.ndim else x for path, x in arrays.items()}
        return rebuild(batch, dict(leaves_in(batch)) | row)

    def _choose_leading_steps(self) -> list[int]:
        """The largest batch leads, since the plan is made for its memory."""
        survey, groups = self.lengths.surveys[0], collections.defaultdict(list)
        for step, shapes in enumerate(survey.drawn):
            rigid = (x for k, x in shapes.items() if k not in self.padding)
            groups[survey.counts[step], tuple(rigid)].append(step)
        if not survey.rows_vary and len({x for _, x in groups}) < 2:
            return []

        def room(steps: list[int]) -> Shapes:
            return covering([survey.drawn[step] for step in steps])

        leading = max(
            groups.values(), key=lambda x: survey.counts[x[0]] * size_of(room(x))
        )
        if survey.rows_vary:
            shapes = room(leading)
            self.padding = {
                path: (shapes[path], *x[1:]) for path, x in self.padding.items()
            }
        return leading

    def _has_uneven_passes(self) -> bool:
        loader = self._loaders[0]
        if loader.is_sequential:
            return False
        counts = {loader.length, *map(loader.count_pass, range(3))}
        if len(counts) > 1:
            self.notes.append(
                f"note: the DataLoader's passes have {min(counts)} to "
                f"{max(counts)} batches. These are trained in their order, and "
                f"each {loader.length} of them count as an epoch"
            )
        return len(counts) > 1

    def batches_of(self, step: int, joined: int) -> range:
        """Returns the numbers of the batches that follow so many steps."""
        if not self._steps:
            return range(step * joined, (step + 1) * joined)
        epoch, place = divmod(step, math.ceil(self._steps / joined))
        begin = epoch * self._steps
        return range(
            begin + place * joined, begin + min((place + 1) * joined, self._steps)
        )

    def rows_of_last_step(self, joined: int, steps: range) -> int | None:
        """Returns None if the end of a pass is not within sight."""
        loader, count = self._loaders[0], self._steps
        if not count:
            sight = steps.start * joined + _SIGHT_IN_STREAMS
            reach = range(steps.start * joined, min(steps.stop * joined, sight))
            count = next((i + 1 for i in reach if loader.draw(0, i)[1]), 0)
        if not count or math.ceil(count / joined) > steps.stop:
            return None
        last = self.batch
        # The step that needs a bad sample reports it, after a checkpoint.
        with contextlib.suppress(Exception):
            if loader.may_end_short():
                last = rows_in(dict(fields_in(loader.batch(0, count - 1))))
        batches = (count - 1) % joined + 1 if self._steps else joined
        return (batches - 1) * self.batch + last

    def fitted(
        self,
        example: Callable[[], Any],
        paths: Paths,
        shapes: Shapes,
        rows: int,
        trains: bool = True,
    ) -> Tensors:
        """Pads the batch of `example` to these shapes, and repeats its rows."""
        padding = {
            path: (shapes.get(path, x[0]), *x[1:])
            for path, x in self.lengths.paddings[not trains].items()
        }
        with self.reading():
            fields = self._example(example(), paths, padding).padded
        return super().fitted(lambda: fields, paths, shapes, rows)

    def _find_words(self, first: Any) -> dict[FieldPath, str]:
        """The workers check all further batches for those that the step uses."""
        words = {k: x for k, x in leaves_in(first) if isinstance(x, str)}
        loader = self._loaders[0]
        for step in range(1, min(loader.length or 4, 4) if words else 0):
            later = dict(leaves_in(loader.batch(0, step)))
            words = {k: x for k, x in words.items() if later.get(k) == x}
        return words

    def length(self) -> int:
        return self._loaders[0].length

    def facts(self) -> list[Any]:
        arrays = self._first.values()
        return [str(self.length()), *(x.tobytes() for x in arrays)]

    def count_samples(self) -> int:
        """A stream has epochs only once this has been asked."""
        with self.reading():
            self._steps = self._steps or count_batches(self._loaders[0])
        return self._steps * self.batch

    def _described(
        self, key: str, paths: Paths, words: Mapping[FieldPath, str]
    ) -> Any:
        padding = self.lengths.paddings[key != "data"]
        # Workers that persist from an earlier loop are not to be sent.
        loader = copy.copy(self.datasets[key])
        loader._iterator = None
        return types.SimpleNamespace(
            loader=loader,
            paths=dict(paths),
            padding={n: padding[x] for n, x in paths.items() if x in padding},
            words=dict(words),
            steps=self._steps if key == "data" else 0,
        )

    def _with_token_fields(self, paths: Paths) -> Paths:
        """A causal language model's loss finds these two by their names."""
        names = "labels", "attention_mask"
        return {x: (x,) for x in names if (x,) in self._first} | dict(paths)

    def for_workers(
        self, paths: Paths, words: Mapping[FieldPath, str]
    ) -> tuple[dict[str, Any], list[str]]:
        every = self._with_token_fields(paths)
        described = {x: self._described(x, every, words) for x in self.datasets}
        return described, [f"{name}={name}" for name in paths]

    def reader(self, paths: Paths) -> Callable[[range], Tensors]:
        if self.is_irregular:
            shapes = {path: x[0] for path, x in self.padding.items()}
            return lambda numbers: self.fitted(
                lambda: self.first_batches(1 + numbers.start // self.batch)[-1],
                paths,
                shapes,
                len(numbers),
            )
        rows = LoaderRows(self._described("data", paths, {}), 0, [], False)
        with self.reading():
            rows.adopt(rows.measure())

        def read(numbers: range) -> Tensors:
            # The rows of a batch belong together.
            start = numbers.start - numbers.start % min(
                len(numbers), self.batch
            )
            with self.reading():
                return stacked(
                    [rows.get(start + i) for i in range(len(numbers))]
                )

        return read

    def first_evaluated(self) -> Arrays:
        others = self.lengths.surveys[1:]
        return dict(fields_in(others[0].shortest)) if others else {}

    def evaluated_rows(self, paths: Paths, seed: int) -> Iterator[Any]:
        if not worker_set_up(self.datasets["eval_data"]):
            return self._evaluated_rows(paths, seed)

        def as_worker() -> list[Any]:
            SeededLoader.is_in_worker = True
            # OpenMP's threads do not survive a fork.
            torch.set_num_threads(1)
            return list(self._evaluated_rows(paths, seed))

        rows: list[Any] = in_child(as_worker)
        return iter(rows)

    def _evaluated_rows(self, paths: Paths, seed: int) -> Iterator[Any]:
        described = self._described("eval_data", paths, {})
        for batch in SeededLoader(described.loader, seed):
            arrays = padded(arrays_in(batch, paths), described.padding)
            for row in range(rows_in(arrays)):
                yield {k: x[row] if x.ndim else x for k, x in arrays.items()}

    def examples(self, paths: Paths, count: int, size: int) -> list[Example]:
        if size > self.batch:
            read = self.reader(paths)
            rows = (read(range(i * size, (i + 1) * size)) for i in range(count))
            return [Example(None, each, each) for each in rows]
        return [
            self._example(first_rows(each, size), paths, self.padding)
            for each in self.first_batches(count)
        ]

    def first_batches(self, count: int) -> list[Any]:
        """Returns full batches, from the DataLoader's own iteration if all fit."""
        if self.is_irregular:
            steps = itertools.islice(itertools.cycle(self._leading_steps), count)
            with self.reading():
                return [self._loaders[0].batch(0, step) for step in steps]
        batches = (
            each
            for each in epochs_of(self.datasets["data"])
            if rows_in(dict(fields_in(each))) == self.batch
        )
        with self.reading():
            return list(itertools.islice(batches, count))

    def padded_keys(self) -> list[str]:
        """Returns the keys of the loaders whose batches may be padded."""
        return [
            key
            for key, padding in zip(
                self.datasets, self.lengths.paddings, strict=True
            )
            if padding
        ]

    def padded_examples(
        self, key: str, paths: Paths
    ) -> list[Callable[[int], Example]]:
        """Returns the batches that show what padding does to a loader's losses.

        Each is a function that takes the number of its rows to keep.
        """
        place = int(key != "data")

        def example(batch: Any, row: int, count: int) -> Example:
            if count < (rows := rows_in(dict(fields_in(batch)))):
                others = [x for x in range(rows) if x != row]
                batch = chosen_rows(batch, sorted([row, *others[: count - 1]]))
            return self._example(batch, paths, self.lengths.paddings[place])

        with self.reading():
            longest = self.lengths.longest_rows(place)
        shortest = self.lengths.surveys[place].shortest
        chosen = [(shortest, 0)]
        chosen += (x for x in longest if x[0] is not shortest or x[1])
        return [functools.partial(example, *each) for each in chosen]

    def may_forgo_padding(self) -> bool:
        """True if the batches might each keep their own shape."""
        wishes, survey = self.wishes, self.lengths.surveys[0]
        shapes = {tuple(each.values()) for each in survey.drawn}
        return not (wishes.max_length or wishes.pad_values) and (
            len(shapes) <= wishes.most_shapes != 1
        )

    def has_generators(self) -> bool:
        loader = self.datasets["data"]
        parts = loader.dataset, loader.collate_fn, loader.sampler
        return bool(own_seeders([*parts, loader.batch_sampler]))

    def known_steps(self) -> int:
        """Returns the batches of an epoch, or 1 if they have not been counted."""
        return self._steps or 1

    def _example(self, batch: Any, paths: Paths, padding: Any) -> Example:
        arrays = dict(fields_in(batch))

        def named(arrays: Arrays) -> Tensors:
            return {
                name: as_tensor(
                    x if (x := arrays[path]).ndim else [x] * rows_in(arrays)
                )
                for name, path in self._with_token_fields(paths).items()
            }

        return Example(batch, named(arrays), named(padded(arrays, padding)))
