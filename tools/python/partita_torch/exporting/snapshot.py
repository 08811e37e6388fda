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
import types
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

import numpy as np
import torch

from ..workers import walker
from ..workers.user_code import is_ours, is_users
from ..workers.walker import ABSENT, MOST_ITEMS, Variable

# No container with more than MOST_ITEMS is looked into. Nor are more items than
# this in all containers together, apart from short ones.
_MOST_IN_ALL, _SHORT = 100_000, 16
_PLAIN = (int, float, complex, str, bytes, np.generic, type(None))
_TRACED = (torch.Tensor, torch.SymInt, torch.SymFloat, torch.SymBool)
_REGISTRIES = ("._modules", "._parameters", "._buffers")
_CODE = (types.ModuleType, types.FunctionType, type)
_OPAQUE = (types.ModuleType, logging.Logger)

Contents = dict[Any, Any]
# These are the objects that a visit leads to, each with its path.
Parts = Iterator[tuple[str, Any]]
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
    # If the entries can be assigned one by one, this returns that of a key.
    variable: Callable[[Any], Variable] | None = None
    # True for a module's table of parameters, buffers or submodules.
    is_registry: bool = False


def is_plain(value: object) -> bool:
    return isinstance(value, _PLAIN)


def is_same(a: object, b: object) -> bool:
    return a is b or (is_plain(a) and is_plain(b) and repr(a) == repr(b))


def differing_keys(one: Contents, other: Contents) -> list[Any]:
    return [
        key
        for key in one | other
        if not is_same(one.get(key, ABSENT), other.get(key, ABSENT))
    ]


def _dict_holder(table: dict[Any, Any], form: str) -> Holder:
    def write(contents: Contents) -> None:
        table.clear()
        for key, value in contents.items():
            table[key] = value

    variable = functools.partial(Variable, table)
    return Holder(lambda: dict(table.items()), write, form, table, variable)


def _items_holder(items: Any) -> Holder:
    def write(contents: Contents) -> None:
        items.clear()
        add = items.update if isinstance(items, set) else items.extend
        add(contents.values())

    return Holder(lambda: dict(enumerate(items)), write, "{0}[{1}]", items)


