# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds what a step does that its graph cannot keep.

Each finding, an omission, has a name, a line and a remedy.
"""

import contextlib
import random
import re
import types
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import numpy as np
import torch

from ...errors import InputError
from ..snapshot import Snapshot, SnapshotWithIterators, is_plain
from ..source_lines import at_caller, at_definition, finding_lines
from .gradients import is_in_place

_HOOK_REMEDY = (
    "is not part of the graph; remove it, or change the gradient in an "
    "autograd.Function"
)
_TENSOR_HOOKS = "_backward_hooks", "_post_accumulate_grad_hooks"
_MODULE_HOOKS = "_backward_hooks", "_backward_pre_hooks"
_UNSEEDED = "a generator without a seed"
_MOST_NAMED = 4
_COLLECTIVES = "torch.distributed.distributed_c10d"


def find_hooks(root: torch.nn.Module) -> Iterator[str]:
    """Yields an omission for the first use of each gradient hook."""
    names = {each: name for name, each in root.named_modules()}
    owners = [
        *((f"'{n}'", x, _TENSOR_HOOKS) for n, x in root.named_parameters()),
        *(
            (f"'{names.get(x) or type(x).__name__}'", x, _MODULE_HOOKS)
            for x in root.modules()
        ),
        (
            "all modules",
            torch.nn.modules.module,
            tuple(f"_global{table}" for table in _MODULE_HOOKS),
        ),
    ]
    first: dict[str, str] = {}
    for name, owner, tables in owners:
        for table in tables:
            for hook in (getattr(owner, table, None) or {}).values():
                first.setdefault(at_definition(hook), name)
    for place, name in first.items():
        yield f"the gradient hook on {name}{place} {_HOOK_REMEDY}"


class CallGuard(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    """Notes the calls whose effects leave no node."""

    def __init__(self, omissions: list[str]) -> None:
        super().__init__()
        self._omissions = omissions

    @contextlib.contextmanager
    def tracing(self) -> Iterator[None]:
        def note_seed(seed: int) -> Any:
            self._omissions.append(
                f"torch.manual_seed({seed}){at_caller()} is lost, and each step "
                "would draw other numbers; keep fixed ones in a buffer"
            )
            return torch.default_generator

        with mock.patch.object(torch, "manual_seed", note_seed), self:
            yield

    def __torch_function__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        kwargs = kwargs or {}
        if torch.compiler.is_dynamo_compiling():
            return function(*args, **kwargs)
        if function in (torch.Tensor.backward, torch.autograd.backward):
            raise InputError(
                f"the step calls backward(){at_caller()}; return the loss "
                "instead, since Partita takes the gradients and the optimizer's "
                "step"
            )
        # PyTorch would trace it as an operator, past `ddp.without_collectives`.
        if getattr(function, "__module__", "") == _COLLECTIVES:
            raise InputError(
                f"the step calls a collective of torch.distributed{at_caller()}, "
                "but it has the whole batch, and its metrics are those of all "
                "processes. Remove that call, and any factor of the world size"
            )
        if args and is_in_place(function, kwargs):
            # The tracer has put its own kind in place of all that it follows.
            if type(args[0]) in (torch.Tensor, torch.nn.Parameter):
                raise InputError(
                    f"the step writes a tensor{at_caller()} that is no parameter "
                    "or buffer of a module; register it with register_buffer"
                )
        if function is torch.Tensor.register_hook:
            self._omissions.append(
                f"the gradient hook{at_caller()} {_HOOK_REMEDY}"
            )
        if kwargs.get("scale_grad_by_freq") and args[1].requires_grad:
            self._omissions.append(
                f"scale_grad_by_freq of the embedding{at_caller()} is not part "
                "of the graph; switch it off"
            )
        return function(*args, **kwargs)


@contextlib.contextmanager
def _counting_entropy() -> Iterator[types.SimpleNamespace]:
    """Counts the generators that take their seed from the system."""
    counter = types.SimpleNamespace(seeds=0)

    def counted(source: Any, name: str, takes_seed: bool = False) -> Any:
        function = getattr(source, name)

        def count(*args: Any, **kwargs: Any) -> Any:
            # RandomState(0) asks the system too, before it takes its seed.
            if not re.search(r"RandomState\((?!\)|None)", at_caller()):
                counter.seeds += not takes_seed or args[1:] in ((), (None,))
            return function(*args, **kwargs)

        return mock.patch.object(source, name, count)

    with (
        counted(np.random.bit_generator, "randbits"),
        counted(random, "_urandom"),
        counted(random.Random, "seed", takes_seed=True),
    ):
        yield counter


@contextlib.contextmanager
def watching(root: torch.nn.Module) -> Iterator["Watch"]:
    """Watches Python's state during the block, and then restores it."""
    with _counting_entropy() as counter:
        watch = Watch({"": root, _UNSEEDED: counter})
        try:
            yield watch
        finally:
            watch.start.restore()


class Watch:
    def __init__(self, roots: dict[str, Any]) -> None:
        self._roots = roots
        self.start = SnapshotWithIterators(roots)

    def has_changes(self) -> bool:
        return bool(_changes(self.start, SnapshotWithIterators(self._roots)))

    def judge(self, call: Callable[[], object], logs: set[str]) -> list[str]:
        """Returns the omissions of a step that changes Python's state.

        A cache or a record of an activation does no harm. It shows in that a
        second call traces the same formula, and changes no number again.
        `call` takes a step and returns its formula. `logs` gets a sentence for
        each list that the step appends numbers to.
        """
        first, once = call(), SnapshotWithIterators(self._roots)
        try:
            is_repeated = call() == first
        except Exception:
            is_repeated = False
        twice = SnapshotWithIterators(self._roots)
        paths = [
            path
            for path in _changes(once, twice)
            if is_plain((once.values | twice.values)[path])
        ]
        if not paths and not is_repeated:
            paths = _changes(self.start, once)
        if not paths:
            logs.update(_find_logs(once, twice))
        paths = paths[:_MOST_NAMED]
        if not paths:
            return []
        self.start.restore()
        with finding_lines({x: twice.watch(x) for x in paths}) as lines:
            with contextlib.suppress(Exception):
                call()
                call()
        return [_describe(x, lines.get(x, ""), twice) for x in paths]


def _changes(before: Snapshot, after: Snapshot) -> list[str]:
    # Recurrent layers only refresh their list of parameters.
    return [x for x in after.changes_since(before) if "_flat_weight" not in x]


def _find_logs(once: Snapshot, twice: Snapshot) -> Iterator[str]:
    """Numbers that a step appends are a log, unlike a record of activations."""
    added = (
        path
        for path, each in twice.values.items()
        if path not in once.values and not getattr(each, "ndim", 0)
    )
    for name in sorted({x.rpartition("[")[0] for x in added} - {""}):
        yield (
            f"the step adds to '{name}', which a compiled step does not; "
            'train() returns the losses as "history", and on_step_end= '
            "takes a function that logs"
        )


def _describe(path: str, place: str, snapshot: Snapshot) -> str:
    if path in snapshot.generators or path.startswith(_UNSEEDED):
        source = _UNSEEDED if path.startswith(_UNSEEDED) else f"'{path}'"
        return (
            f"the random numbers that {source} draws{place} would be the same "
            "in every step; draw them with torch.rand and its like, or in the "
            "data set"
        )
    return (
        f"'{path.strip()}' changes from step to step{place}, but the graph "
        "would repeat the first step; keep it in a buffer of a fixed shape "
        "(register_buffer), and choose with torch.where"
    )
