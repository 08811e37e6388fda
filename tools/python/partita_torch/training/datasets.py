# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Prepares the data sets of a call of train() for the workers."""

import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import cloudpickle  # type: ignore[import-untyped]
import torch
from torch.utils.data import Subset

from ..errors import InputError
from ..splits import held_out_marks
from ..workers import fields
from ..workers.loader_rows import Padding
from ..workers.loading import check_map_style
from ..workers.seeding import SeededDataset, keeping_globals
from .batches import FieldPath, as_tensor, flattener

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


def write_pickle(datasets: Mapping[str, Any], path: Path) -> None:
    """Unlike pickle, cloudpickle takes classes that a notebook defines."""
    set_up = {"set-up": _MonaiSetUp()} if "monai" in sys.modules else {}
    with path.open("wb") as file:
        try:
            cloudpickle.dump({**set_up, **datasets}, file)
        except (TypeError, cloudpickle.pickle.PicklingError) as error:
            raise InputError(
                f"the data set cannot be sent to the workers: {error}; open "
                "files in __getitem__, and not in __init__"
            ) from error


class Datasets:
    """Has the map-style data sets of a call, by the options that they go to."""

    # A DataLoader has its own values for these.
    batch = workers = 0
    shared: frozenset[FieldPath] = frozenset()

    def __init__(self, datasets: dict[str, Any]) -> None:
        self.datasets = datasets
        self.padding: dict[FieldPath, Padding] = {}
        self.notes: list[str] = []
        self.sample = self._first_sample()

    def _first_sample(self) -> Any:
        _check(self.datasets)
        with keeping_globals():
            item = SeededDataset(self.datasets["data"])[0]
        self._patches = fields.count_patches(item)
        return item[0] if self._patches else item

    def facts(self) -> list[Any]:
        """Returns what tells these data from those of another call."""
        arrays = fields.arrays_of(self.sample).values()
        return [str(len(self.datasets["data"])), *(x.tobytes() for x in arrays)]

    def count_samples(self) -> int:
        """Returns the samples of an epoch."""
        return len(self.datasets["data"]) * max(self._patches, 1)

    def for_workers(self, paths: Paths) -> tuple[dict[str, Any], list[str]]:
        """Returns data sets with flat samples, and the values of --array for them."""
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

    def padding_example(self, paths: Paths) -> tuple[Tensors, Tensors] | None:
        """Returns the shortest batch without and with its padding, if any has that."""
        return None


def stacked(rows: list[Any]) -> Tensors:
    return {
        name: as_tensor([fields.as_array(row[name]) for row in rows])
        for name in rows[0]
    }
