# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the objects in which a script's callbacks may keep state.

`Reach` follows the callbacks' closures, globals and attributes, and saves what
each container or object holds. callback_state.py later compares with that
snapshot. For a callback that uses `best`, `ema` and `log`:

    best = {"loss": 9.0}      a dict, whose items are compared
    ema = torch.zeros(10)     an *array*, which may change in place
    log = open("log", "w")    an *outlet*, which only takes output: ignored

A *path* names a value as Python code, such as `best['loss']`. A *place*
identifies one container or object in every process that runs the script. It is
a tuple of the path, the format of its items' paths, and a serial number.
"""

import collections
import io
import pickle
import re
import types
from collections.abc import Collection, Iterator, Mapping
from typing import Any

import numpy as np
import torch

from ..exporting import snapshot
from ..exporting.snapshot import Contents, Parts, Place, Snapshot, is_plain
from ..workers.loaders import is_loader
from ..workers.user_code import is_users
from ..workers.walker import MOST_ITEMS

_CONTAINERS = dict, list, tuple, set, collections.deque
_CODE = (
    type,
    types.ModuleType,
    types.FunctionType,
    types.BuiltinFunctionType,
    types.MethodType,
)
# The objects of these packages only show or write what they are given.
_OUTPUT_PACKAGES = "logging", "matplotlib"
# The formats of the paths of a list's items, a function's variables and a
# dict's values. {0} is the path of the container, and {1} the key.
ITEMS, VARIABLES, _KEYS = "{0}[{1}]", "{1}", "{0}[{1!r}]"


def _can_pickle(thing: object, others: Collection[int]) -> bool:
    """True if `thing` can be pickled, and holds no file.

    Skips tensors, arrays, code, and the objects whose ids are in `others`.
    """

    class Pickler(pickle.Pickler):
        def persistent_id(self, each: object) -> str | None:
            if isinstance(each, io.IOBase):
                raise pickle.PicklingError
            is_bulk = isinstance(each, (torch.Tensor, np.ndarray, *_CODE))
            return "" if is_bulk or id(each) in others else None

    try:
        Pickler(io.BytesIO()).dump(thing)
    except Exception:
        return False
    return True


def is_outlet(thing: object, others: Collection[int]) -> bool:
    """True for a file, a logger, a progress bar and the like.

    Each process opens its own, so they are not saved. A library's object counts
    as an outlet if it holds a file or cannot be pickled.
    """
    package = type(thing).__module__.partition(".")[0]
    if isinstance(thing, io.IOBase) or package in _OUTPUT_PACKAGES:
        return True
    if isinstance(thing, (Iterator, torch.nn.Module, *_CONTAINERS, *_CODE)):
        return False
    return not (is_users(type(thing)) or _can_pickle(thing, others))


def _has_state_in_attributes(thing: object) -> bool:
    """True if the object's `__dict__` can be taken for its whole state.

    That holds if it has `state_dict` and `load_state_dict`, or is pickled in
    the default way.
    """
    kind = type(thing)
    if hasattr(kind, "state_dict") and hasattr(kind, "load_state_dict"):
        return bool(kind.__dictoffset__)
    return bool(kind.__dictoffset__) and all(
        getattr(kind, name, None) is getattr(object, name, None)
        for name in ("__reduce__", "__reduce_ex__", "__getstate__")
    )


def variable_of(path: str) -> str:
    """Returns the variable with which a path begins: `a` for `a.b[0]`."""
    return re.split(r"[.\[ ]", path)[0]


class Reach(Snapshot):
    """A snapshot of all that the callbacks can reach.

    Unlike the snapshot of a step, it also tracks the callbacks' own random
    generators, and looks into libraries' objects.

    Attributes:
        objects: All visited objects, by names that are equal in each process.
        arrays: The tensors and the large NumPy arrays, which change in place.
        sealed: The objects that cannot be looked into, such as iterators.
    """

    def __init__(
        self,
        callbacks: Mapping[str, Any],
        others: Collection[int],
        changed: Mapping[Place, Collection[Any]],
    ) -> None:
        """Takes the snapshot, without the objects whose ids are in `others`.

        `changed` has, for each place, the keys that callbacks have changed.
        Their values are not followed, since a new process will not have them.
        """
        self._others, self._changed = others, changed
        self.objects: dict[str, Any] = {}
        self.sealed: dict[str, Any] = {}
        self.arrays: dict[str, Any] = {}
        # The ids of libraries' objects that were looked into, and of the values
        # that they and libraries' functions hold.
        self._of_libraries: set[int] = set()
        super().__init__(callbacks)
        for path, each in self.tensors().items():
            if id(each) not in others:
                self.arrays[self._name(path, each)] = each
        # `edits` ignores the generators in this set. Keep only the global ones
        # in it, which belong to the whole script and not to the callbacks.
        self.generators &= {"random", "numpy.random"}

    def variables(self) -> set[str]:
        """Returns the names with which the paths can begin."""
        names = {name for code in self.code for name in code.co_freevars}
        for (path, form, _), (_, contents) in self._saved.items():
            names |= {
                variable_of(path),
                *(contents if form == VARIABLES else ()),
            }
        return names

    def has(self, place: Place) -> bool:
        return place in self._saved

    def read(self, place: Place) -> Contents:
        return self._saved[place][0].read()

    def write(self, place: Place, contents: Contents) -> None:
        self._saved[place][0].write(contents)

    def _name(self, path: str, thing: object) -> str:
        """Adds `thing` to `objects`, and returns its unique name there."""
        while path in self.objects:
            path += " "
        self.objects[path] = thing
        return path

    def _followed(self, place: Place) -> Contents:
        contents, hidden = self._saved[place][1], self._changed.get(place, ())
        return {key: x for key, x in contents.items() if key not in hidden}

    def _visit(self, path: str, thing: Any) -> Parts:
        if id(thing) in self._others or is_plain(thing):
            return
        if torch.is_tensor(thing):
            self.values[path] = thing
            return
        name = path if isinstance(thing, tuple) else self._name(path, thing)
        held = len(self._saved)
        if isinstance(thing, torch.Generator):
            holder = snapshot._pickled_holder(thing.get_state, thing.set_state)
            parts = list(self._hold(path, holder))
        elif is_loader(thing):
            # The rest of a DataLoader changes whenever it is iterated over.
            followed = "dataset", "generator"
            parts = [(f"{path}.{x}", getattr(thing, x)) for x in followed]
        else:
            parts = list(super()._visit(path, thing))
        # If the visit has saved and found nothing, it could not look inside.
        if held == len(self._saved) and not parts:
            self._note_unseen(name, thing)
        if self._is_of_library(thing):
            self._of_libraries.update(id(each) for _, each in parts)
        yield from parts

    def _is_of_library(self, thing: Any) -> bool:
        if isinstance(thing, types.FunctionType):
            return not is_users(thing)
        return id(thing) in self._of_libraries and not is_users(type(thing))

    def _note_unseen(self, name: str, thing: Any) -> None:
        """Lists an object that was not looked into as an array or as sealed."""
        if isinstance(thing, np.ndarray) and not thing.dtype.hasobject:
            self.arrays[name] = thing
        # Ignore what a library's object holds, since that is usually a cache.
        elif not (
            isinstance(thing, _CODE)
            or id(thing) in self._of_libraries
            or is_outlet(thing, self._others)
        ):
            self.sealed[name] = thing

    def _visit_container(self, path: str, thing: Any) -> Parts:
        if not isinstance(thing, set) or len(thing) > MOST_ITEMS:
            return super()._visit_container(path, thing)

        def write(contents: Contents) -> None:
            thing.clear()
            thing.update(contents)

        # Key a set by its items, since their order differs between processes.
        holder = snapshot.Holder(lambda: dict.fromkeys(thing), write, _KEYS)
        return self._hold(path, holder)

    def _visit_object(self, path: str, thing: Any) -> Parts:
        is_entered = (
            not isinstance(thing, (torch.nn.Module, *_CODE))
            and not is_users(type(thing))
            and _has_state_in_attributes(thing)
            and not is_outlet(thing, self._others)
        )
        if is_entered:
            self._of_libraries.add(id(thing))
        self._enters_libraries = is_entered
        return super()._visit_object(path, thing)
