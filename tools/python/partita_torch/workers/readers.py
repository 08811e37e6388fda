# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Copies an IterableDataset or a sampler together with its reading position.

Such an object is a *reader*, and an IterableDataset is also called a *stream*.
Partita reads data ahead of a run, and again after a resume. Each time it reads
a fresh copy, so that it begins where the script's loop would. A deep copy is
not enough, because it shares functions and classes, and with them the variables
that they name:

    corpus = Corpus()

    def batches():
        yield corpus.next_batch()

All deep copies of a stream that calls `batches` would advance the one global
`corpus`. So the values of such variables are copied too. While a copy is being
read, the variables are *bound*: they are assigned that copy's own values.
"""

from __future__ import annotations

import contextlib
import copy
import dis
import functools
import os
import random
import sys
import types
from collections.abc import Callable, Container, Iterator
from multiprocessing.connection import Connection
from multiprocessing.managers import BaseProxy
from typing import Any, NamedTuple

import numpy as np

from .seeding import is_users_file, names_in_code, parts_of, seeder_of
from .torch_internals import as_only_worker

# A longer container or array holds data, whose items are not worth copying.
MOST_ITEMS = 10_000
_CODE = (types.ModuleType, types.FunctionType, type, staticmethod, classmethod)
_PLAIN = {bool, int, float, str, bytes, type(None)}
_ABSENT = object()


class CopyError(Exception):
    """The reader holds something that cannot be copied, such as a queue."""


class _Variable(NamedTuple):
    """A global, a cell of a closure, or an attribute of a function or class."""

    holder: Any
    name: str

    def key(self) -> tuple[int, str]:
        return id(self.holder), self.name

    def get(self) -> Any:
        if isinstance(self.holder, dict):
            return self.holder.get(self.name, _ABSENT)
        if isinstance(self.holder, type):
            return vars(self.holder).get(self.name, _ABSENT)
        try:
            return getattr(self.holder, self.name)
        except ValueError:
            # The cell is empty.
            return _ABSENT

    def set(self, value: Any) -> None:
        if value is _ABSENT or self.get() is value:
            return
        if isinstance(self.holder, dict):
            self.holder[self.name] = value
        else:
            setattr(self.holder, self.name, value)


@functools.lru_cache(maxsize=4096)
def globals_in(code: types.CodeType) -> list[str]:
    """Returns the globals that `code` and the code nested in it name."""
    names = [
        each.argval
        for each in dis.get_instructions(code)
        if each.opname.endswith("_GLOBAL")
    ]
    inner = (x for x in code.co_consts if isinstance(x, types.CodeType))
    return sum(map(globals_in, inner), names)


def _is_users_module(module: Any) -> bool:
    members = getattr(module, "__dict__", {})
    is_script = members.get("__name__") == "__main__"
    return is_script or is_users_file(members.get("__file__"))


def _is_users_class(kind: type) -> bool:
    """True if the user's own code defines this class.

    A class whose module is missing counts too: a worker does not have the
    module of a class that was pickled by value.
    """
    module = sys.modules.get(kind.__module__)
    return module is None or _is_users_module(module)


def _variables_of(thing: Any) -> list[_Variable]:
    """Returns the variables that a user's function or class refers to."""
    kind = type(thing)
    if issubclass(kind, type) and _is_users_class(thing):
        return [
            _Variable(thing, name)
            for name, each in vars(thing).items()
            if not name.startswith(("__", "_abc_"))
            and not hasattr(type(each), "__get__")
        ]
    file = thing.__code__.co_filename if kind is types.FunctionType else None
    if not is_users_file(file) or str(file).startswith("<frozen"):
        return []
    found = [
        *(_Variable(thing.__globals__, x) for x in globals_in(thing.__code__)),
        *(_Variable(x, "cell_contents") for x in thing.__closure__ or ()),
        *(_Variable(thing, x) for x in ("__defaults__", "__kwdefaults__")),
        *(_Variable(vars(thing), x) for x in vars(thing)),
    ]
    # The code may also name the globals of another file, as in `data.reader`.
    names, modules = list(names_in_code(thing.__code__)), set()
    for each in found:
        value = each.get()
        is_module = type(value) is types.ModuleType
        if is_module and value not in modules and _is_users_module(value):
            modules.add(value)
            found += (_Variable(vars(value), name) for name in names)
    return [each for each in found if each.get() is not _ABSENT]


