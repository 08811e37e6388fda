# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the Python values that a trace has read, and notices when they change.

A trace treats the Python values that `forward` reads as constants, so it can be
reused only while they stay the same. Three classes check that:

- `Reach` walks everything that a module can reach through its attributes, its
  closures and its globals. Each variable, attribute or item is a *place*.
- `Names` collects the names in all code that runs during the trace. An
  attribute counts as read only if its name is among them.
- `Guard` saves the values in the places that count as read, and compares them
  before each call.

For example, if `forward` reads `self.temperature`, a new temperature causes a
new trace. A change of `self.history`, which only the loop names, does not.
"""

import contextlib
import dataclasses
import operator
import sys
import types
from collections.abc import Container, Hashable, Iterator, Mapping
from typing import Any

import numpy as np
import torch
import torch.utils.checkpoint

from ..digests import digest_of
from ..exporting import libraries
from ..exporting.snapshot import (
    Holder,
    Parts,
    Snapshot,
    differing_keys,
    is_plain,
)
from ..workers.user_code import is_of_model, is_users
from ..workers.walker import ABSENT, MOST_ITEMS

# The exporter has its own code for some layers of libraries.
_OF_LAYERS = tuple(f"{x.__path__[0]}/" for x in (torch.nn, libraries))
HOOKS = (
    "_backward_hooks",
    "_backward_pre_hooks",
    "_forward_hooks",
    "_forward_pre_hooks",
)
# The tracer replaces the code that reads these, so `Names` would miss them.
_OF_MODULES = (
    "_buffers",
    "_modules",
    "_parameters",
    "forward",
    "training",
    *HOOKS,
)


def digest_of_array(array: np.ndarray[Any, Any]) -> str:
    data = repr(array.tolist()) if array.dtype.hasobject else array.tobytes()
    return digest_of([repr((array.dtype, array.shape)), data])


class Names:
    """Collects the names of the attributes that `forward` may have read."""

    def __init__(self) -> None:
        self._all = set(_OF_MODULES)
        self._reads_all = False
        self.has_checkpoints = False
        self._code: set[types.CodeType] = set()
        # These globals of the user's have `_getattr` in place of the builtin.
        self._scopes: list[dict[str, Any]] = []
        self._outer: Any = None

    def __contains__(self, name: object) -> bool:
        return self._reads_all or name in self._all

    def _getattr(self, owner: Any, name: str, *default: Any) -> Any:
        self._all.add(name)
        return getattr(owner, name, *default)

    def _on_call(self, frame: types.FrameType, event: str, value: Any) -> Any:
        if (code := frame.f_code) not in self._code:
            self._code.add(code)
            file, names = code.co_filename, set(code.co_names)
            if is_of_model(file) or file.startswith(_OF_LAYERS):
                texts = (x for x in code.co_consts if isinstance(x, str))
                self._all.update(names, texts, [code.co_name])
            self.has_checkpoints |= file == torch.utils.checkpoint.__file__
            if is_users(file):
                self._reads_all |= not names.isdisjoint(
                    ("setattr", "vars", "__dict__")
                )
            if (
                is_of_model(file)
                and "getattr" in names - frame.f_globals.keys()
            ):
                frame.f_globals["getattr"] = self._getattr
                self._scopes.append(frame.f_globals)
        return self._outer(frame, event, value) if self._outer else None

    @contextlib.contextmanager
    def collecting(self) -> Iterator[None]:
        self._outer = sys.gettrace()
        sys.settrace(self._on_call)
        try:
            yield
        finally:
            sys.settrace(self._outer)
            while self._scopes:
                del self._scopes.pop()["getattr"]

    @contextlib.contextmanager
    def pausing(self) -> Iterator[None]:
        """Stops collecting while the tracer handles a PyTorch call.

        The tracer makes many calls, none of which reads the script's objects.
        """
        tracer = sys.gettrace()
        sys.settrace(self._outer)
        try:
            yield
        finally:
            sys.settrace(tracer)


@dataclasses.dataclass(eq=False)
class Place:
    """A variable, an attribute or an item.

    `holder` reads and writes the container, object or scope in which the place
    has this `key`. `path` names it as Python code, such as `self.scale`.
    """

    holder: Holder
    key: Any
    path: str

    @property
    def identity(self) -> tuple[Hashable, Any]:
        """This is equal for the same place in different walks."""
        if self.holder.variable:
            return self.holder.variable(self.key).key()
        table = self.holder.table
        return self.path if table is None else id(table), self.key

    @property
    def is_variable(self) -> bool:
        """True for an attribute, a variable or an item of a dict."""
        return bool(self.holder.variable) and not self.holder.is_registry

    def get(self) -> Any:
        if self.holder.variable:
            return self.holder.variable(self.key).get()
        return self.holder.read().get(self.key, ABSENT)

    def put(self, value: Any) -> None:
        """`ABSENT` deletes the entry. A list can only be written as a whole."""
        assert self.holder.variable
        self.holder.variable(self.key).set(value)


@dataclasses.dataclass(eq=False)
class Held:
    """The saved items of one container, or the attributes of one object."""

    path: str
    holder: Holder
    is_registry: bool
    contents: dict[Any, Any]

    def place(self, key: Any) -> Place:
        path = self.holder.form.format(self.path, key).lstrip(".")
        return Place(self.holder, key, path)

    def read(self) -> dict[Any, Any]:
        return self.holder.read()

    def changed_keys(self, now: dict[Any, Any]) -> list[Any]:
        return differing_keys(self.contents, now)


class Reach(Snapshot):
    """A snapshot of the containers and objects that `roots` lead to.

    With `names`, only attributes of those names are followed, and nothing is
    too large. Without them, the items of a long container are not entered. The
    places whose identities are in `skipped` are left out, and so are the hooks
    of the root `self`, which PyTorch runs.
    """

    def __init__(
        self,
        roots: Mapping[str, Any],
        names: Container[str] | None = None,
        skipped: Container[Hashable] = (),
    ) -> None:
        self._names, self._skipped = names, skipped
        self._own_attributes = getattr(roots["self"], "__dict__", {})
        self.held: list[Held] = []
        self.ids: set[int] = set()
        super().__init__(roots, enters_libraries=True)

    def _visit(self, path: str, thing: Any) -> Parts:
        self.ids.add(id(thing))
        if isinstance(thing, np.ndarray) and self._names is not None:
            holder = Holder(lambda: {0: digest_of_array(thing)}, lambda _: None)
            yield from self._hold(path, holder)
        elif str(type(thing).__module__).startswith(f"{__package__}."):
            yield path, getattr(thing, "__wrapped__", None)
        elif not isinstance(thing, Iterator) or is_users(type(thing)):
            yield from super()._visit(path, thing)

    def _has_room_for(self, items: int) -> bool:
        return True

    def _tracked(self, holder: Holder) -> Holder:
        """Returns a holder that reads only the places that are tracked."""
        names, skipped, variable = self._names, self._skipped, holder.variable
        if variable is None:
            return holder
        # `form` is the format of a place's path, here `object.attribute`.
        has_attributes = holder.form == "{0}.{1}" and not holder.is_registry
        is_root = holder.table is self._own_attributes
        ignored = {"_compiled_call_impl", *HOOKS * is_root}

        def keeps(key: Any) -> bool:
            if has_attributes and (
                key in ignored or (names is not None and key not in names)
            ):
                return False
            return not skipped or variable(key).key() not in skipped

        return holder._replace(
            read=lambda: {k: x for k, x in holder.read().items() if keeps(k)}
        )

    def _hold(self, path: str, holder: Holder) -> Parts:
        if path in self.generators:
            return
        holder = self._tracked(holder)
        held = Held(path, holder, holder.is_registry, holder.read())
        self.held.append(held)
        enters = self._names is not None or len(held.contents) <= MOST_ITEMS
        for key, value in held.contents.items():
            if isinstance(value, torch.Tensor):
                self.ids.add(id(value))
            elif enters and not is_plain(value):
                yield held.place(key).path, value


class Guard:
    """Compares the values that a trace has read with the present ones.

    A parameter or a buffer may be another tensor, since each call looks it up.
    """

    def __init__(self, read: Reach) -> None:
        self._held = read.held
        self._prepare()

    def _prepare(self) -> None:
        """Flattens the saved dicts into lists, for the fast path of `changes`.

        That path compares the values by identity, without a loop in Python.
        """
        self._tables: list[dict[Any, Any]] = []
        self._keys: list[Any] = []
        self._values: list[Any] = []
        self._sized: list[Any] = []
        self._others: list[Held] = []
        for held in self._held:
            table, contents = held.holder.table, held.contents
            if isinstance(table, dict):
                self._tables += [table] * len(contents)
                self._keys += contents
                self._values += contents.values()
                self._sized.append(table)
            elif table is not None and not contents:
                self._sized.append(table)
            elif not isinstance(table, tuple):
                self._others.append(held)
        self._sizes = list(map(len, self._sized))

    @staticmethod
    def _changes_in(held: Held) -> list[tuple[Place, Any]]:
        before, now = held.contents, held.read()
        changes = [
            (held.place(key), before.get(key, ABSENT))
            for key in held.changed_keys(now)
            if not held.is_registry
            or not all(torch.is_tensor(x.get(key)) for x in (before, now))
        ]
        if not changes:
            held.contents = now
        return changes

    def changes(self) -> list[tuple[Place, Any]]:
        """Returns each place that differs, with the value that it had."""
        now = map(dict.get, self._tables, self._keys)
        if (
            all(map(operator.is_, now, self._values))
            and list(map(len, self._sized)) == self._sizes
        ):
            return [x for held in self._others for x in self._changes_in(held)]
        changes = [x for held in self._held for x in self._changes_in(held)]
        if not changes:
            self._prepare()
        return changes
