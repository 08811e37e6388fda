# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs a call of a module in the best way that it allows.

The processes of a wrapper first try to take the call together. Otherwise this
process runs its own variant of the module. A module that cannot be compiled as a
whole runs in Python, where each of its submodules gets the same chance.
"""

import weakref
from collections.abc import Callable
from typing import Any

from torch import nn
from torch.nn.parallel import DistributedDataParallel

from ..errors import InputError
from ..exporting.torch_internals import current_graph_task
from ..workers.walker import ABSENT
from .calls import Call
from .context import in_pytorch, warn
from .execution import Execution
from .finder import TRACING, Finder, Known, Way
from .joint import Team
from .library import BrokenAssumptionError, PassError
from .memory import SPARE_BLOCKS
from .options import Options
from .reach import Place, Reach
from .replicas import Replicas
from .shards import Shards, is_sharded_root
from .variant import Variant


def _buffers_of(module: nn.Module) -> list[Place]:
    tables = {id(x._buffers) for x in module.modules()}
    return [
        held.place(key)
        for held in Reach({"self": module}).held
        if id(held.holder.table) in tables
        for key, each in held.contents.items()
        if each is not None
    ]


class Compiler:
    """Has the variants of all modules that one `compile` covers."""

    def __init__(self, options: Options) -> None:
        self._options, self._finder = options, Finder(options)
        self._known: weakref.WeakKeyDictionary[nn.Module, Known] = (
            weakref.WeakKeyDictionary()
        )
        # Each module inside DDP, and each root of FSDP, has joint variants too.
        self._teams: weakref.WeakKeyDictionary[
            nn.Module, tuple[Team, Known]
        ] = weakref.WeakKeyDictionary()

    @property
    def compilations(self) -> int:
        return self._finder.compilations

    def close(self) -> None:
        with TRACING:
            self._finder.close()
            SPARE_BLOCKS.clear()

    def call(
        self,
        module: nn.Module,
        forward: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
    ) -> Any:
        """Returns what `forward(*args, **kwargs)` would."""
        if type(module) is DistributedDataParallel:
            with self._replicas_of(module).around_wrapper():
                return forward(*args, **kwargs)
        if module not in self._teams and is_sharded_root(module):
            self._add_team(module, Shards(module, self._options))
        result = ABSENT
        if module in self._teams and current_graph_task() < 0:
            result = self._call_jointly(module, forward, args, kwargs)
        if result is ABSENT:
            return self._call_alone(module, forward, args, kwargs)
        return result

    def _call_jointly(self, module: nn.Module, *rest: Any) -> Any:
        """Returns ABSENT if the wrapper has to communicate for this call."""
        team, known = self._teams[module]
        if not team.takes_call(module):
            return ABSENT

        def prepare(variant: Variant, call: Call) -> None:
            with TRACING:
                if not self._finder.prepare(known, variant, call):
                    raise InputError(self._finder.excess(known, module))

        with team.presenting(module):
            if not known.traces:
                known.variables = _buffers_of(module)
            found: tuple[Variant, Call] | str | None = None
            try:
                if team.suits(module):
                    with TRACING:
                        way, call = self._finder.find(
                            known, team, [], module, *rest
                        )
                    if isinstance(way, Variant) and call:
                        found = way, call
                    elif way is Way.IN_PARTS:
                        found = "PyTorch has to act between the layers"
            except InputError as error:
                found = str(error)
            return team.run(found, prepare)

    def _call_alone(
        self,
        module: nn.Module,
        forward: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
    ) -> Any:
        known = self._known.get(module) or self._known.setdefault(
            module, Known()
        )
        if not known.traces and module in self._teams:
            is_shared = self._teams[module][1].functions
            known.cause = "this call is not shared" if is_shared else ""
        is_repeated = current_graph_task() >= 0
        broken: list[Variant] = []
        while True:
            way: Variant | Way = Way.IN_PYTORCH
            call, fault = None, ""
            try:
                with TRACING:
                    if not (is_repeated and known.has_run_in_pytorch):
                        way, call = self._finder.find(
                            known, None, broken, module, forward, args, kwargs
                        )
            except InputError as error:
                if self._options.is_strict:
                    raise
                way, fault = Way.IN_PARTS, str(error)
            known.note(way, is_repeated, module)
            if not isinstance(way, Variant) or not call:
                break
            try:
                return way.run(call, Execution(way, call))
            except BrokenAssumptionError:
                broken.append(way)
            except PassError:
                # For an index out of range, PyTorch raises its own error.
                with in_pytorch():
                    forward(*args, **kwargs)
                raise

        if way is Way.IN_PYTORCH:
            with in_pytorch():
                return forward(*args, **kwargs)
        # If the call is wrong for PyTorch too, the module is not to blame.
        result = forward(*args, **kwargs)
        if fault:
            self._finder.note_unfit(module)
            warn(
                f"{module._get_name()} runs in Python, and only its submodules "
                f"are compiled: {fault}"
            )
        return result

    def _add_team(self, module: nn.Module, team: Team) -> None:
        self._teams[module], self._finder.has_team = (team, Known()), True

    def _replicas_of(self, wrapper: DistributedDataParallel) -> Replicas:
        team, _ = self._teams.get(wrapper.module, (None, None))
        if not isinstance(team, Replicas) or team.wrapper() is not wrapper:
            team = Replicas(wrapper, self._options)
            self._add_team(wrapper.module, team)
        return team
