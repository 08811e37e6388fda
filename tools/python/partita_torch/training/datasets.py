# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Prepares the data sets of a call of train() for the workers."""

import contextlib
import sys
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

import torch
from torch.utils.data import Subset, default_collate

from ..devices import pickling
from ..errors import InputError
from ..splits import held_out_marks
from ..workers import fields
from ..workers.loader_rows import Arrays, Padding
from ..workers.loading import check_map_style
from ..workers.seeding import SeededDataset, keeping_globals
from .batches import FieldPath, as_tensor, fields_in, flattener, leaves_in
from .module_globals import ModuleGlobals
from .survey import Shapes
from .unsendable import refusal_of

Paths = Mapping[str, FieldPath]
Tensors = dict[str, torch.Tensor]


def split(dataset: Any, share: float) -> dict[str, Any]:
    _check({"data": dataset})
    marks = held_out_marks(share) if 0 < share < 1 else iter(())
    indices: dict[str, list[int]] = {"data": [], "eval_data": []}
    for index, is_held_out in zip(range(len(dataset)), marks, strict=False):
        indices["eval_data" if is_held_out else "data"].append(index)
    if not all(indices.values()):
        raise InputError(
            f"validation_split={share} does not divide the {len(dataset)} "
            "samples; give a share between 0 and 1 that leaves both parts some"
        )
    return {key: Subset(dataset, each) for key, each in indices.items()}


def _check(datasets: Mapping[str, Any]) -> None:
    for key, dataset in datasets.items():
        try:
            check_map_style(dataset)
        except fields.DatasetError as error:
            raise InputError(f"the {key.replace('_', ' ')} {error}") from None


class _MonaiSetUp:
    """MONAI 1.6 imports only if it finds what PyTorch 2.16 has removed.

    This process has put that back, and a worker does so as it unpickles this.
    """

    def __reduce__(self) -> tuple[Any, ...]:
        code = (
            "import torch; vars(torch.jit).setdefault('interface', lambda x: x)"
        )
        return exec, (code, {})


def write_pickle(datasets: Mapping[str, Any], file: Any) -> None:
    """Unlike pickle, this takes classes that a notebook defines."""
    set_up = {"set-up": _MonaiSetUp()} if "monai" in sys.modules else {}
    try:
        # These are assigned last, once the data have imported their modules.
        assigned = {"globals": ModuleGlobals(datasets)}
        pickling.dump({**set_up, **datasets, **assigned}, file)
    except OSError:
        # The file cannot be written, which is no fault of the data.
        raise
    except Exception as error:
        raise refusal_of(datasets, error) from None


class Example(NamedTuple):
    """Is one batch in the forms that PyTorch and a program get it in."""

    # This is None if no DataLoader could make it.
    own: Any
    fields: Tensors
    padded: Tensors


class Datasets:
    """Has the map-style data sets of a call, by the options that they go to."""

    # A DataLoader has its own values for these.
    batch = workers = 0
    # Some DataLoaders make batches that no padding gives one shape.
    is_irregular = False
    shared: frozenset[FieldPath] = frozenset()

    def __init__(self, datasets: dict[str, Any]) -> None:
        self.datasets = datasets
        self.padding: dict[FieldPath, Padding] = {}
        self.notes: list[str] = []
        # The first batches all have these texts.
        self.words: dict[FieldPath, str] = {}
        self.sample = self._first_sample()

    def _first_sample(self) -> Any:
        _check(self.datasets)
        with keeping_globals():
            item = SeededDataset(self.datasets["data"])[0]
        self._patches = fields.count_patches(item)
        return item[0] if self._patches else item

    def length(self) -> int:
        """Returns what len() says of the training data, and 0 for a stream."""
        return len(self.datasets["data"])

    def facts(self) -> list[Any]:
        """Returns what tells these data from those of another call."""
        arrays = fields.arrays_of(self.sample).values()
        return [str(self.length()), *(x.tobytes() for x in arrays)]

    def count_samples(self) -> int:
        """Returns the samples of an epoch."""
        return len(self.datasets["data"]) * max(self._patches, 1)

    def for_workers(
        self, paths: Paths, words: Mapping[FieldPath, str]
    ) -> tuple[dict[str, Any], list[str]]:
        """Returns data sets with flat samples, and the values of --array for them.

        The step relies on these `words`.
        """
        sample, datasets = self.sample, self.datasets
        if isinstance(sample, Mapping):
            is_flat = all(
                len(x) == 1 and type(x[0]) is str for x in paths.values()
            )
        else:
            places = len(sample) if isinstance(sample, list | tuple) else 0
            is_flat = len(fields.fields_of(sample)) == places
            is_flat &= all(len(path) == 1 for path in paths.values())
        names = sorted(paths, key=lambda name: name != "labels")
        if is_flat:
            return datasets, [f"{name}={paths[name][0]}" for name in names]
        flat = {key: flattener(paths)(each) for key, each in datasets.items()}
        return flat, [f"{name}={name}" for name in names]

    def reader(self, paths: Paths) -> Callable[[range], Tensors]:
        """Returns a function that makes a batch in this process."""
        seeded = SeededDataset(flattener(paths)(self.datasets["data"]))

        def read(numbers: range) -> Tensors:
            with keeping_globals():
                items = [seeded[i % len(seeded)] for i in numbers]
            return stacked(
                [x[0] if fields.count_patches(x) else x for x in items]
            )

        return read

    def evaluated_rows(self, paths: Paths, seed: int) -> Iterator[Any]:
        """Yields these fields of the samples of an evaluation, in its order."""
        seeded = SeededDataset(
            flattener(paths)(self.datasets["eval_data"]), seed
        )
        for index in range(len(seeded)):
            item = seeded[index]
            yield from item if fields.count_patches(item) else [item]

    def first_evaluated(self) -> Arrays:
        """Returns the fields of eval_data by their paths, if it has a sample."""
        # The run reports a bad sample better, with its index.
        with contextlib.suppress(Exception), keeping_globals():
            item = SeededDataset(self.datasets["eval_data"])[0]
            return dict(fields_in(item[0] if fields.count_patches(item) else item))
        return {}

    def fitted(
        self,
        example: Callable[[], Any],
        paths: Paths,
        shapes: Shapes,
        rows: int,
        trains: bool = True,
    ) -> Tensors:
        """Repeats the rows of `example`, whose fields have these shapes already."""
        batch = example()
        return {x: batch[x][torch.arange(rows) % len(batch[x])] for x in paths}

    def examples(self, paths: Paths, count: int, size: int) -> list[Example]:
        """Returns the first batches for a rehearsal, with `size` rows each."""
        seeded, found = SeededDataset(self.datasets["data"]), []
        flat = flattener(paths)(None).flat
        leaves = (each for _, each in leaves_in(self.sample))
        # PyTorch would transpose a list of numbers, such as tokens.
        is_collatable = not any(isinstance(each, list) for each in leaves)
        for start in range(1, 1 + count * size, size):
            with keeping_globals():
                items = [seeded[(start + i) % len(seeded)] for i in range(size)]
            samples = [x[0] if self._patches else x for x in items]
            own = None
            with contextlib.suppress(TypeError):
                own = default_collate(samples) if is_collatable else None
            rows = stacked(list(map(flat, samples)))
            found.append(Example(own, rows, rows))
        return found


def stacked(rows: list[Any]) -> Tensors:
    return {
        name: as_tensor([fields.as_array(row[name]) for row in rows])
        for name in rows[0]
    }
