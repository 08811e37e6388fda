# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Traces the `backward` of an autograd.Function right after its `forward`.

It runs on placeholders for the gradients, and the operator CustomGradient ties
both passes together.
"""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch
from torch.autograd import Function

from ...errors import summary
from ..lessons import Lessons
from ..operators import custom_gradient, incoming_gradient
from ..source_lines import at_definition
from ..torch_internals import is_fwd_grad_enabled
from .gradients import GradientStops


class _Context(torch.autograd.function.FunctionCtx):  # type: ignore[misc]
    """Stands in for the context, which PyTorch completes after `forward`."""

    to_save: tuple[Any, ...] = ()
    non_differentiable: tuple[Any, ...] = ()
    dirty_tensors: tuple[Any, ...] = ()

    @property
    def saved_tensors(self) -> tuple[Any, ...]:
        return self.to_save

    saved_variables = saved_tensors


def _is_float(value: Any) -> bool:
    return bool(torch.is_tensor(value) and value.is_floating_point())


def _as_tuple(value: Any) -> tuple[Any, ...]:
    return value if isinstance(value, tuple) else (value,)


def _subclasses(kind: Any) -> Iterator[type]:
    for each in kind.__subclasses__():
        yield each
        yield from _subclasses(each)


def _with_rule(
    kind: Any, context: _Context, inputs: tuple[Any, ...], result: Any
) -> Any:
    """Returns `result` with the gradient that `kind.backward` computes."""
    outputs = list(_as_tuple(result))
    incoming = {
        i: incoming_gradient(each)
        for i, each in enumerate(outputs)
        if _is_float(each)
        and not any(each is x for x in context.non_differentiable)
    }
    if not incoming:
        return result
    # A backward may work in place on its arguments.
    arguments = [
        incoming[i].clone()
        if i in incoming
        else torch.zeros_like(each)
        if torch.is_tensor(each)
        else None
        for i, each in enumerate(outputs)
    ]
    backward = kind.vjp if kind.backward is Function.backward else kind.backward
    outgoing = _as_tuple(backward(context, *arguments))
    marked = custom_gradient(
        [(outputs[i], each) for i, each in incoming.items()],
        [
            (x, gradient.sum_to_size(x.shape).to(x.dtype))
            for x, gradient in zip(inputs, outgoing, strict=False)
            if _is_float(x) and gradient is not None
        ],
    )
    outputs = [
        each.detach() if _is_float(each) and i not in incoming else each
        for i, each in enumerate(outputs)
    ]
    for i, each in zip(incoming, marked, strict=True):
        outputs[i] = each
    return tuple(outputs) if isinstance(result, tuple) else outputs[0]


class CustomGradients:
    """Wraps each `forward`, since code often holds on to a bound `apply`."""

    def __init__(
        self, stops: GradientStops, lessons: Lessons, omissions: list[str]
    ) -> None:
        self._stops, self._lessons, self._omissions = stops, lessons, omissions
        self._is_inside = False

    @contextlib.contextmanager
    def tracing(self) -> Iterator[None]:
        with contextlib.ExitStack() as undo:

            def wrap(kind: Any) -> None:
                # PyTorch's own are control flow, hooks and its operators.
                if not kind.__module__.startswith("torch."):
                    new = staticmethod(self._wrapped(kind, kind.forward))
                    undo.enter_context(mock.patch.object(kind, "forward", new))

            for kind in set(_subclasses(Function)):
                wrap(kind)
            # The step may define a class while it runs.
            Function.__init_subclass__ = classmethod(wrap)
            undo.callback(delattr, Function, "__init_subclass__")
            yield

    def _wrapped(
        self, kind: Any, forward: Callable[..., Any]
    ) -> Callable[..., Any]:
        def traced(*args: Any, **kwargs: Any) -> Any:
            is_applied = not is_fwd_grad_enabled()
            if self._is_inside or not is_applied or self._stops.is_stopped():
                return forward(*args, **kwargs)
            with mock.patch.object(self, "_is_inside", True):
                return self._finish(kind, args, forward(*args, **kwargs))

        # PyTorch binds the default arguments by the signature.
        vars(traced)["__wrapped__"] = forward
        return traced

    def _finish(self, kind: Any, args: tuple[Any, ...], result: Any) -> Any:
        context, real = _Context(), None
        if kind.setup_context is Function.setup_context:
            real, args = args[0], args[1:]
            context.__dict__.update(vars(real))
            for name in ("to_save", "non_differentiable", "dirty_tensors"):
                setattr(context, name, getattr(real, name) or ())
        needed = tuple(_is_float(x) and x.requires_grad for x in args)
        cause = self._lessons.backward_failure
        # --lora and --unfreeze may ask for more gradients than PyTorch does.
        for asked in () if cause else (tuple(map(_is_float, args)), needed):
            context.needs_input_grad = asked
            try:
                if real is None:
                    kind.setup_context(context, args, result)
                if context.dirty_tensors:
                    raise ValueError("its forward works in place")
                marked = _with_rule(kind, context, args, result)
            except Exception as error:
                cause = summary(error)
                continue
            if real is not None and real.to_save:
                _save_outputs(real, args, result, marked)
            return marked
        if any(needed):
            self._omissions.append(
                f"the backward of the custom {kind.__name__}"
                f"{at_definition(kind.backward)} cannot be exported, so its "
                f"forward would be differentiated: {cause}; write it with "
                "PyTorch's tensor operations"
            )
        return result


def _save_outputs(context: Any, inputs: Any, old: Any, new: Any) -> None:
    """Lets second derivatives pass through the outputs that were saved."""
    outputs = dict(zip(map(id, _as_tuple(old)), _as_tuple(new), strict=True))
    outputs |= {id(each): each for each in inputs}
    context.to_save = tuple(outputs.get(id(x), x) for x in context.to_save)
