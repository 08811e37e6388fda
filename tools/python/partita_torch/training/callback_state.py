# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Saves the state of a script's callbacks, and restores it on a resume.

That state is what callbacks remember between their calls, such as the best
score so far. Before the first callback, a snapshot is taken of all that they
can reach (callback_reach.py). After each one, all values that have changed
since then are pickled together. For step 200, this writes:

    state-200-1.pkl     the values
    state-200-1.json    {"names": ["best['loss']"], "lost": []}

The two numbers are a *moment*. A *lost* value has changed but cannot be
restored, as with an iterator. A call of `train` that resumes from a checkpoint
assigns the values of the last moment that it will not repeat.

A *place* identifies a container or an object in every process that runs the
script, and an `Edit` has the keys that were assigned or removed there. Tensors,
large arrays and *sealed* objects, which cannot be looked into, are compared by
checksum instead. docs/internals/runs.md describes the files.
"""

import contextlib
import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np
import torch

from ..exporting.snapshot import (
    Contents,
    Edit,
    Place,
    is_plain,
    paths_in,
    progress_of,
)
from ..workers.loaders import is_loader
from .callback_reach import ITEMS, VARIABLES, Reach, is_outlet, variable_of
from .change_log import dumps, known_objects, loads, refuse_lost
from .changes import checksum_of, spell
from .export import Export
from .runs import Run, index_of

# A step's number, and which of its callbacks have run: only `compute_metrics`
# (AFTER_METRICS), or all (AFTER_STEP).
Moment = tuple[int, int]
AFTER_METRICS, AFTER_STEP = 0, 1

# If the last `train` call of this process was interrupted, this maps the name
# of its state folder to what the callbacks then held: the contents of the
# changed places, and the changed arrays and sealed objects. The next call does
# not overwrite what the script still has.
_LEFT_BY_INTERRUPT: dict[str, tuple[dict[Place, Contents], list[Any]]] = {}


def _moment_of(file: Path) -> Moment:
    _, step, event = file.stem.split("-")
    return int(step), int(event)


def _moment_in(index: Mapping[str, Any]) -> Moment:
    """Returns the last moment that a resume from a checkpoint does not repeat.

    `index` is the checkpoint's index. Its "owes" says whether the evaluation or
    the end-of-epoch callback of its step has yet to run.
    """
    step, owes = index["step"], index.get("owes", {})
    if owes.get("evaluation"):
        return step - 1, AFTER_STEP
    return step, AFTER_METRICS if owes.get("epoch_end") else AFTER_STEP


def _objects_of_run(export: Export) -> dict[str, Any]:
    """Returns the module, optimizers, schedulers and data, by name.

    The run tracks their changes by other means, so they are not saved here.
    """
    script, known = export.script, known_objects(export)
    known["wrapped"] = script.wrapped
    for name, data in ("data", script.dataset), ("eval", script.eval_data):
        known[name] = data
        if is_loader(data):
            for part in "dataset", "sampler", "batch_sampler":
                known[f"{name} {part}"] = getattr(data, part)
    if objects := script.objects:
        for i, each in enumerate(objects.schedulers):
            known[f"scheduler {i}"] = each.own
        for i, optimizer in enumerate(objects.optimizers):
            known[f"states {i}"] = optimizer.state
            known[f"groups {i}"] = optimizer.param_groups
            for k, group in enumerate(optimizer.param_groups):
                known[f"group {i} {k}"] = group
    return {name: x for name, x in known.items() if x is not None}


def _memory_of(thing: Any) -> int | None:
    """Returns the address of a dense tensor's storage, or else None."""
    is_dense = torch.is_tensor(thing) and thing.layout == torch.strided
    return thing.untyped_storage().data_ptr() if is_dense else None


def _is_same(one: Contents, other: Contents) -> bool:
    return one.keys() == other.keys() and all(
        x is other[key] or (is_plain(x) and repr(x) == repr(other[key]))
        for key, x in one.items()
    )


def _only(contents: Contents, keys: Any) -> Contents:
    return {key: x for key, x in contents.items() if key in keys}


def _fill(array: Any, value: Any) -> None:
    """Overwrites a tensor or an array with `value`, keeping its identity."""
    if isinstance(array, np.ndarray):
        np.copyto(array, value)
    elif (array.shape, array.dtype) == (value.shape, value.dtype):
        with torch.inference_mode():
            array.data.copy_(value)
    else:
        array.data = value.data


