# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Traces one block of each kind, and proves that the others repeat it.

The first block of a kind, the template, is traced between two markers. Each
later block runs its own Python code, but its calls of PyTorch are only compared
with the template's, and answered with the template's results. If all calls have
the same operands, the block becomes one marker, in whose place
onnx/copied_blocks.py puts a copy of the template's nodes. Otherwise it is a
template itself. So no setting of a model is interpreted: a sliding window, a
dense first layer or a scale by the layer's index shows in the calls.
"""

import collections
import contextlib
import dataclasses
import functools
from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import Any, TypeVar
from unittest import mock

import torch
import torch.fx.traceback
from torch import nn

from ..lessons import Lessons
from ..operators import block_marker
from ..placeholders import lacks_values
from ..torch_internals import (
    BatchNorm,
    DisableTorchFunction,
    set_grad_enabled,
    tree_leaves,
    tree_map_only,
    wrapped_call_impl,
)
from .replay import identify
from .writes import named_state

_Tensors = Sequence[torch.Tensor]
_Result = TypeVar("_Result")


def find_blocks(module: nn.Module, path: str = "") -> dict[str, Hashable]:
    """Returns the structure of each member of a ModuleList that has a twin."""
    children = {f"{path}{k}": x for k, x in module.named_children()}
    found: dict[str, Hashable] = {}
    if isinstance(module, nn.ModuleList):
        found = {k: _structure(x) for k, x in children.items()}
        counts = collections.Counter(found.values())
        found = {k: x for k, x in found.items() if x and counts[x] > 1}
    for name, child in children.items():
        if name not in found:
            found |= find_blocks(child, f"{name}.")
    return found


def _structure(block: nn.Module) -> tuple[object, ...] | None:
    """Returns None for a block that writes statistics, or that has no weights."""
    classes = tuple((name, type(x)) for name, x in block.named_modules())
    # A branch on a known value is no call, so such values have to be equal.
    tensors = tuple(
        (name, x.shape, x.dtype, x.requires_grad, lacks_values(x) or _bytes(x))
        for name, x in named_state(block).items()
    )
    has_norm = any(issubclass(kind, BatchNorm) for _, kind in classes)
    return (classes, tensors) if tensors and not has_norm else None


def _bytes(tensor: torch.Tensor) -> bytes:
    flat = tensor.detach().flatten().contiguous()
    return bytes(flat.view(torch.uint8).numpy())


class _OtherCallError(Exception):
    """Ends a block that does not repeat a template."""


@dataclasses.dataclass(frozen=True)
class _Given:
    """Is the role of a block's input or state."""

    place: int


@dataclasses.dataclass
class _Run:
    """Is a call of a block.

    A role says which of the block's tensors an operand is: a given one, or a
    result of an earlier call. Any other tensor is known by its id.
    """

    name: str
    # Only calls with equal keys are compared.
    key: object
    inputs: _Tensors
    state: _Tensors
    roles: dict[int, Hashable]
    calls: list[tuple[object, Any]] = dataclasses.field(default_factory=list)
    outputs: object = None
    # These tensors come from outside, and each has its count of writes.
    operands: dict[torch.Tensor, int] = dataclasses.field(default_factory=dict)

    def role_of(self, tensor: torch.Tensor) -> Hashable:
        return self.roles.get(id(tensor), id(tensor))


