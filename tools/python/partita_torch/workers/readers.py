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
import os
import random
import sys
import types
from collections.abc import Callable, Container, Iterable, Iterator
from multiprocessing.connection import Connection
from multiprocessing.managers import BaseProxy
from typing import Any

import numpy as np

from . import walker
from .seeding import seeder_of
from .torch_internals import as_only_worker
from .user_code import is_users
from .walker import ABSENT, MOST_ITEMS, Variable

_CODE = (types.ModuleType, types.FunctionType, type, staticmethod, classmethod)
_PLAIN = {bool, int, float, str, bytes, type(None)}


class CopyError(Exception):
    """The reader holds something that cannot be copied, such as a queue."""


def _users_variables(thing: Any) -> list[Variable]:
    """Returns the variables that a user's function or class refers to."""
    kind = type(thing)
    if issubclass(kind, type) and is_users(thing, generous=True):
        return [
            Variable(thing, name)
            for name, each in vars(thing).items()
            if not name.startswith(("__", "_abc_"))
            and not hasattr(type(each), "__get__")
        ]
    if kind is not types.FunctionType or not is_users(thing, generous=True):
        return []
    found = walker.variables_of(thing, generous=True)
    # The code may also name the globals of another file, as in `data.reader`.
    names, modules = walker.names_in(thing.__code__), set()
    for each in found:
        value = each.get()
        is_new = type(value) is types.ModuleType and value not in modules
        if is_new and is_users(value, generous=True):
            modules.add(value)
            found += (Variable(vars(value), name) for name in names)
    return [each for each in found if each.get() is not ABSENT]


def variables_in(function: types.FunctionType) -> dict[str, Any]:
    """Returns a function's closure variables and used globals, by name."""
    scope = walker.scope_of(function, generous=True)
    return {name: each.get() for name, each in scope}


def _is_data(thing: Any) -> bool:
    """True for bulk data, which is taken to hold no reading position.

    That is a `torch.nn.Module`, a tensor that a lazy module has not initialized
    yet, or an array, tensor or container of more than `MOST_ITEMS` items.
    The search does not look inside it. If only variables refer to it,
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
        and not is_users(kind, generous=True)
    )


def is_connection(thing: Any) -> bool:
    """True for a connection or a manager's proxy of `multiprocessing`.

    It can be pickled and copied, but to no use. Other processes cannot connect
    through it, and a copy closes the connection when it is destroyed.
    """
    return issubclass(type(thing), (Connection, BaseProxy))


def _entered_parts(thing: Any) -> Iterable[Any]:
    kind = type(thing)
    if kind is types.FunctionType:
        # A library's decorator has the user's function in its closure.
        return thing.__closure__ or ()
    is_library = issubclass(kind, type) and not is_users(thing, generous=True)
    if is_library or issubclass(kind, types.ModuleType) or _is_data(thing):
        return []
    return walker.parts_of(thing)


def variables_reached(
    root: Any, excluded: Container[int] = ()
) -> tuple[list[Variable], list[Any]]:
    """Returns the user's variables that `root` refers to, and all such objects.

    The objects whose ids are in `excluded` are neither listed nor searched.
    """
    variables: dict[object, Variable] = {}

    def visit(thing: Any) -> list[Any]:
        own = _users_variables(thing)
        variables.update((each.key(), each) for each in own)
        return [*(each.get() for each in own), *_entered_parts(thing)]

    objects = walker.walk(
        [root], visit, lambda x: type(x) not in _PLAIN and id(x) not in excluded
    )
    return list(variables.values()), objects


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
        theirs, shared = variables_reached(self._others)
        self._shared = {id(each): each for each in shared}
        own, self.objects = variables_reached(self._source, self._shared)
        excluded = {each.key() for each in theirs}
        self._values = [(x, x.get()) for x in own if x.key() not in excluded]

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
        values: list[tuple[Variable, Any]],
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
                item = next(items, ABSENT)
            if item is ABSENT:
                return
            yield item