def variables_in(function: types.FunctionType) -> dict[str, Any]:
    """Returns a function's closure variables and used globals, by name."""
    code = function.__code__
    cells = zip(code.co_freevars, function.__closure__ or ())  # noqa: B905
    found = {name: _Variable(x, "cell_contents").get() for name, x in cells}
    for each in _variables_of(function):
        if each.holder is function.__globals__:
            found[each.name] = each.get()
    return found


def _is_data(thing: Any) -> bool:
    """True for bulk data, which is taken to hold no reading position.

    That is a `torch.nn.Module`, a tensor that a lazy module has not initialized
    yet, or an array, tensor or container of more than `MOST_ITEMS` items.
    `_Reach` does not look inside it. If only variables refer to it,
    `Reader.copy` shares it, or makes a shallow copy of a list, dict or set.
    """
    kind, torch = type(thing), sys.modules.get("torch")
    if issubclass(kind, np.ndarray):
        return bool(thing.size > MOST_ITEMS)
    if torch and issubclass(kind, torch.Tensor):
        is_lazy = torch.nn.parameter.is_lazy(thing)
        return bool(is_lazy or thing.numel() > MOST_ITEMS)
    if torch and issubclass(kind, torch.nn.Module):
        return True
    return kind in (list, tuple, dict, set) and len(thing) > MOST_ITEMS


def _is_sentinel(thing: Any) -> bool:
    """True for an object without state, such as `object()`.

    A library may compare it by identity, so it must not be copied.
    """
    kind = type(thing)
    return kind is object or (
        kind.__bases__ == (object,)
        and bool(kind.__dictoffset__)
        and not object.__getattribute__(thing, "__dict__")
        and not _is_users_class(kind)
    )


def is_connection(thing: Any) -> bool:
    """True for a connection or a manager's proxy of `multiprocessing`.

    It can be pickled and copied, but to no use. Other processes cannot connect
    through it, and a copy closes the connection when it is destroyed.
    """
    return issubclass(type(thing), (Connection, BaseProxy))


class _Reach:
    """Finds all objects and variables that `root` refers to, at any depth.

    `objects` has the objects by id. Those whose ids are in `excluded` are
    neither listed nor searched.
    """

    def __init__(self, root: Any, excluded: Container[int] = ()) -> None:
        self.objects: dict[int, Any] = {}
        self.variables: dict[tuple[int, str], _Variable] = {}
        pending = [root]
        while pending:
            thing = pending.pop()
            if id(thing) not in self.objects and id(thing) not in excluded:
                self.objects[id(thing)] = thing
                variables = _variables_of(thing)
                self.variables |= {each.key(): each for each in variables}
                pending += (each.get() for each in variables)
                pending += self._parts(thing)

    @staticmethod
    def _parts(thing: Any) -> list[Any]:
        kind = type(thing)
        if kind is types.FunctionType:
            # A library's decorator has the user's function in its closure.
            return list(thing.__closure__ or ())
        is_library = issubclass(kind, type) and not _is_users_class(thing)
        if is_library or issubclass(kind, types.ModuleType) or _is_data(thing):
            return []
        return [x for x in parts_of(thing) if type(x) not in _PLAIN]


def variables_reached(root: Any) -> tuple[list[_Variable], list[Any]]:
    """Returns the user's variables that `root` refers to, and all such objects."""
    reach = _Reach(root)
    return list(reach.variables.values()), list(reach.objects.values())


