# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds what a callback changes of the step, the data and the optimizer."""

import contextlib
import dataclasses
import pickle
import random
import zlib
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

import cloudpickle  # type: ignore[import-untyped]
import numpy as np
import torch

from ..errors import InputError
from ..exporting.snapshot import Edit, Place, Snapshot, is_plain, paths_in
from ..exporting.tracing.writes import named_state
from ..rehearsal.outcome import Tensors, as_real
from ..workers.loaders import is_loader
from .export import Export

Edits = dict[Place, Edit]
_GENERATORS = (
    random.Random,
    np.random.Generator,
    np.random.RandomState,
    torch.Generator,
)


def _bytes_of(tensor: torch.Tensor) -> torch.Tensor:
    return as_real(tensor.to_dense()).contiguous().view(-1).view(torch.uint8)


def _checksum(tensor: torch.Tensor) -> tuple[Any, ...]:
    """A version counter would miss what is written through `.data`."""
    return tensor.shape, zlib.crc32(_bytes_of(tensor).numpy())


def _is_alike(one: torch.Tensor, other: torch.Tensor) -> bool:
    return (one.shape, one.dtype) == (other.shape, other.dtype)


class _ChecksumPickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Sums up what the workers would get, apart from what they seed anew."""

    def __init__(self) -> None:
        self.checksum = 0
        super().__init__(self, protocol=5)

    def write(self, data: Any) -> None:
        is_buffer = isinstance(data, pickle.PickleBuffer)
        view = data.raw() if is_buffer else data
        self.checksum = zlib.crc32(view, self.checksum)

    def reducer_override(self, thing: Any) -> Any:
        if isinstance(thing, _GENERATORS):
            return tuple, ()
        if torch.is_tensor(thing):
            return tuple, (_checksum(thing),)
        return super().reducer_override(thing)


def checksum_of(thing: Any, others: Collection[int]) -> int:
    """Does not look into the objects that have these ids."""

    class Pickler(_ChecksumPickler):
        def persistent_id(self, each: Any) -> str | None:
            return "" if id(each) in others else None

    pickler = Pickler()
    pickler.dump(thing)
    return pickler.checksum


def _parts_of(data: Any) -> Any:
    """The rest of a DataLoader changes when a callback iterates over it."""
    if not is_loader(data):
        return data
    names = "dataset", "collate_fn", "sampler", "batch_sampler"
    return {name: getattr(data, name) for name in names}


def _data_of(export: Export) -> dict[str, Any]:
    script = export.script
    given = {"dataset": script.dataset, "eval_data": script.eval_data}
    return {name: _parts_of(each) for name, each in given.items()}


def take_snapshots(export: Export) -> dict[str, Snapshot]:
    script = export.script
    schedulers = script.objects.schedulers if script.objects else []
    members = [x.own if x.is_function else vars(x.own) for x in schedulers]
    step = {"": script.module, "step": script.step or script.loss}
    return {
        "step": Snapshot(step),
        "data": Snapshot(_data_of(export), enters_libraries=True),
        "schedule": Snapshot({"scheduler": members}),
    }


def tensors_of(export: Export, snapshot: Snapshot) -> Tensors:
    """Returns the state by its names, and the step's other tensors by their paths."""
    state = named_state(export.recipe.root)
    # The trace would have adopted a further module, if the step used it.
    left_out = {*map(id, state.values()), *export.recipe.find_unowned()}
    others = snapshot.tensors().items()
    return {n: x for n, x in others if id(x) not in left_out} | state


@dataclasses.dataclass
class Change:
    """Is what the callbacks after one step have done."""

    # These are by the keys of `take_snapshots`.
    edits: dict[str, Edits] = dataclasses.field(
        default_factory=lambda: {"step": {}, "data": {}, "schedule": {}}
    )
    # These have new values, and `requires_grad` in the second.
    tensors: Tensors = dataclasses.field(default_factory=dict)
    flags: dict[str, bool] = dataclasses.field(default_factory=dict)
    # These are no parameters or buffers, so that only the graph can have them.
    constants: Tensors = dataclasses.field(default_factory=dict)
    is_of_data: bool = False
    is_of_optimizer: bool = False
    # This is true if the program has to be compiled again.
    is_of_model: bool = False

    @property
    def needs_pause(self) -> bool:
        """Other edits matter only if the step then has another graph."""
        parts = self.tensors, self.flags, self.is_of_data, self.is_of_optimizer
        return any(parts) or self.is_of_model

    @property
    def needs_trace(self) -> bool:
        return bool(self.constants or self.edits["step"])

    def extend(self, later: "Change") -> "Change":
        for kind, edits in later.edits.items():
            for place, (assigned, removed) in edits.items():
                first = self.edits[kind].get(place, Edit({}, []))
                gone = [x for x in first.removed if x not in assigned]
                both = Edit(first.assigned | assigned, gone + removed)
                self.edits[kind][place] = both
        self.tensors |= later.tensors
        self.flags |= later.flags
        self.constants |= later.constants
        self.is_of_data |= later.is_of_data
        self.is_of_optimizer |= later.is_of_optimizer
        self.is_of_model |= later.is_of_model
        return self

    def names(self) -> list[str]:
        paths = {x: paths_in(each) for x, each in self.edits.items()}
        return list(
            dict.fromkeys(
                [
                    *self.tensors,
                    *self.constants,
                    *(f"{name}.requires_grad" for name in self.flags),
                    *paths["step"],
                    *(paths["data"] or ["dataset"] * self.is_of_data),
                    *(
                        paths["schedule"]
                        or ["optimizer"] * self.is_of_optimizer
                    ),
                ]
            )
        )