def _class_holder(kind: type) -> Holder:
    variable = functools.partial(Variable, kind)

    def write(contents: Contents) -> None:
        for name in {**vars(kind), **contents}:
            variable(name).set(contents.get(name, ABSENT))

    return Holder(lambda: dict(vars(kind)), write, "{0}.{1}", None, variable)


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
    named = dict(walker.scope_of(function, generous=False))
    cells = function.__code__.co_freevars

    def variable(name: str) -> Variable:
        return named.get(name) or Variable(function.__globals__, name)

    def read() -> Contents:
        # A global without a value is an entry, so that `write` deletes it again.
        return {
            name: value
            for name, each in named.items()
            if (value := each.get()) is not ABSENT or name not in cells
        }

    def write(contents: Contents) -> None:
        for name, value in contents.items():
            variable(name).set(value)

    return Holder(read, write, "{1}", None, variable)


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
        self._items_left = _MOST_IN_ALL
        walker.walk(
            [("random", random), ("numpy.random", np.random), *roots.items()],
            lambda part: self._visit(*part),
            id_of=lambda part: id(part[1]),
        )

    def tensors(self) -> dict[str, torch.Tensor]:
        return {
            path: each
            for path, each in self.values.items()
            if torch.is_tensor(each) and not torch.nn.parameter.is_lazy(each)
        }

    def changes_since(self, earlier: "Snapshot") -> list[str]:
        return differing_keys(self.values, earlier.values)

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
            if keys := differing_keys(before, now):
                assigned = {key: now[key] for key in keys if key in now}
                found[place] = Edit(assigned, [x for x in keys if x not in now])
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
            if differing_keys(contents, holder.read()):
                holder.write(contents)

    def _hold(self, path: str, holder: Holder) -> Parts:
        """Saves one container or object, and yields what it leads to."""
        self._alike[path, holder.form] += 1
        place = path, holder.form, self._alike[path, holder.form]
        self._saved[place] = holder, holder.read()
        for key, value in self._followed(place).items():
            inner = holder.form.format(path, key).lstrip(".")
            if not isinstance(value, _PLAIN + _TRACED):
                yield inner, value
                continue
            # Variables of different scopes may have one name.
            while inner in self.values:
                inner += " "
            self.values[inner], self._entries[inner] = value, (holder, key)

    def _followed(self, place: Place) -> Contents:
        return self._saved[place][1]

    def _visit(self, path: str, thing: Any) -> Parts:
        if isinstance(thing, dict | list | tuple | set | collections.deque):
            yield from self._visit_container(path, thing)
            # A data set may be a list with attributes and methods of its own.
            if is_users(type(thing)) and type(thing).__dictoffset__:
                yield from self._visit_object(path, thing)
        elif generator := _generator_holder(thing):
            self.generators.add(path)
            yield from self._hold(path, generator)
        elif isinstance(thing, np.ndarray):
            if thing.size <= MOST_ITEMS and not thing.dtype.hasobject:
                put = functools.partial(np.copyto, thing)
                yield from self._hold(path, _pickled_holder(lambda: thing, put))
        elif isinstance(thing, types.FunctionType):
            if not is_ours(thing.__code__.co_filename):
                self.code.append(thing.__code__)
                yield from self._hold(path, _variables_holder(thing))
                attributes = _dict_holder(vars(thing), "{0}.{1}")
                yield from self._hold(path, attributes)
                yield path, thing.__defaults__
        elif wrapped := walker.wrapped_by(thing):
            yield from ((path, each) for each in wrapped)
            if isinstance(thing, functools.partial):
                yield from self._hold(path, _dict_holder(thing.keywords, "{1}"))
        elif isinstance(thing, type):
            for kind in filter(is_users, thing.__mro__):
                yield from self._hold(kind.__name__, _class_holder(kind))
        elif type(thing).__dictoffset__:
            yield from self._visit_object(path, thing)

    def _has_room_for(self, items: int) -> bool:
        has_room = items <= max(_SHORT, min(MOST_ITEMS, self._items_left))
        self._items_left -= items * (has_room and items > _SHORT)
        return has_room

    def _visit_container(self, path: str, thing: Any) -> Parts:
        is_dict = isinstance(thing, dict)
        if is_dict and f".{path}".endswith(_REGISTRIES):
            holder = _dict_holder(thing, "{0}.{1}")._replace(is_registry=True)
            yield from self._hold(path.rpartition(".")[0], holder)
        elif self._has_room_for(len(thing)):
            if is_dict:
                yield from self._hold(path, _dict_holder(thing, "{0}[{1!r}]"))
            else:
                yield from self._hold(path, _items_holder(thing))

    def _visit_object(self, path: str, thing: Any) -> Parts:
        members = object.__getattribute__(thing, "__dict__")
        if isinstance(thing, torch.nn.Module):
            while path in self.modules:
                path += "_"
            self.modules[path] = thing
        elif not (
            isinstance(thing, types.SimpleNamespace | argparse.Namespace)
            or (self._enters_libraries and not isinstance(thing, _OPAQUE))
            or is_users(type(thing))
            or is_users(thing)
        ):
            # A library's object may be a logger or a connection, which must
            # not be set back. A pipeline's modules are found all the same.
            for name, each in list(members.items()):
                if issubclass(type(each), torch.nn.Module):
                    yield f"{path}.{name}", each
            return
        # A source file's variables count, but not all code that it imports.
        skipped = _CODE if isinstance(thing, types.ModuleType) else ()
        parts = self._hold(path, _dict_holder(members, "{0}.{1}"))
        yield from (x for x in parts if not isinstance(x[1], skipped))
        yield path, type(thing)


class SnapshotWithIterators(Snapshot):
    """Also sees that an iterator has moved on, but cannot set it back."""

    def _visit(self, path: str, thing: Any) -> Parts:
        if isinstance(thing, Iterator) and not is_users(type(thing)):
            read = functools.partial(progress_of, thing)
            return self._hold(path, Holder(lambda: {0: read()}, lambda _: None))
        return super()._visit(path, thing)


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
