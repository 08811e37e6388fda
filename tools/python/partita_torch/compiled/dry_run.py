# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Calls a module's `forward` on stand-ins, and undoes what that does.

Tracing, the rehearsal and second derivatives all need such a *dry run*. Its
outcome is a set of *templates*: the result, and the values that `forward` has
assigned, with a `Ref` in place of each tensor. A compiled call fills these in.

    def forward(self, x):           result:     (Ref(OUTPUT, 0), 3)
        self.last = y = self.fc(x)  assignment: self.last = Ref(OUTPUT, 0)
        return y, 3
"""

import contextlib
import contextvars
import dataclasses
import enum
import signal
import threading
import types
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from ..errors import InputError
from ..exporting.snapshot import Holder, is_plain
from ..exporting.torch_internals import DisableTorchFunction, tree_map_only
from ..workers.walker import ABSENT
from . import nests
from .reach import Held, Names, Place, Reach

# Each call may give the same object of these types as the trace has.
_LASTING = (
    type,
    enum.Enum,
    torch.dtype,
    torch.device,
    types.ModuleType,
    types.BuiltinFunctionType,
)


class SetUpError(InputError):
    """`forward` changes its module in a way that only a first call might."""


class Source(enum.IntEnum):
    """Where a compiled call finds the value of a `Ref`."""

    OUTPUT = 0
    # These two are of the arguments.
    LEAF = 1
    CONTAINER = 2
    # These are the parameters and the buffers.
    STATE = 3


class Ref:
    """Has slots, so that it is a leaf of a nest."""

    __slots__ = "index", "source"

    def __init__(self, source: Source, index: int) -> None:
        self.source, self.index = source, index


class _Kept:
    """Stands in a template for an object that is older than the call."""

    __slots__ = ("value",)

    def __init__(self, value: Any) -> None:
        self.value = value


def filled(template: Any, values: Sequence[Sequence[Any]]) -> Any:
    """`values` has a sequence for each `Source`."""

    def fill(leaf: Any, _path: nests.Path) -> Any:
        if type(leaf) is Ref:
            return values[leaf.source][leaf.index]
        return leaf.value if type(leaf) is _Kept else leaf

    return nests.mapped(template, fill)


class Slot(NamedTuple):
    """An entry of a module's `_parameters` or `_buffers`."""

    name: str
    table: dict[str, Any]
    key: str


def slots_of(module: nn.Module) -> list[Slot]:
    return [
        Slot(f"{path}.{key}".lstrip("."), table, key)
        for path, layer in module.named_modules()
        for table in (layer._parameters, layer._buffers)
        for key, each in table.items()
        if each is not None
    ]


@contextlib.contextmanager
def _deferring_signals() -> Iterator[None]:
    """A handler that saves the model must not see the stand-ins."""
    pending: list[tuple[Any, ...]] = []
    with contextlib.ExitStack() as undo:
        undo.callback(lambda: [handler(*given) for handler, *given in pending])
        is_main = threading.current_thread() is threading.main_thread()
        for number in signal.valid_signals() if is_main else ():
            handler = signal.getsignal(number)
            if callable(handler) and handler is not signal.default_int_handler:
                undo.callback(signal.signal, number, handler)
                signal.signal(
                    number, lambda *x, h=handler: pending.append((h, *x))
                )
        yield


@contextlib.contextmanager
def with_stand_ins(
    slots: Sequence[Slot], stand_ins: Sequence[Any]
) -> Iterator[None]:
    """Puts other tensors into the slots, and so leaves the real ones alone."""
    real = [x.table[x.key] for x in slots]

    def put(tensors: Sequence[Tensor]) -> None:
        for slot, each in zip(slots, tensors, strict=True):
            slot.table[slot.key] = each

    with _deferring_signals():
        try:
            put(stand_ins)
            yield
        finally:
            put(real)