class CallbackState:
    """Saves and restores the callbacks' state for one call of `train`.

    Create it before the first callback runs, since it takes the snapshot.
    """

    def __init__(self, export: Export, run: Run, folder: Path) -> None:
        self._script, self._run, self._folder = export.script, run, folder
        self._ids = {id(x): x for x in _objects_of_run(export).values()}
        # What callbacks have changed so far: the keys in each place, and the
        # names of arrays and sealed objects.
        self._keys: dict[Place, set[Any]] = {}
        self._names: set[str] = set()
        self._take_snapshot()
        self._save_checksums()

    def _take_snapshot(self) -> None:
        callbacks = self._script.callbacks.by_name()
        self._reach = reach = Reach(callbacks, self._ids, self._keys)
        # Leave out views of the module's weights, such as those in a state
        # dict.
        own = {*map(_memory_of, self._ids.values())} - {None}
        self._checksummed = reach.sealed | {
            name: x
            for name, x in reach.arrays.items()
            if _memory_of(x) not in own
        }

    def _save_checksums(self) -> None:
        self._sums = {
            n: self._checksum(x) for n, x in self._checksummed.items()
        }

    def _checksum(self, thing: Any) -> object:
        try:
            return checksum_of(thing, self._ids)
        except Exception:
            # For an iterator that cannot be pickled, use the numbers that it
            # holds, which change as it advances.
            return progress_of(thing)

    def _known(self, export: Export) -> dict[str, Any]:
        """Returns the objects that are pickled by name, and not by value."""
        reached = {f"own {n}": x for n, x in self._reach.objects.items()}
        return reached | _objects_of_run(export)

    def _moments(self, pattern: str) -> dict[Moment, Path]:
        """Returns the state files with the extension `pattern`, by moment."""
        files = self._folder.glob(f"state-*.{pattern}")
        return {_moment_of(each): each for each in files}

    def record(self, export: Export, moment: Moment) -> None:
        """Writes the state as the callbacks up to `moment` have left it."""
        for place, (assigned, removed) in self._reach.edits().items():
            # Pickling an object leaves this attribute in its class.
            if keys := {*assigned, *removed} - {"__slotnames__"}:
                self._keys.setdefault(place, set()).update(keys)
        self._names.update(
            name
            for name, each in self._checksummed.items()
            if name not in self._names
            and self._checksum(each) != self._sums[name]
        )
        edits = dict(self._edits())
        if not (edits or self._names):
            return
        known = self._known(export)
        arrays = {
            name: x.detach() if torch.is_tensor(x) else x.view()
            for name, x in _only(self._reach.arrays, self._names).items()
        }
        lost = sorted(self._names - arrays.keys())
        names = [*paths_in(edits), *arrays]
        try:
            pickled = dumps((edits, arrays), known)
        except Exception:
            lost += self._remove_unpicklable(edits, known)
            pickled = dumps((edits, arrays), known)
        stem = "state-{}-{}".format(*moment)
        summary = json.dumps({"names": names, "lost": lost}).encode()
        self._folder.mkdir(mode=0o700, exist_ok=True)
        for suffix, content in ("pkl", pickled), ("json", summary):
            (self._folder / "new").write_bytes(content)
            (self._folder / "new").replace(self._folder / f"{stem}.{suffix}")
        self._prune()

    def _edits(self) -> Iterator[tuple[Place, Edit]]:
        """Yields the present values of all keys that have ever changed."""
        for place, keys in self._keys.items():
            now = self._reach.read(place)
            # Items move within a list, so all of it is kept.
            if place[1] == ITEMS:
                keys.update(now)
            yield place, Edit(_only(now, keys), [*keys - now.keys()])

    def _remove_unpicklable(
        self, edits: Mapping[Place, Edit], known: Mapping[str, Any]
    ) -> list[str]:
        """Removes from `edits` the values that cannot be pickled.

        Returns their paths, except those of files, loggers and the like, which
        a new process opens by itself.
        """
        lost = []
        for place, (assigned, _) in edits.items():
            for key, value in [*assigned.items()]:
                try:
                    dumps((key, value), known)
                except Exception:
                    del assigned[key]
                    if not is_outlet(value, self._ids):
                        lost += paths_in({place: Edit({key: value}, [])})
        return lost

    def _prune(self) -> None:
        """Deletes the pickles that no checkpoint needs.

        The last four stay, since a checkpoint being written may need them.
        """
        files = self._moments("pkl")
        needed = set(sorted(files)[-4:])
        folder = self._script.options.checkpoint
        for checkpoint in self._run.checkpoints(folder):
            # The run removes old checkpoints meanwhile.
            with contextlib.suppress(OSError):
                index = index_of(checkpoint)
                for last in _moment_in(index), (index["step"], AFTER_STEP):
                    needed.update(sorted(x for x in files if x <= last)[-1:])
        for moment in files.keys() - needed:
            files[moment].unlink()

    def restore(
        self, export: Export, index: Mapping[str, Any], is_current: bool
    ) -> None:
        """Gives the callbacks the state that belongs to a checkpoint.

        `index` is the checkpoint's index. `is_current` means that this process
        has itself taken the run to its end, so the script's values are kept.
        """
        last = _moment_in(index)
        for pattern in "json", "pkl":
            for moment, file in self._moments(pattern).items():
                if moment > last:
                    file.unlink()
        if not (files := self._moments("json")):
            return
        file = files[max(files)]
        summary = json.loads(file.read_text())
        entries, bulk = _LEFT_BY_INTERRUPT.pop(self._folder.name, ({}, []))
        # The arrays and sealed objects that the script still has from the last
        # call. They need no restoring.
        same = {
            name
            for name, each in self._checksummed.items()
            if is_current or any(each is x for x in bulk)
        }
        lost = [name for name in summary["lost"] if name not in same]
        self._names.update(summary["lost"])
        try:
            content = file.with_suffix(".pkl").read_bytes()
            edits, arrays = loads(content, self._known(export))
        except Exception:
            edits, arrays = {}, {}
            lost += summary["names"]
        lost += self._assign(edits, None if is_current else entries)
        for name, value in arrays.items():
            if name not in self._checksummed:
                lost.append(name)
                continue
            self._names.add(name)
            if name not in same:
                _fill(self._checksummed[name], value)
        if not is_current:
            self._report(lost)
        self._save_checksums()

    def _assign(
        self,
        edits: Mapping[Place, Edit],
        left: Mapping[Place, Contents] | None,
    ) -> list[str]:
        """Applies saved edits to the script's objects.

        `left` has the contents that an interrupted call in this process left. A
        value that still equals those is skipped. If `left` is None, all are.
        Returns the paths of the values whose place this script does not have.
        """
        reach, variables, lost = self._reach, self._reach.variables(), []
        has_skipped = False
        for place, (assigned, removed) in edits.items():
            keys = {*assigned, *removed}
            if place[1] == VARIABLES:
                lost += sorted(keys - variables)
                keys &= variables
            if not reach.has(place):
                lost += paths_in({place: Edit(_only(assigned, keys), [])})
                continue
            now = reach.read(place)
            # Each key is restored by itself, but a list only as a whole.
            key_groups = [{key} for key in keys]
            if place[1] == ITEMS:
                keys.update(now)
                key_groups = [keys]
            self._keys[place] = keys
            for group in key_groups:
                if left is None or (
                    place in left
                    and _is_same(_only(now, group), _only(left[place], group))
                ):
                    has_skipped = True
                    continue
                for key in group - assigned.keys():
                    now.pop(key, None)
                now |= {key: assigned[key] for key in group if key in assigned}
            # The sets above have lost the keys' order, which matters to a
            # script that iterates over the dict.
            order = [*reach.read(place), *assigned]
            now = {key: now[key] for key in order if key in now}
            if not _is_same(now, reach.read(place)):
                reach.write(place, now)
        if has_skipped:
            self._take_snapshot()
            self._keys = {
                x: y for x, y in self._keys.items() if self._reach.has(x)
            }
        return lost

    def _report(self, lost: list[str]) -> None:
        """Prints a note about lost values, or refuses to resume without them.

        It refuses only if the script is strict and still has such a value's
        variable. An edited script may no longer have it.
        """
        variables = self._reach.variables()
        missed = [name for name in lost if variable_of(name) in variables]
        if missed and self._script.is_strict:
            refuse_lost(missed, self._run.directory)
        if lost:
            self._script.say(
                f"note: the run goes on without {spell(lost)}, which its earlier "
                "callbacks had changed"
            )

    def note_end(self, is_interrupted: bool) -> None:
        """After an interruption, remembers what the callbacks hold.

        The next call in this process can then tell what the script has reset.
        """
        _LEFT_BY_INTERRUPT.clear()
        if not is_interrupted:
            return
        _LEFT_BY_INTERRUPT[self._folder.name] = (
            {place: self._reach.read(place) for place in self._keys},
            [*_only(self._checksummed, self._names).values()],
        )
