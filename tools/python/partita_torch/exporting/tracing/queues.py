# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Traces `queue[start : start + n] = keys`, where a buffer holds the start."""

import contextlib
from collections.abc import Iterable, Iterator
from typing import Any

import torch
from torch.fx.experimental.symbolic_shapes import has_free_unbacked_symbols

from ..lessons import Lessons
from ..source_lines import calling_frame


class _LikeInt(type):
    def __instancecheck__(cls, value: object) -> bool:
        return isinstance(value, int)

    def __call__(cls, *args: Any, **kwargs: Any) -> Any:
        if args and torch.is_tensor(args[0]):
            return args[0].long().item()
        return int(*args, **kwargs)


class _TracedInt(int, metaclass=_LikeInt):
    """Stands in for `int`, which cannot return the tracer's symbols."""


def note_int_call(
    tensor: torch.Tensor, state: Iterable[torch.Tensor], lessons: Lessons
) -> None:
    """Traces again with the stand-in if int() is called on `state`."""
    frame, base = calling_frame(), tensor._base
    is_state = any(each is tensor or each is base for each in state)
    if is_state and frame and "int" not in frame.f_globals:
        lessons.int_scopes.append(frame.f_globals)
        lessons.retrace()


@contextlib.contextmanager
def tracing_int(lessons: Lessons) -> Iterator[None]:
    with contextlib.ExitStack() as undo:
        for scope in lessons.int_scopes:
            scope["int"] = _TracedInt
            undo.callback(scope.pop, "int")
        yield


def _is_unknown(bound: object) -> bool:
    return torch.is_tensor(bound) or (
        isinstance(bound, torch.SymInt) and has_free_unbacked_symbols(bound)
    )


def with_index_for_slice(
    target: torch.Tensor, index: Any, value: Any
) -> tuple[Any, ...]:
    """Replaces a slice whose start is not known by a list of its positions."""
    parts = list(index) if isinstance(index, tuple) else [index]
    if not all(isinstance(x, slice) or x is Ellipsis for x in parts):
        return target, index, value
    for i, part in enumerate(parts):
        if part is Ellipsis or part.step or not _is_unknown(part.start):
            continue
        axis = i - (len(parts) if Ellipsis in parts[:i] else target.dim())
        if all(isinstance(x, torch.SymInt) for x in (part.start, part.stop)):
            count = part.stop - part.start
        elif part.stop is not None and getattr(value, "ndim", 0) >= -axis:
            count = value.shape[axis]
        else:
            break
        # The difference of the bounds is a size only on paper: the graph would
        # compute it from their values.
        sizes = [x for x in getattr(value, "shape", ()) if str(x) == str(count)]
        positions = torch.arange([*sizes, count][0], device=target.device)
        parts[i] = positions + part.start
        return target, tuple(parts), value
    return target, index, value
