# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Records the Python state that a step can reach, to compare or restore it.

A copy of the module would not do: closures, globals and hooks would go on
referring to the original.
"""

import argparse
import collections
import contextlib
import functools
import gc
import itertools
import logging
import operator
import pickle
import random
import sys
import types
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

import numpy as np
import torch

from ..workers.readers import MOST_ITEMS, globals_in
from .source_lines import is_ours, is_users

# No container with more than MOST_ITEMS is looked into. Nor are more items than
# this in all containers together, apart from short ones.
_MOST_IN_ALL, _SHORT = 100_000, 16
_PLAIN = (int, float, complex, str, bytes, np.generic, type(None))
_TRACED = (torch.Tensor, torch.SymInt, torch.SymFloat, torch.SymBool)
_REGISTRIES = ("._modules", "._parameters", "._buffers")
_CODE = (types.ModuleType, types.FunctionType, type)
_OPAQUE = (types.ModuleType, logging.Logger)
ABSENT = object()

Contents = dict[Any, Any]
# This names a container or an object alike in each process of a script: by its
# path, the form of its entries' paths, and a number among those with these two.
Place = tuple[str, str, int]


class Edit(NamedTuple):
    """Tells how one container or object differs from a snapshot."""

    assigned: Contents
    removed: list[Any]


class Holder(NamedTuple):
    """Reads and writes what a mutable object holds."""

    read: Callable[[], Contents]
    write: Callable[[Contents], object]
    # This formats the holder's path and a key into the path of an entry.
    form: str = "{0}"
    # If one container has the entries, this is it.
    table: Any = None


def is_plain(value: object) -> bool:
    return isinstance(value, _PLAIN)


def is_same(a: object, b: object) -> bool:
    return a is b or (is_plain(a) and is_plain(b) and repr(a) == repr(b))


def _dict_holder(table: dict[Any, Any], form: str) -> Holder:
    def write(contents: Contents) -> None:
        table.clear()
        for key, value in contents.items():
            table[key] = value

    return Holder(lambda: dict(table.items()), write, form, table)


def _items_holder(items: Any) -> Holder:
    def write(contents: Contents) -> None:
        items.clear()
        add = items.update if isinstance(items, set) else items.extend
        add(contents.values())

    return Holder(lambda: dict(enumerate(items)), write, "{0}[{1}]", items)


def _class_holder(kind: type) -> Holder:
    def write(contents: Contents) -> None:
        for name in vars(kind).keys() - contents.keys():
            delattr(kind, name)
        for name, value in contents.items():
            if vars(kind).get(name, ABSENT) is not value:
                setattr(kind, name, value)

    return Holder(lambda: dict(vars(kind)), write, "{0}.{1}")


def _pickled_holder(
    get: Callable[[], Any], put: Callable[[Any], object]
) -> Holder:
    return Holder(
        lambda: {0: pickle.dumps(get())}, lambda x: put(pickle.loads(x[0]))
    )


def _generator_holder(thing: Any) -> Holder | None:
    if isinstance(thing, random.SystemRandom):
        return None
    if thing is random or isinstance(thing, random.Random):
        return _pickled_holder(thing.getstate, thing.setstate)
    if thing is np.random or isinstance(thing, np.random.RandomState):
        return _pickled_holder(thing.get_state, thing.set_state)
    if isinstance(thing, np.random.Generator):
        bits = thing.bit_generator
        put = functools.partial(setattr, bits, "state")
        return _pickled_holder(lambda: bits.state, put)
    return None


def progress_of(iterator: Any, depth: int = 3) -> str:
    """Returns a text that changes when an iterator moves on.

    It is made of the numbers that the iterator holds, also inside the
    iterators that it reads, down to `depth`.
    """
    if frame := getattr(iterator, "gi_frame", None):
        held = [frame.f_lasti, *frame.f_locals.values()]
        held += gc.get_referents(iterator)
    elif hasattr(iterator, "__dict__"):
        held = [*vars(iterator).values()]
    elif isinstance(iterator, itertools.count | itertools.repeat):
        held = [operator.length_hint(iterator), str(iterator)]
    else:
        held = [operator.length_hint(iterator), *gc.get_referents(iterator)]
        # A cycle shows its place in later rounds only to pickle.
        with contextlib.suppress(Exception):
            held += iterator.__reduce__()[1:]
    held += [x for each in held if type(each) is tuple for x in each]
    inner = [x for x in held if depth and isinstance(x, Iterator)]
    return repr(
        [*filter(is_plain, held), *(progress_of(x, depth - 1) for x in inner)]
    )


def _variables_holder(function: types.FunctionType) -> Holder:
    """Holds the variables of enclosing scopes that a function names."""
    code, scope = function.__code__, function.__globals__
    cells = dict(zip(code.co_freevars, function.__closure__ or (), strict=True))
    names = globals_in(code) if is_users(code.co_filename) else []

    def read() -> Contents:
        found = {name: scope.get(name, ABSENT) for name in names}
        for name, cell in cells.items():
            with contextlib.suppress(ValueError):
                found[name] = cell.cell_contents
        return found

    def write(contents: Contents) -> None:
        for name, value in contents.items():
            if name in cells:
                cells[name].cell_contents = value
            elif value is ABSENT:
                scope.pop(name, None)
            else:
                scope[name] = value

    return Holder(read, write, "{1}")


def is_users_source(source: object) -> bool:
    members = getattr(source, "__dict__", {})
    file = members.get("__file__")
    return is_users(file) if file else members.get("__name__") == "__main__"


def _is_users_class(kind: type) -> bool:
    return is_users_source(sys.modules.get(kind.__module__))


class Snapshot:
    """Follows attributes, containers, closures and the user's globals."""

    def __init__(
        self, roots: Mapping[str, Any], enters_libraries: bool = False
    ) -> None:
        """With `enters_libraries`, it must not be restored; see `_visit_object`."""
        self._enters_libraries = enters_libraries
        # These are by the path that the user would write, the shortest first.
        self.values: dict[str, Any] = {}
        self.modules: dict[str, torch.nn.Module] = {}
        self.generators: set[str] = set()
        self.code: list[types.CodeType] = []
        self._entries: dict[str, tuple[Holder, Any]] = {}
        self._saved: dict[Place, tuple[Holder, Contents]] = {}
        self._alike: collections.Counter[Any] = collections.Counter()
        self._pending = collections.deque(
            [("random", random), ("numpy.random", np.random), *roots.items()]
        )
        self._items_left = _MOST_IN_ALL
        seen: dict[int, object] = {}
        while self._pending:
            path, thing = self._pending.popleft()
            if id(thing) not in seen:
                seen[id(thing)] = thing
                self._visit(path, thing)

    def tensors(self) -> dict[str, torch.Tensor]:
        return {
            path: each
            for path, each in self.values.items()
            if torch.is_tensor(each) and not torch.nn.parameter.is_lazy(each)
        }

    def changes_since(self, earlier: "Snapshot") -> list[str]:
        return [
            path
            for path in self.values | earlier.values
            if not is_same(
                self.values.get(path, ABSENT),
                earlier.values.get(path, ABSENT),
            )
        ]

    def watch(self, path: str) -> Callable[[], bool]:
        """Returns a test of whether an entry has changed from now on."""
        if path not in self._entries:
            return lambda: False
        holder, key = self._entries[path]
        start = holder.read().get(key)
        return lambda: not is_same(holder.read().get(key), start)

    def edits(self) -> dict[Place, Edit]:
        """Returns what has been assigned since the snapshot, except draws."""
        found = {}
        for place, (holder, before) in self._saved.items():
            if place[0] in self.generators:
                continue
            now = holder.read()
            assigned = {
                key: each
                for key, each in now.items()
                if not is_same(before.get(key, ABSENT), each)
            }
            removed = [key for key in before if key not in now]
            if assigned or removed:
                found[place] = Edit(assigned, removed)
        return found

    def apply(self, place: Place, edit: Edit) -> None:
        """Repeats an edit of another process. Raises KeyError if it cannot."""
        holder, _ = self._saved[place]
        contents = holder.read() | edit.assigned
        holder.write(
            {k: x for k, x in contents.items() if k not in edit.removed}
        )

    def replace_tensors(
        self, replace: Callable[[torch.Tensor], torch.Tensor]
    ) -> None:
        """Assigns each tensor's replacement in its place, until `restore`."""
        for holder, before in self._saved.values():
            after = {
                key: replace(each) if torch.is_tensor(each) else each
                for key, each in before.items()
            }
            if any(after[key] is not each for key, each in before.items()):
                # A tuple cannot be written, and keeps its tensors.
                with contextlib.suppress(AttributeError):
                    holder.write(after)

    def restore(self) -> None:
        for holder, contents in self._saved.values():
            now = holder.read()
            if now.keys() != contents.keys() or not all(
                is_same(now[key], each) for key, each in contents.items()
            ):
                holder.write(contents)

    def _hold(
        self, path: str, holder: Holder, skipped: tuple[type, ...] = ()
    ) -> None:
        contents = holder.read()
        self._alike[path, holder.form] += 1
        place = path, holder.form, self._alike[path, holder.form]
        self._saved[place] = holder, contents
        for key, value in contents.items():
            inner = holder.form.format(path, key).lstrip(".")
            if not isinstance(value, _PLAIN + _TRACED):
                if not isinstance(value, skipped):
                    self._pending.append((inner, value))
                continue
            # Variables of different scopes may have one name.
            while inner in self.values:
                inner += " "
            self.values[inner], self._entries[inner] = value, (holder, key)

    def _visit(self, path: str, thing: Any) -> None:
        if isinstance(thing, dict | list | tuple | set | collections.deque):
            self._visit_container(path, thing)
            # A data set may be a list with attributes and methods of its own.
            if _is_users_class(type(thing)) and type(thing).__dictoffset__:
                self._visit_object(path, thing)
        elif generator := _generator_holder(thing):
            self.generators.add(path)
            self._hold(path, generator)
        elif isinstance(thing, np.ndarray):
            if thing.size <= MOST_ITEMS and not thing.dtype.hasobject:
                put = functools.partial(np.copyto, thing)
                self._hold(path, _pickled_holder(lambda: thing, put))
        elif isinstance(thing, types.FunctionType):
            if not is_ours(thing.__code__.co_filename):
                self.code.append(thing.__code__)
                self._hold(path, _variables_holder(thing))
                self._hold(path, _dict_holder(vars(thing), "{0}.{1}"))
                self._pending.append((path, thing.__defaults__))
        elif isinstance(thing, types.MethodType):
            self._pending += [(path, thing.__self__), (path, thing.__func__)]
        elif isinstance(thing, staticmethod | classmethod):
            self._pending.append((path, thing.__func__))
        elif isinstance(thing, functools.partial):
            self._pending += [(path, thing.func), (path, thing.args)]
            self._hold(path, _dict_holder(thing.keywords, "{1}"))
        elif isinstance(thing, type):
            for kind in filter(_is_users_class, thing.__mro__):
                self._hold(kind.__name__, _class_holder(kind))
        elif type(thing).__dictoffset__:
            self._visit_object(path, thing)

    def _has_room_for(self, items: int) -> bool:
        has_room = items <= max(_SHORT, min(MOST_ITEMS, self._items_left))
        self._items_left -= items * (has_room and items > _SHORT)
        return has_room

    def _visit_container(self, path: str, thing: Any) -> None:
        is_dict = isinstance(thing, dict)
        if is_dict and f".{path}".endswith(_REGISTRIES):
            self._hold(path.rpartition(".")[0], _dict_holder(thing, "{0}.{1}"))
        elif self._has_room_for(len(thing)):
            if is_dict:
                self._hold(path, _dict_holder(thing, "{0}[{1!r}]"))
            else:
                self._hold(path, _items_holder(thing))

    def _visit_object(self, path: str, thing: Any) -> None:
        members = object.__getattribute__(thing, "__dict__")
        if isinstance(thing, torch.nn.Module):
            while path in self.modules:
                path += "_"
            self.modules[path] = thing
        elif not (
            isinstance(thing, types.SimpleNamespace | argparse.Namespace)
            or (self._enters_libraries and not isinstance(thing, _OPAQUE))
            or _is_users_class(type(thing))
            or is_users_source(thing)
        ):
            # A library's object may be a logger or a connection, which must
            # not be set back. A pipeline's modules are found all the same.
            self._pending += [
                (f"{path}.{name}", each)
                for name, each in list(members.items())
                if issubclass(type(each), torch.nn.Module)
            ]
            return
        # A source file's variables count, but not all code that it imports.
        skipped = _CODE if isinstance(thing, types.ModuleType) else ()
        self._hold(path, _dict_holder(members, "{0}.{1}"), skipped)
        self._pending.append((path, type(thing)))