class RepeatedBlocks(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    """Serves one call of the step, and has to see its calls first."""

    def __init__(
        self, root: nn.Module, blocks: Mapping[str, Hashable], lessons: Lessons
    ) -> None:
        super().__init__()
        self._root, self._blocks, self._lessons = root, blocks, lessons
        self._templates: list[_Run] = []
        # By id, this has the template that has computed each tensor.
        self._makers: dict[int, _Run] = {}
        self._run: _Run | None = None
        self._template: _Run | None = None

    def trace(self, step: Callable[[], _Result]) -> _Result:
        lessons = self._lessons
        names = () if lessons.written else self._blocks
        with contextlib.ExitStack() as undo:
            for name in names:
                if self._blocks[name] not in lessons.unrepeatable:
                    block = self._root.get_submodule(name)
                    own = functools.partial(self._call, name, block.forward)
                    undo.enter_context(mock.patch.object(block, "forward", own))
            if names:
                undo.enter_context(self)
            outputs = step()
        # An output may be a tensor that a block has handed on.
        identify(outputs, self._role_of)
        return outputs

    def _call(
        self, name: str, forward: Callable[..., Any], /, *args: Any, **more: Any
    ) -> Any:
        if self._run:
            return forward(*args, **more)
        given = [*args, *more.values()]
        # Masks and positions stay unmarked, since a block may read their values.
        with DisableTorchFunction():
            marked = {
                x: None
                for x in given
                if torch.is_tensor(x) and x.is_floating_point()
            }
            types = [(x.dtype, x.requires_grad, x.shape) for x in marked]
        others = [
            x
            for x in tree_leaves(given)
            if torch.is_tensor(x) and x not in marked
        ]
        key = (
            self._blocks[name],
            torch.is_grad_enabled(),
            identify((types, others), id),
        )
        inputs = list(marked)
        state = list(named_state(self._root.get_submodule(name)).values())

        def begin(inner: _Tensors) -> tuple[_Run, Callable[[], Any]]:
            roles = {id(x): _Given(i) for i, x in enumerate((*inner, *state))}
            new = dict(zip(map(id, inputs), inner, strict=True))
            return _Run(name, key, inputs, state, dict(roles)), lambda: forward(
                *(new.get(id(x), x) for x in args),
                **{k: new.get(id(x), x) for k, x in more.items()},
            )

        if not inputs:
            return forward(*args, **more)
        for template in self._templates:
            pair = name, template.name
            if template.key != key or pair in self._lessons.unlike_blocks:
                continue
            with contextlib.suppress(_OtherCallError):
                return self._repeat(template, *begin(inputs))
            # The block's code has run in part, and may have left traces.
            self._lessons.unlike_blocks.add(pair)
            self._lessons.must_retrace = True
        number = len(self._templates)
        inner = block_marker("Enter", inputs, inputs, number, name)
        return self._record(*begin(inner))

    def _record(self, run: _Run, call: Callable[[], Any]) -> Any:
        self._run = run
        try:
            result = call()
        finally:
            self._run = None
        with DisableTorchFunction():
            if any(x._version != n for x, n in run.operands.items()):
                self._give_up(run)
        run.outputs = identify(result, run.role_of)
        self._templates.append(run)
        return self._leave("Leave", run, run, result)

    def _repeat(
        self, template: _Run, run: _Run, call: Callable[[], Any]
    ) -> Any:
        self._run, self._template = run, template
        try:
            # The tracer counts the calls of modules, and must not see these.
            with mock.patch.object(nn.Module, "__call__", wrapped_call_impl):
                result = call()
        except Exception:
            raise _OtherCallError from None
        finally:
            self._run = self._template = None
        if (
            len(run.calls) != len(template.calls)
            or identify(result, run.role_of) != template.outputs
        ):
            raise _OtherCallError
        return self._leave("Repeat", template, run, result)

    def _leave(self, kind: str, template: _Run, run: _Run, result: Any) -> Any:
        """Replaces the tensors that a block returns by those of its marker."""
        given = [*run.inputs, *run.state]
        leaves = filter(torch.is_tensor, tree_leaves(result))
        made = {id(x): x for x in leaves if self._makers.get(id(x)) is template}
        if not made:
            self._give_up(run)
        like = list(made.values())
        operands = given if kind == "Repeat" else [*like, *run.state]
        number = next(i for i, x in enumerate(self._templates) if x is template)
        makers, self._makers = self._makers, {}
        try:
            marked = block_marker(kind, operands, like, number, run.name)
        finally:
            self._makers = makers
        new = dict(zip(made, marked, strict=True))

        def replace(tensor: torch.Tensor) -> torch.Tensor:
            if isinstance(role := run.role_of(tensor), _Given):
                return given[role.place]
            return new.get(id(tensor), tensor)

        return _map_tensors(replace, result)

    def _give_up(self, run: _Run) -> None:
        self._lessons.unrepeatable.add(self._blocks[run.name])
        self._lessons.retrace()

    def __torch_function__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        kwargs, run = kwargs or {}, self._run
        if torch.compiler.is_dynamo_compiling():
            return function(*args, **kwargs)
        call = (
            function,
            identify((args, kwargs), self._role_of),
            # This says whether the call lies in a region of autocast.
            dict(torch.fx.traceback.get_current_meta().get("custom", ())),
        )
        if not run:
            return function(*args, **kwargs)
        if self._template:
            return self._answer(run, self._template, call, args)
        result = function(*args, **kwargs)
        for i, each in enumerate(tree_leaves(result)):
            if torch.is_tensor(each) and each not in run.operands:
                run.roles.setdefault(id(each), (len(run.calls), i))
                self._makers[id(each)] = run
        run.calls.append((call, result[:] if type(result) is list else result))
        return result

    def _role_of(self, tensor: torch.Tensor) -> Hashable:
        run, maker = self._run, self._makers.get(id(tensor))
        # A block has handed this on apart from its results, as to a cache. Any
        # of the repetitions may have done so.
        if maker and not (run and id(tensor) in run.roles):
            self._give_up(maker)
        if run and not maker and tensor not in run.operands:
            with DisableTorchFunction():
                run.operands[tensor] = tensor._version
        return run.role_of(tensor) if run else None

    def _answer(
        self, run: _Run, template: _Run, call: tuple[Any, ...], args: Any
    ) -> Any:
        if call[0] is set_grad_enabled:
            with DisableTorchFunction():
                set_grad_enabled(*args)
        place = len(run.calls)
        if place >= len(template.calls) or call != template.calls[place][0]:
            # The block cannot pass now, even if it catches the error.
            run.calls = [*template.calls, (call, None)]
            raise _OtherCallError
        run.calls.append(template.calls[place])
        given = *run.inputs, *run.state

        def translate(tensor: torch.Tensor) -> torch.Tensor:
            role = template.role_of(tensor)
            if isinstance(role, _Given):
                return given[role.place]
            run.roles[id(tensor)] = role
            return tensor

        return _map_tensors(translate, template.calls[place][1])


def _map_tensors(function: Callable[[Any], Any], value: Any) -> Any:
    """Leaves a torch.Size as it is, of which PyTorch's own map makes a tuple."""
    if isinstance(value, torch.Size):
        return value
    return tree_map_only(torch.Tensor, function, value)
