# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Keeps what a module says about its backward pass.

ONNX has no gradient modes, but the exporter records `detach`. So wherever
autograd would not record an operation, the trace gets a detach.
"""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch
import torch.utils.checkpoint
from torch.multiprocessing.reductions import StorageWeakRef

from ..lessons import Lessons
from ..torch_internals import (
    DisableTorchFunction,
    is_fwd_grad_enabled,
    set_grad_enabled,
    tree_leaves,
    tree_map_only,
)

_ASSIGNMENTS = {"__setitem__", "__iadd__", "__isub__", "__imul__"}
_ASSIGNMENTS |= {"__itruediv__", "__ifloordiv__", "__imod__", "__ipow__"}


class GradientStops(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    """Detaches what `no_grad` and `inference_mode` compute from parameters."""

    def __init__(self) -> None:
        super().__init__()
        self._records = True
        # These activations have an alias that autograd does not follow.
        self._aliased: dict[StorageWeakRef, torch.Tensor] = {}

    def __torch_function__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        kwargs = kwargs or {}
        # Dynamo reads this method, too, when it traces torch.cond.
        if torch.compiler.is_dynamo_compiling():
            return function(*args, **kwargs)
        if function is set_grad_enabled:
            # The tracer would cut the graph here, even inside of autocast.
            with DisableTorchFunction():
                function(*args, **kwargs)
            self.is_stopped()
            return None
        # The tracer loses track of what passes through `data`.
        if function == torch.Tensor.data.__get__:
            function = torch.Tensor.detach
        elif function == torch.Tensor.data.__set__ and args[0].grad_fn:
            with _keeping_gradient(args[0]):
                args[0].copy_(args[1])
            return None
        with DisableTorchFunction():
            stopped = self.is_stopped()
            given = [
                each
                for each in tree_leaves((args, kwargs))
                if isinstance(each, torch.Tensor)
            ]
            trained = [each for each in given if _may_be_trained(each)]
            hidden = self._hidden_target(function, given, kwargs, stopped)
        if hidden is not None:
            with _keeping_gradient(hidden):
                return function(*args, **kwargs)

        # What is written into a tensor without a gradient must bring it none.
        if stopped and trained and is_in_place(function, kwargs):
            others, kwargs = tree_map_only(
                torch.Tensor, torch.Tensor.detach, (args[1:], kwargs)
            )
            args = *args[:1], *others

        def finish(value: torch.Tensor) -> torch.Tensor:
            if any(value is each for each in given):
                return value
            if stopped and value.is_floating_point():
                value = value.detach()
            self._note_alias(value, trained)
            return value

        result = function(*args, **kwargs)
        if not trained or not any(map(torch.is_tensor, tree_leaves(result))):
            return result
        return tree_map_only(torch.Tensor, finish, result)

    def is_stopped(self) -> bool:
        if torch.is_inference_mode_enabled():
            return True
        # The forward of an autograd.Function runs with both kinds of gradient
        # off. It is differentiated if its caller is.
        if is_fwd_grad_enabled():
            self._records = torch.is_grad_enabled()
        return not self._records

    def _note_alias(
        self, value: torch.Tensor, sources: list[torch.Tensor]
    ) -> None:
        with DisableTorchFunction():
            for source in sources:
                if not value.requires_grad and source.grad_fn is not None:
                    if _storage(source) == _storage(value):
                        self._aliased[_storage(value)] = source

    def _hidden_target(
        self,
        function: Callable[..., Any],
        given: list[torch.Tensor],
        kwargs: dict[str, Any],
        stopped: bool,
    ) -> torch.Tensor | None:
        """The activation that a call overwrites unseen by autograd, if any."""
        if not given or not is_in_place(function, kwargs):
            return None
        if given[0].requires_grad:
            return given[0] if stopped and given[0].grad_fn else None
        return self._aliased.get(_storage(given[0]))


def is_in_place(function: Callable[..., Any], kwargs: dict[str, Any]) -> bool:
    name = getattr(function, "__name__", "")
    if name.endswith("_") and not name.endswith("__"):
        return name not in ("requires_grad_", "detach_")
    return name in _ASSIGNMENTS or bool(kwargs.get("inplace"))


def _may_be_trained(tensor: torch.Tensor) -> bool:
    return tensor.requires_grad or isinstance(tensor, torch.nn.Parameter)


def _storage(tensor: torch.Tensor) -> StorageWeakRef:
    return StorageWeakRef(tensor.untyped_storage())


@contextlib.contextmanager
def _keeping_gradient(tensor: torch.Tensor) -> Iterator[None]:
    """Lets gradients pass straight through the block's changes to `tensor`."""
    with torch.inference_mode(False):
        zero = (tensor - tensor.detach()).nan_to_num(0.0)
    yield
    with torch.inference_mode(False):
        tensor.copy_(tensor.detach() + zero)


class _TrainedOperands(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    """Finds whether any call of a block gets a tensor that is to be trained."""

    are_found = False

    def __torch_function__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        if not torch.compiler.is_dynamo_compiling():
            with DisableTorchFunction():
                self.are_found |= any(
                    torch.is_tensor(each) and each.requires_grad
                    for each in tree_leaves((args, kwargs))
                )
        return function(*args, **kwargs or {})


def plain_checkpoints(
    lessons: Lessons,
) -> contextlib.AbstractContextManager[object]:
    """Makes reentrant checkpoints call their block, not hide it in no_grad."""

    def call(block: Callable[..., Any], _keep_rng: bool, *args: Any) -> Any:
        tracked = any(torch.is_tensor(x) and x.requires_grad for x in args)
        if tracked or not torch.is_grad_enabled():
            return block(*args)
        with torch.no_grad(), _TrainedOperands() as trained:
            result = block(*args)
        if trained.are_found:
            lessons.lost_work.add(
                "no input of a checkpoint with use_reentrant=True requires a "
                "gradient, so its block is not trained, as in PyTorch; pass "
                "use_reentrant=False to train it"
            )
        return result

    function = torch.utils.checkpoint.CheckpointFunction
    return mock.patch.object(function, "apply", call)