class SnapshotWithIterators(Snapshot):
    """Also sees that an iterator has moved on, but cannot set it back."""

    def _visit(self, path: str, thing: Any) -> None:
        if isinstance(thing, Iterator) and not _is_users_class(type(thing)):
            read = functools.partial(progress_of, thing)
            self._hold(path, Holder(lambda: {0: read()}, lambda _: None))
        else:
            super()._visit(path, thing)


def paths_in(edits: Mapping[Place, Edit]) -> list[str]:
    """Returns what has been edited, as the user would write it."""
    return [
        form.format(path, key).lstrip(".")
        for (path, form, _), edit in edits.items()
        for key in (*edit.assigned, *edit.removed)
    ]


@contextlib.contextmanager
def untouched(root: torch.nn.Module, *more: object) -> Iterator[Snapshot]:
    """Undoes what the block does to all that `root` and `more` reach.

    The block may give tensors other data, but must not write their elements.
    """
    snapshot = Snapshot({"": root, "more": more})
    tensors = [
        (each, each.data, each.requires_grad, each.grad)
        for each in snapshot.tensors().values()
        if each.is_leaf and not each.is_inference()
    ]
    try:
        with torch.random.fork_rng(devices=[]):
            yield snapshot
    finally:
        snapshot.restore()
        for each, data, requires_grad, gradient in tensors:
            each.grad = None
            each.data = data
            each.requires_grad = requires_grad
            each.grad = gradient
