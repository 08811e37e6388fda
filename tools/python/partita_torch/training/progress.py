# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tells a step how many steps and epochs are done."""

import builtins
import contextlib
import functools
import math
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch
from torch import nn

from .unreadable import Unreadable

# A parameter of a step function that has one of these names gets that count.
COUNTS = {"step": "steps", "global_step": "steps", "epoch": "epochs"}
_OF_MATH = "ceil cos exp floor log sin sqrt tanh".split()


class Counter(nn.Module):  # type: ignore[misc]
    """The step writes its buffer, so checkpoints keep the count."""

    def __init__(self) -> None:
        super().__init__()
        self.register_buffer("steps", torch.tensor(0), persistent=False)

    def forward(self) -> torch.Tensor:
        done = self.steps.clone()
        self.steps.add_(1)
        return done


class Progress:
    """Gets a counter only for a step that uses one, since not every plan can."""

    def __init__(self, count_epoch: Callable[[], int]) -> None:
        self._count_epoch = count_epoch
        self._wanted: set[str] = set()
        self._per_epoch = 0
        self._done: Any = None
        self.counter: Counter | None = None

    def learn(self) -> bool:
        """Prepares the counts that a trace has missed. False if there were none."""
        wanted, self._wanted = self._wanted, set()
        if wanted:
            self.counter = self.counter or Counter()
        if wanted - {"steps"}:
            self._per_epoch = self._count_epoch()
        return bool(wanted)

    def want(self, kind: str) -> str:
        self._wanted.add(kind)
        return (
            f"the count of {kind} is known only inside the step; a scheduler "
            "has a count of its own"
        )

    @contextlib.contextmanager
    def after(self, steps: torch.Tensor | None) -> Iterator[None]:
        self._done = steps
        is_traced = steps is not None and torch.compiler.is_exporting()
        try:
            with _arithmetic() if is_traced else contextlib.nullcontext():
                yield
        finally:
            self._done = None

    def count(self, kind: str) -> Any:
        """`kind` is "steps", "epochs", or "batches" of the present epoch."""
        if self._done is None or not (kind == "steps" or self._per_epoch):
            return Unreadable(functools.partial(self.want, kind))
        if kind == "steps":
            return self._done.clone()
        epochs = self._done // self._per_epoch
        is_epochs = kind == "epochs"
        return epochs if is_epochs else self._done - epochs * self._per_epoch


def _is_scalar(value: Any) -> bool:
    return torch.is_tensor(value) and not value.dim()


def _extreme(plain: Any, of_tensors: Any, *args: Any, **kwargs: Any) -> Any:
    if kwargs or len(args) < 2 or not any(map(_is_scalar, args)):
        return plain(*args, **kwargs)
    tensors = (x if torch.is_tensor(x) else torch.full((), x) for x in args)
    return functools.reduce(of_tensors, tensors)


def _function(plain: Any, of_tensor: Any, x: Any, *more: Any) -> Any:
    is_own = _is_scalar(x) and not more
    return of_tensor(x.float()) if is_own else plain(x, *more)


@contextlib.contextmanager
def _arithmetic() -> Iterator[None]:
    """Schedules use these functions, which would read a count's value."""
    extremes = {
        "min": functools.partial(_extreme, min, torch.minimum),
        "max": functools.partial(_extreme, max, torch.maximum),
    }
    functions = {
        x: functools.partial(_function, getattr(math, x), getattr(torch, x))
        for x in _OF_MATH
    }
    with (
        mock.patch.multiple(builtins, **extremes),  # type: ignore[call-overload]
        mock.patch.multiple(math, **functions),  # type: ignore[call-overload]
    ):
        yield