def spell(names: list[str]) -> str:
    more = f" and {len(names) - 3} more" if names[3:] else ""
    return ", ".join(f"'{name.strip()}'" for name in names[:3]) + more


class Watch:
    """Is made before the callbacks of a step, and asked after them."""

    def __init__(self, export: Export, copies: Tensors) -> None:
        """Parameters that have their values in `copies` need no checksum."""
        self._export = export
        self._parameters = dict(export.recipe.root.named_parameters())
        self._copies = {
            name: copies[name]
            for name, each in self._parameters.items()
            if name in copies and _is_alike(each, copies[name])
        }
        self._snapshots = take_snapshots(export)
        self._tensors = tensors_of(export, self._snapshots["step"])
        self._shapes = {n: x.shape for n, x in self._tensors.items()}
        self._sums = {
            name: _checksum(each)
            for name, each in self._tensors.items()
            if name not in self._copies
        }
        self._flags = {n: x.requires_grad for n, x in self._tensors.items()}
        self._data, self._optimizer = self._sum_data(), self._sum_optimizer()

    def change(self) -> Change:
        self._export.recipe.follow_layers()
        edits = {x: each.edits() for x, each in self._snapshots.items()}
        edits["step"] = dict(self._without_modes(edits["step"]))
        state = named_state(self._export.recipe.root)
        self._check_parameters()
        known = {n: state.get(n, x) for n, x in self._tensors.items()}
        new = {n: x for n, x in known.items() if self._differs(n, x)}
        change = Change(
            edits,
            {name: each for name, each in new.items() if name in state},
            {
                name: each.requires_grad
                for name, each in known.items()
                if each.requires_grad != self._flags[name]
            },
            {name: each for name, each in new.items() if name not in state},
            self._sum_data() != self._data,
            self._sum_optimizer() != self._optimizer or bool(edits["schedule"]),
        )
        # The compiler may have made constants of what it does not train.
        untrained = change.tensors.keys() - self._export.trained.keys()
        change.is_of_model = bool(change.flags or untrained)
        if not change.is_of_data:
            _check_sent(edits["data"])
        return change

    def _differs(self, name: str, tensor: torch.Tensor) -> bool:
        if (copy := self._copies.get(name)) is None:
            return _checksum(tensor) != self._sums[name]
        return not torch.equal(_bytes_of(tensor), _bytes_of(copy))

    def _without_modes(self, edits: Edits) -> Iterator[tuple[Place, Edit]]:
        """A loop calls train() again after a callback's eval()."""
        script = self._export.script
        layers = set(script.wrapped.modules())
        own = {
            path
            for path, each in self._snapshots["step"].modules.items()
            if each.training == script.module.training
            and not script.keep_modes
            and each in layers
        }
        for place, (assigned, removed) in edits.items():
            if place[0] in own:
                assigned.pop("training", None)
            if assigned or removed:
                yield place, Edit(assigned, removed)

    def _check_parameters(self) -> None:
        now = dict(self._export.recipe.root.named_parameters())
        for name in now.keys() | self._parameters.keys():
            sizes = (
                name in now and now[name].shape,
                self._shapes.get(name, ()),
            )
            if sizes[0] != sizes[1]:
                raise InputError(
                    f"a callback has added, removed or resized '{name}', and a run "
                    "keeps its parameters; do that between two calls of train()"
                )

    def _sum_data(self) -> int:
        pickler = _ChecksumPickler()
        # If the data can no longer be sent, the attempt to do so says why.
        with contextlib.suppress(TypeError, pickle.PicklingError):
            pickler.dump(_data_of(self._export))
        return pickler.checksum

    def _sum_optimizer(self) -> list[Any]:
        def sum_up(table: Mapping[Any, Any]) -> Iterable[Any]:
            for key, each in table.items():
                if key == "params":
                    yield list(map(id, each))
                else:
                    yield (
                        key,
                        _checksum(each)
                        if torch.is_tensor(each)
                        else repr(each),
                    )

        objects = self._export.script.objects
        return [
            list(sum_up(table))
            for each in (objects.optimizers if objects else ())
            for table in (*each.param_groups, *each.state.values())
            if table
        ]


def _check_sent(edits: Edits) -> None:
    """The data pickle as before, so the workers would miss these edits."""
    for place, (assigned, _) in edits.items():
        plain = {key: x for key, x in assigned.items() if is_plain(x)}
        if names := paths_in({place: Edit(plain, [])}):
            raise InputError(
                f"a callback has changed {spell(names)}, which the workers got "
                "at the start of the run; keep it in an attribute of "
                "the data set, or call cloudpickle.register_pickle_by_value(module)"
            )