class Substitution(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    """Gives PyTorch's functions stand-ins for the tensors that have no slot.

    A closure, a list or a plain attribute may hold those.
    """

    def __init__(self, stand_ins: Mapping[int, Tensor]) -> None:
        """`stand_ins` are by the ids of the real tensors."""
        super().__init__()
        self.stand_ins = dict(stand_ins)
        self.names = Names()

    def present(self, tensor: Tensor) -> Tensor:
        return self.stand_ins.get(id(tensor), tensor)

    def compute(
        self, function: Callable[..., Any], args: Any, kwargs: Any
    ) -> Any:
        return function(*args, **kwargs)

    def __torch_function__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        if torch.compiler.is_dynamo_compiling():
            return function(*args, **kwargs or {})
        with self.names.pausing():
            own, named = tree_map_only(
                Tensor, self.present, (args, kwargs or {})
            )
            result = self.compute(function, own, named)
        # `self.total += x` assigns the result, which must be the real tensor.
        return args[0] if args and result is own[0] else result


@dataclasses.dataclass
class Templates:
    """What a dry run has returned, and what it has changed.

    Attributes:
        outputs: The new tensors among these values.
        named: The index in `outputs` by each path that leads to one.
        assigned: The new values of attributes, variables and items of dicts.
        refilled: The new items of the module's lists and sets.
        edited: The new children of the arguments' containers, by index.
        has_state: True if a parameter or a buffer is among these values.
    """

    result: Any = None
    outputs: list[Tensor] = dataclasses.field(default_factory=list)
    named: dict[str, int] = dataclasses.field(default_factory=dict)
    assigned: list[tuple[Place, Any]] = dataclasses.field(default_factory=list)
    refilled: list[tuple[Holder, Any]] = dataclasses.field(default_factory=list)
    edited: list[tuple[int, Any]] = dataclasses.field(default_factory=list)
    has_state: bool = False

    def repeat(self, values: Sequence[Sequence[Any]]) -> Any:
        """Makes the changes with the values of a call, and returns its result."""
        for place, value in self.assigned:
            place.put(filled(value, values))
        for holder, items in self.refilled:
            holder.write(filled(items, values))
        for index, children in self.edited:
            container = values[Source.CONTAINER][index]
            nests.assign_children(container, filled(children, values))
        return filled(self.result, values)


class DryRun:
    """One call of `forward`, whose module has stand-ins in its slots."""

    def __init__(
        self,
        roots: Mapping[str, Any],
        nest: Any,
        variables: Sequence[Place],
        state: Sequence[Tensor],
    ) -> None:
        """`nest` is a copy of `Call.nest` with stand-ins, as are the `state`."""
        self._roots, self._nest, self._variables = roots, nest, variables
        flat = nests.Flat(nest)
        self._containers = [(x, nests.children_of(x)) for x in flat.containers]
        self._refs = {
            id(each): Ref(source, index)
            for source, values in (
                (Source.STATE, state),
                (Source.CONTAINER, flat.containers),
                (Source.LEAF, flat.leaves),
            )
            for index, each in enumerate(values)
            # There is one empty tuple, and one of each small number.
            if not is_plain(each) and not (type(each) is tuple and not each)
        }
        self._made = Templates()
        self.reached: set[int] = set()

    def run(self, forward: Callable[..., Any], mode: Substitution) -> Templates:
        args, kwargs, values = self._nest
        with contextlib.ExitStack() as undo:
            for place, value in zip(self._variables, values, strict=True):
                undo.callback(place.put, place.get())
                place.put(value)
            with DisableTorchFunction():
                reach = Reach(self._roots)
                variables = contextvars.copy_context().items()
                context = Reach(
                    {"self": None}
                    | {
                        k.name: x
                        for k, x in variables
                        if nests.is_collection(x)
                    }
                )
            self.reached |= reach.ids
            undo.callback(_restore, reach.held + context.held, mode.names)
            with mode, mode.names.collecting():
                result = forward(*args, **kwargs)
            self._made.result = self._template(result, "result")
            try:
                self._note_edits(reach.held, mode.names)
            except InputError as error:
                raise SetUpError(str(error)) from None
            # These hold other objects in each call, which no template can name.
            for held in context.held:
                if _own_changes(held, held.read(), mode.names):
                    raise InputError(
                        f"forward() changes the context variable '{held.path}'"
                    )
        return self._made

    def _template(self, value: Any, name: str) -> Any:
        made = self._made

        def replace(leaf: Any, path: nests.Path) -> Any:
            if is_plain(leaf) or leaf is ABSENT or isinstance(leaf, _LASTING):
                return leaf
            if id(leaf) not in self._refs and id(leaf) in self.reached:
                return _Kept(leaf)
            if id(leaf) not in self._refs and torch.is_tensor(leaf):
                self._refs[id(leaf)] = Ref(Source.OUTPUT, len(made.outputs))
                made.outputs.append(leaf)
            if not (ref := self._refs.get(id(leaf))):
                raise InputError(
                    f"forward() makes '{nests.spell(name, path)}' a "
                    f"{type(leaf).__name__}, expected tensors and numbers, "
                    "also in tuples, lists, dicts and objects"
                )
            made.has_state |= ref.source is Source.STATE
            if ref.source is Source.OUTPUT:
                made.named[nests.spell(name, path)] = ref.index
            return ref

        return nests.mapped(value, replace, self.reached | self._refs.keys())

    def _note_edits(self, all_held: Sequence[Held], names: Names) -> None:
        made = self._made
        for index, (container, before) in enumerate(self._containers):
            now = nests.children_of(container)
            assert before is not None and now is not None
            if [*before, *map(id, before.values())] != [
                *now,
                *map(id, now.values()),
            ]:
                made.edited.append(
                    (index, self._template(now, f"argument {index}"))
                )
        for held in all_held:
            if id(held.holder.table) in self._refs:
                continue
            now = held.read()
            places = [held.place(x) for x in _own_changes(held, now, names)]
            # Recurrent layers only refresh their lists of parameters.
            places = [x for x in places if "_flat_weight" not in x.path]
            if places and not isinstance(held.holder.table, dict | None):
                made.refilled.append(
                    (held.holder, self._template(now, held.path))
                )
                continue
            for place in places:
                value = now.get(place.key, ABSENT)
                if held.holder.form == "{0}" or isinstance(value, nn.Parameter):
                    raise InputError(
                        f"forward() changes '{place.path}', which a compiled "
                        "call cannot repeat; do that outside"
                    )
                made.assigned.append((place, self._template(value, place.path)))


def _own_changes(held: Held, now: dict[Any, Any], names: Names) -> list[Any]:
    """Another thread has changed the attributes that `forward` never names."""
    keys = held.changed_keys(now)
    is_object = held.holder.form == "{0}.{1}" and not held.is_registry
    return [x for x in keys if x in names or not is_object]


def _restore(all_held: Sequence[Held], names: Names) -> None:
    for held in all_held:
        keys = _own_changes(held, held.read(), names)
        if keys and isinstance(held.holder.table, dict):
            for key in keys:
                held.place(key).put(held.contents.get(key, ABSENT))
        elif keys:
            held.holder.write(held.contents)
