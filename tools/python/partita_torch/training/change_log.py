# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Keeps what callbacks have changed, for the run and for a new process.

A script that is started again has its objects as they were before step 1, and
the callbacks of the steps that are done are not called again.

    edits-N.pkl    what the callbacks after step N have done to Python's objects
    pause-N/       the tensors that --amend puts into the checkpoint of step N,
                   and the optimizers and schedulers at that step
"""

import contextlib
import io
import json
import pickle
import shutil
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import cloudpickle  # type: ignore[import-untyped]
import safetensors
import safetensors.torch
import torch

from ..errors import InputError
from ..exporting.snapshot import is_plain
from ..exporting.tracing.writes import named_state
from ..rehearsal.outcome import Tensors, as_real
from .changes import Change, spell, take_snapshots, tensors_of
from .export import Export
from .optimization import STATE

PARAMETERS, _OBJECTS = "parameters.safetensors", "objects.pkl"


class _RecordedChange(NamedTuple):
    names: list[str]
    has_paused: bool
    is_of_model: bool
    # This has the edits, tensors and flags, unless they could not be kept.
    pickled: bytes | None


def known_objects(export: Export) -> dict[str, Any]:
    """Returns the objects that a new process has too, and that need no copy."""
    script, root = export.script, export.recipe.root
    known = {f"layer {name}": x for name, x in root.named_modules() if name}
    known |= {f"tensor {name}": x for name, x in named_state(root).items()}
    known["module"] = script.module
    for i, each in enumerate(
        script.objects.optimizers if script.objects else ()
    ):
        known[f"optimizer {i}"] = each
    return known


def dumps(value: Any, known: Mapping[str, Any]) -> bytes:
    names = {id(each): name for name, each in known.items()}

    class Pickler(cloudpickle.Pickler):  # type: ignore[misc]
        def persistent_id(self, thing: Any) -> str | None:
            return names.get(id(thing))

    file = io.BytesIO()
    Pickler(file).dump(value)
    return file.getvalue()


def loads(data: bytes, known: Mapping[str, Any]) -> Any:
    class Unpickler(pickle.Unpickler):
        def persistent_load(self, name: str) -> Any:
            return known[name]

    return Unpickler(io.BytesIO(data)).load()


def _step_of(path: Path) -> int:
    return int(path.stem.partition("-")[2])


class ChangeLog:
    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def _recorded_changes(self) -> Iterator[tuple[int, _RecordedChange]]:
        for file in sorted(self.folder.glob("edits-*.pkl"), key=_step_of):
            yield _step_of(file), _RecordedChange(*pickle.loads(file.read_bytes()))

    def last_pause(self) -> Path | None:
        return max(self.folder.glob("pause-*"), key=_step_of, default=None)

    def model_step(self) -> int:
        """Returns the last step after which the program had to be compiled again."""
        return max((n for n, x in self._recorded_changes() if x.is_of_model), default=0)

    def is_empty(self) -> bool:
        return not any(self._recorded_changes())

    def add(self, step: int, change: Change, known: Mapping[str, Any]) -> None:
        """`known` are the `known_objects` from before the callbacks."""
        # Checkpoints have the trained tensors.
        tensors = {
            name: each.detach().clone()
            for name, each in (change.tensors | change.constants).items()
            if not each.requires_grad
        }
        pickled = None
        # A snapshot does not show what is written into a large array.
        if change.edits["data"] or not change.is_of_data:
            with contextlib.suppress(TypeError, pickle.PicklingError):
                pickled = dumps((change.edits, tensors, change.flags), known)
        entry = change.names(), change.needs_pause, change.is_of_model, pickled
        self.folder.mkdir(mode=0o700, exist_ok=True)
        (self.folder / "new").write_bytes(pickle.dumps(entry))
        (self.folder / "new").replace(self.folder / f"edits-{step}.pkl")

    def stage_pause(
        self, step: int, change: Change, export: Export, shown: Path
    ) -> None:
        """Prepares a pause. `shown` has the files that the callbacks were given."""
        staged = self.folder / "staged"
        shutil.rmtree(staged, ignore_errors=True)
        staged.mkdir()
        tensors = _as_stored(change.tensors, shown / PARAMETERS)
        safetensors.torch.save_file(
            tensors, staged / PARAMETERS, {"step": str(step)}
        )
        state: Tensors = {}
        if objects := export.script.objects:
            old = safetensors.torch.load_file(shown / STATE)
            state = objects.state_in_place_of(old)
            schedulers: list[Any] = [
                getattr(x.own, "state_dict", dict)() for x in objects.schedulers
            ]
            optimizers = [(x.param_groups, x.state) for x in objects.optimizers]
            saved = objects.position, optimizers, schedulers
            (staged / _OBJECTS).write_bytes(
                dumps(saved, known_objects(export))
            )
        safetensors.torch.save_file(state, staged / STATE)

    def commit_pause(self, step: int) -> None:
        """The run has the checkpoint of that step now."""
        earlier = self.last_pause()
        (self.folder / "staged").replace(self.folder / f"pause-{step}")
        if earlier:
            shutil.rmtree(earlier)

    def as_amended(self, index: Mapping[str, Any]) -> Mapping[str, Any]:
        """Returns the index of a checkpoint as the last pause will leave it."""
        pause = self.last_pause()
        is_paused = pause and _step_of(pause) == index.get("step", 0)
        return {**index, "owes": {}} if is_paused else index

    def rewind(self, index: Mapping[str, Any]) -> None:
        """Forgets the callbacks that a resume from this checkpoint calls again."""
        step = index.get("step", 0)
        is_owed = self.as_amended(index).get("owes", {}).get("epoch_end")
        for file in list(self.folder.glob("edits-*.pkl")):
            if _step_of(file) > step - bool(is_owed):
                file.unlink()

    def replay(self, export: Export) -> list[str]:
        """Repeats the changes, and returns the names of those that are lost."""
        lost, snapshots = [], None
        for _, entry in self._recorded_changes():
            snapshots = snapshots or take_snapshots(export)
            try:
                if entry.pickled is None:
                    raise KeyError
                edits, tensors, flags = loads(
                    entry.pickled, known_objects(export)
                )
                for kind, each in edits.items():
                    for place, edit in each.items():
                        snapshots[kind].apply(place, edit)
                export.recipe.follow_layers()
                present = tensors_of(export, snapshots["step"])
                for name, value in tensors.items():
                    present[name].data = value
                for name, flag in flags.items():
                    present[name].requires_grad = flag
            except KeyError:
                lost += entry.names * entry.has_paused
                continue
            # A snapshot knows nothing of the objects that have been put in.
            assigned = (x.assigned for y in edits.values() for x in y.values())
            if not all(is_plain(x) for each in assigned for x in each.values()):
                snapshots = None
        return lost

    def restore_objects(self, export: Export) -> None:
        """Gives the optimizers and schedulers their state at the last pause."""
        objects, pause = export.script.objects, self.last_pause()
        if not (objects and pause):
            return
        objects.position, optimizers, schedulers = loads(
            (pause / _OBJECTS).read_bytes(), known_objects(export)
        )
        for each, (groups, state) in zip(
            objects.optimizers, optimizers, strict=True
        ):
            # The script may refer to the groups that it has.
            for own, saved in zip(each.param_groups, groups, strict=False):
                own.update(saved)
            each.param_groups += groups[len(each.param_groups) :]
            each.state.clear()
            each.state.update(state)
        for each, saved in zip(objects.schedulers, schedulers, strict=True):
            if saved:
                each.own.load_state_dict(saved)


def refuse_lost(names: list[str], directory: Path) -> None:
    raise InputError(
        f"a callback of the run '{directory}' has changed {spell(names)}, which "
        "a new process cannot repeat; bring that up to date before the call "
        "and pass strict=False, or begin anew with restart=True"
    )


def _as_stored(tensors: Tensors, file: Path) -> Tensors:
    """Returns those that a checkpoint has, in the types of one of its files."""
    with safetensors.safe_open(file, "pt") as stored:
        omitted = json.loads((stored.metadata() or {}).get("omitted", "{}"))
        types = {
            name: stored.get_tensor(name).dtype
            for name in tensors.keys() & stored.keys()
        }
    for name in tensors.keys() & omitted:
        is_float = as_real(tensors[name]).is_floating_point()
        types[name] = torch.float32 if is_float else torch.int64
    return {
        name: as_real(tensors[name]).to(dtype, copy=True).contiguous()
        for name, dtype in types.items()
    }
