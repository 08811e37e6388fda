# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Walks a script's objects, and says what each of them refers to.

Each search gives `walk` its policy: which parts to enter, and what to record.
Stored runs depend on the order of the walk and of the parts. It decides which
seed each generator gets, and under which path a callback's state is saved.
"""

from __future__ import annotations

import collections
import dis
import functools
import types
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple, TypeVar

from .user_code import is_users

# A longer container or array holds data, and no state that a search is after.
MOST_ITEMS = 10_000
# This is the value of a variable that has none.
ABSENT = object()
# What these hold differs between processes, such as the generator of the names
# of the locks that tqdm makes on its first use.
_OF_THE_PROCESS = "logging", "multiprocessing", "tempfile", "threading"

_Node = TypeVar("_Node")


def walk(
    roots: Iterable[_Node],
    visit: Callable[[_Node], Iterable[_Node]],
    is_wanted: Callable[[_Node], bool] = lambda _: True,
    id_of: Callable[[_Node], int] = id,
    depth_first: bool = False,
) -> list[_Node]:
    """Visits each wanted node once, and returns the nodes in that order.

    `visit` returns the nodes that one leads to. A node is usually an object. If
    it is an object with its path, `id_of` returns the id of the object.
    """
    # The values keep the objects alive, whose ids could else be reused.
    seen: dict[int, _Node] = {}
    pending = collections.deque(filter(is_wanted, roots))
    while pending:
        node = pending.popleft()
        if id_of(node) in seen:
            continue
        seen[id_of(node)] = node
        found = list(filter(is_wanted, visit(node)))
        if depth_first:
            pending.extendleft(reversed(found))
        else:
            pending.extend(found)
    return list(seen.values())


class Variable(NamedTuple):
    """An item of a dict, or an attribute of a cell, a function or a class."""

    holder: Any
    name: Any

    def key(self) -> tuple[int, Any]:
        return id(self.holder), self.name

    def get(self) -> Any:
        if isinstance(self.holder, dict):
            return self.holder.get(self.name, ABSENT)
        if isinstance(self.holder, type):
            return vars(self.holder).get(self.name, ABSENT)
        try:
            return getattr(self.holder, self.name)
        except ValueError:
            # The cell is empty.
            return ABSENT

    def set(self, value: Any) -> None:
        """`ABSENT` deletes the variable."""
        if self.get() is value:
            return
        is_item = isinstance(self.holder, dict)
        if is_item and value is ABSENT:
            del self.holder[self.name]
        elif is_item:
            self.holder[self.name] = value
        elif value is ABSENT:
            delattr(self.holder, self.name)
        else:
            setattr(self.holder, self.name, value)


def _code_in(code: types.CodeType) -> Iterator[types.CodeType]:
    """Yields `code`, and then the code that is nested in it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _code_in(constant)


def names_in(code: types.CodeType) -> list[str]:
    """Returns the globals and the attributes that `code` names."""
    return [name for each in _code_in(code) for name in each.co_names]


@functools.lru_cache(maxsize=4096)
def _globals_in(code: types.CodeType) -> list[str]:
    steps = (x for each in _code_in(code) for x in dis.get_instructions(each))
    return [each.argval for each in steps if each.opname.endswith("_GLOBAL")]


def scope_of(function: Any, generous: bool) -> Iterator[tuple[str, Variable]]:
    """Yields a function's globals, if it is the user's, and then its closure."""
    code = function.__code__
    for name in _globals_in(code) if is_users(function, generous) else ():
        yield name, Variable(function.__globals__, name)
    for name, cell in zip(code.co_freevars, function.__closure__ or ()):  # noqa: B905
        yield name, Variable(cell, "cell_contents")


def variables_of(function: Any, generous: bool) -> list[Variable]:
    """Returns a function's scope, defaults and attributes."""
    return [
        *(each for _, each in scope_of(function, generous)),
        *(Variable(function, x) for x in ("__defaults__", "__kwdefaults__")),
        *(Variable(vars(function), x) for x in vars(function)),
    ]


def wrapped_by(thing: Any) -> list[Any]:
    """Returns the function in a method or a partial, and what it is bound to.

    The keywords of a partial are left out, since a snapshot gives them names.
    """
    if isinstance(thing, types.MethodType):
        return [thing.__self__, thing.__func__]
    if isinstance(thing, (staticmethod, classmethod)):
        return [thing.__func__]
    if isinstance(thing, functools.partial):
        return [thing.func, thing.args]
    return []


def parts_of(thing: Any) -> Iterable[Any]:
    """Returns what `thing` refers to, in an order that all hosts share.

    A set has no such order, so its items are left out.
    """
    kind = type(thing)
    if kind in (list, tuple):
        return thing  # type: ignore[no-any-return]
    if kind is dict:
        return thing.values()  # type: ignore[no-any-return]
    if kind is types.FunctionType:
        is_own = is_users(thing, generous=True)
        names = names_in(thing.__code__) if is_own else []
        cells = thing.__closure__ or ()
        return [thing.__defaults__, *cells, *map(thing.__globals__.get, names)]
    if kind is types.CellType:
        return [Variable(thing, "cell_contents").get()]
    if kind is types.BuiltinMethodType:
        return [thing.__self__]
    if isinstance(thing, types.ModuleType):
        # A script that has no file is not the `__main__` of a worker.
        file = vars(thing).get("__file__")
        return vars(thing).values() if is_users(file, generous=True) else []
    if isinstance(thing, type):
        return [*vars(thing).values(), *thing.__bases__]
    if str(kind.__module__).partition(".")[0] in _OF_THE_PROCESS:
        return []
    parts = [kind, *wrapped_by(thing)]
    if isinstance(thing, functools.partial):
        parts.append(thing.keywords)
    elif isinstance(thing, dict):
        parts += dict.values(thing)
    elif isinstance(thing, (list, tuple)):
        parts += thing
    if kind.__dictoffset__:
        parts += object.__getattribute__(thing, "__dict__").values()
    return parts