class Reader:
    """Holds a stream or a sampler as the script gave it, and makes copies.

    Only the copies are read. The arguments are:

    - `source`: the stream or the sampler.
    - `others`: objects that are used with the reader but are no part of it,
      such as a sampler's data set. The variables that they name are not copied.
    - `is_seeded`: true if the caller seeds the random generators of `source`,
      as for a sampler. A copy then uses those same generator objects, or the
      seeds would not affect it. It also uses the originals of `others`, and of
      all that they refer to. If false, as for a stream, a copy gets its own
      generators, which continue from the state of the originals. The global
      generators are shared in either case.
    - `expects_worker`: true if the script's DataLoader would read `source` in a
      worker process.
    """

    def __init__(
        self,
        source: Any,
        others: Any,
        is_seeded: bool,
        expects_worker: bool = False,
    ) -> None:
        self._source, self._is_seeded = source, is_seeded
        self._expects_worker = expects_worker
        self._process = os.getpid()
        self._others = others
        self.look_again()

    def look_again(self) -> None:
        """Lets further copies begin with the variables as they are now."""
        theirs = _Reach(self._others)
        own = _Reach(self._source, theirs.objects)
        self._shared = theirs.objects
        self.objects = list(own.objects.values())
        self._values = [
            (each, each.get())
            for key, each in own.variables.items()
            if key not in theirs.variables
        ]

    def copy(self, copies_variables: bool = True) -> ReaderCopy:
        """Returns a fresh copy. Raises CopyError if `source` cannot be copied.

        If `copies_variables` is false, the copy uses the script's own globals
        and closure variables.
        """
        # `deepcopy` first looks up each object's id in its memo, so an object
        # that the memo maps to itself is shared instead of copied. One memo
        # serves the source and then the variables. If both refer to an object,
        # they thus get the same copy of it.
        #
        # The memo is filled in two rounds, because the variables share more
        # than the source does. The first round has what both share: generators
        # that are seeded from outside, `others` if `is_seeded`, memory-mapped
        # files and connections. The source gets a deep copy of all else that it
        # holds, however large.
        memo = {id(x): x for x in _global_generators()}
        if self._is_seeded:
            memo |= self._shared
            memo |= {id(x): x for x in self.objects if seeder_of(x)}
        memo |= {
            id(each): each
            for each in self.objects
            if issubclass(type(each), np.memmap) or is_connection(each)
        }
        try:
            source = copy.deepcopy(self._source, memo)
        except Exception as error:
            raise CopyError(str(error)) from error
        # The second round applies only to the variables, which may name any of
        # the script's objects, such as its model or a whole corpus. It keeps
        # `others`, bulk data and sentinels from being deep-copied, unless the
        # source has just got a copy of them. A large list, dict or set gets a
        # shallow copy, so that popping or shuffling leaves the original alone.
        for key, each in self._shared.items():
            memo.setdefault(key, each)
        for each in self.objects:
            if id(each) not in memo and (_is_data(each) or _is_sentinel(each)):
                is_container = type(each) in (list, dict, set)
                memo[id(each)] = copy.copy(each) if is_container else each
        values = [
            (variable, _copy_if_possible(value, memo))
            for variable, value in (self._values if copies_variables else ())
        ]
        return ReaderCopy(
            source,
            values,
            lambda: os.getpid() != self._process,
            self._expects_worker,
        )


def _global_generators() -> Iterator[Any]:
    """Yields the global random generators, which a copy must share.

    After `from random import shuffle`, a variable holds a bound method, and
    `deepcopy` would copy the generator behind it.
    """
    yield getattr(random.shuffle, "__self__", None)
    yield getattr(np.random.shuffle, "__self__", None)
    if torch := sys.modules.get("torch"):
        yield torch.default_generator


def _copy_if_possible(value: Any, memo: dict[int, Any]) -> Any:
    """Returns a deep copy, or `value` itself if it is code or cannot be copied.

    So all copies of a reader share a variable that holds an open file.
    """
    if issubclass(type(value), _CODE):
        return value
    known = len(memo)
    try:
        return copy.deepcopy(value, memo)
    except Exception:
        # Drop the half-made copies, so that other variables do not get them.
        while len(memo) > known:
            memo.popitem()
        return value


class ReaderCopy:
    """One copy of a reader. Read its `source` only inside `bound`."""

    def __init__(
        self,
        source: Any,
        values: list[tuple[_Variable, Any]],
        is_in_worker: Callable[[], bool],
        expects_worker: bool,
    ) -> None:
        self.source, self._values = source, values
        self._is_in_worker, self._expects_worker = is_in_worker, expects_worker

    @contextlib.contextmanager
    def bound(self) -> Iterator[None]:
        """Assigns this copy's values to the variables for the block."""
        before = [(variable, variable.get()) for variable, _ in self._values]
        for variable, value in self._values:
            variable.set(value)
        try:
            yield
        finally:
            self._values = [
                (variable, variable.get()) for variable, _ in before
            ]
            # Restore the script's values, except in a worker process. No script
            # runs there, and the reader's own threads may go on reading between
            # two batches.
            for variable, value in () if self._is_in_worker() else before:
                variable.set(value)

    def reading(self, items: Iterator[Any]) -> Iterator[Any]:
        """Yields from `items`, with the variables bound during each `next`."""
        while True:
            with self.bound(), contextlib.ExitStack() as stack:
                if self._expects_worker:
                    stack.enter_context(as_only_worker(self.source))
                item = next(items, _ABSENT)
            if item is _ABSENT:
                return
            yield item
