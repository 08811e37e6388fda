# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the variant for a call of a module, or else traces and compiles one.

`Finder.find` tries the module's variants, the most recently used first. If none
fits, it traces the module. That needs no compilation if a function already has
the same graph.

Each mismatch teaches the next trace what varies. If `self.hidden` has become
another tensor, it is treated as an argument from then on. If a float has
changed, it becomes an input of the graph.
"""

import contextlib
import dataclasses
import enum
import functools
import os
import threading
import time
import weakref
from collections.abc import Callable, Hashable, Iterator, Mapping
from typing import Any

import torch
from torch import distributed, nn
from torch.autograd.graph import saved_tensors_hooks

from ..devices.choice import Habits, refuse_float64
from ..errors import InputError
from ..exporting.cache.store import keeping_translations
from ..lines import Routine
from . import nests, structure
from .calls import VARIABLES, Call
from .context import in_pytorch, warn
from .dry_run import SetUpError
from .function import Function, Graph
from .joint import Team
from .options import Options
from .reach import Place
from .recorder import Recorder
from .recording import Recording
from .rehearsal import rehearse_variant
from .variant import Difference, Variant

# A trace puts stand-ins into its module and patches PyTorch, so the calls of
# other threads wait for it.
TRACING = threading.RLock()
# If one Python value is new in so many calls in a row, it will never settle.
_MOST_CHANGES = 3
# A module may have this many traces for each of its compilations.
_TRACES_PER_COMPILATION = 4


class Way(enum.Enum):
    """How a call runs that has no variant."""

    IN_PYTORCH = enum.auto()
    # Its `forward` runs in Python, and its submodules are compiled.
    IN_PARTS = enum.auto()


@dataclasses.dataclass
class Known:
    """What the calls of one module have shown. It does not keep the module."""

    # The most recently used variant comes first.
    variants: list[Variant] = dataclasses.field(default_factory=list)
    functions: set[Function] = dataclasses.field(default_factory=set)
    variables: list[Place] = dataclasses.field(default_factory=list)
    floats: set[nests.Path] = dataclasses.field(default_factory=set)
    # False once `forward` has failed with a tensor in place of a float.
    takes_floats: bool = True
    traces: int = 0
    is_full: bool = False
    # PyTorch has run a call that builds layers or registers hooks.
    has_set_up: bool = False
    # A checkpoint repeats a call in the backward pass, and needs the same masks.
    has_run_in_pytorch: bool = False
    has_drawn_masks: bool = False
    # The last trace has begun at this time, and for this reason.
    began: float = 0
    cause: str = ""
    # These are the subjects of the differences of the last calls in a row.
    changes: list[Hashable] = dataclasses.field(default_factory=list)

    def note(
        self, way: Variant | Way, is_repeated: bool, module: nn.Module
    ) -> None:
        if not is_repeated:
            self.has_run_in_pytorch = way is Way.IN_PYTORCH
            self.has_drawn_masks = isinstance(way, Variant) and way.graph.draws
        elif self.has_drawn_masks and not isinstance(way, Variant):
            raise InputError(
                f"a checkpoint repeats a compiled call of {module._get_name()} "
                "with dropout, which cannot be compiled with gradients; pass "
                "use_reentrant=False"
            )

    def learn(self, call: Call) -> None:
        """Notes what varies, by how the call differs from the last variant."""
        last = self.variants[0]
        self.floats |= last.changed_floats(call)
        for place, _ in last.guard.changes():
            value = place.get()
            varies = (
                type(value) is float
                or torch.is_tensor(value)
                or nests.is_collection(value)
            )
            if (
                varies
                and place.is_variable
                and place.identity not in {x.identity for x in self.variables}
            ):
                self.floats.add((VARIABLES, len(self.variables)))
                self.variables.append(place)


class Finder:
    """Traces and compiles for all modules that one `compile` covers."""

    def __init__(self, options: Options) -> None:
        self._options, self._process = options, 0
        self._functions: weakref.WeakSet[Function] = weakref.WeakSet()
        # This outlives its module, since a step may get a new one in each call.
        self._latest: Function | None = None
        # Modules of these kinds have failed, and so would their like.
        self._unfit: set[Hashable] = set()
        # True once a wrapper has been met, whose processes may share the plan.
        self.has_team = False
        self.compilations = 0

    def close(self) -> None:
        for each in self._functions:
            each.close()

    def note_unfit(self, module: nn.Module) -> None:
        self._unfit.add(_kind_of(module))

    def _plan_for(self, module: nn.Module) -> Mapping[str, Any]:
        """Returns the plan of this process's own functions."""
        is_started = distributed.is_available() and distributed.is_initialized()
        if (count := distributed.get_world_size() if is_started else 1) == 1:
            return self._options.plan
        if self._options.has_plan and not self.has_team:
            raise InputError(
                f"each of the {count} processes would make a plan of its own "
                f"for {module._get_name()}; they share one only if compile() "
                "gets a DistributedDataParallel or the root of fully_shard. "
                "Leave out ranks= and the other options of plans, or use train()"
            )
        return {}

    def find(
        self,
        known: Known,
        team: Team | None,
        broken: list[Variant],
        module: nn.Module,
        forward: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
    ) -> tuple[Variant | Way, Call | None]:
        """The call has broken an assumption of each variant in `broken`."""
        # A forked child, such as a loader's worker, lacks the functions' threads.
        if self._process not in (0, os.getpid()):
            return Way.IN_PYTORCH, None
        if not known.variants and (way := self._way_of(module, forward, team)):
            return way, None
        call = Call(module, forward, args, kwargs, known.variables, team)
        for variant in known.variants:
            if variant not in broken and not variant.difference(call):
                known.variants.remove(variant)
                known.variants.insert(0, variant)
                known.changes.clear()
                return (
                    Way.IN_PYTORCH if variant.needs_pytorch else variant,
                    call,
                )

        if known.variants and (way := self._way_of(module, forward, team)):
            return way, None
        # Such a call is a step of `generate`, whose cache grows in each.
        has_objects = not all(map(nests.is_collection, call.flat.containers))
        if known.is_full or (has_objects and not call.settings.has_gradients):
            return Way.IN_PYTORCH, None
        known.began = time.monotonic()
        if known.variants:
            difference = known.variants[0].difference(call) or Difference(
                None, "its values take another branch"
            )
            known.cause = difference.text
            self._note_change(known, difference)
            known.learn(call)
            call = Call(module, forward, args, kwargs, known.variables, team)
        try:
            made = self._add_variant(known, call, broken)
        except SetUpError:
            if known.has_set_up:
                raise
            made, known.has_set_up = None, True
        return made or Way.IN_PYTORCH, call

    def _way_of(
        self, module: nn.Module, forward: Callable[..., Any], team: Team | None
    ) -> Way | None:
        """Returns None if the module may be compiled as a whole."""
        if (
            structure.needs_python(module, forward, passes_by_fsdp=bool(team))
            or _kind_of(module) in self._unfit
        ):
            return Way.IN_PARTS
        device = next(module.parameters()).device
        if structure.is_lazy(module) or device.type not in ("cpu", "cuda"):
            return Way.IN_PYTORCH
        return None

    def _note_change(self, known: Known, difference: Difference) -> None:
        subject = difference.subject
        known.changes = [x for x in (*known.changes, subject) if x == subject]
        if subject is not None and len(known.changes) >= _MOST_CHANGES:
            raise InputError(
                "each call would need a new trace, now because "
                f"{difference.text}; keep what changes in a tensor or a float, "
                "or change it outside forward()"
            )

    def _record(
        self, known: Known, call: Call, has_fp32_weights: bool
    ) -> Recording:
        follows_regions = has_fp32_weights and not self._options.precision
        leaves = zip(call.flat.paths, call.leaves, strict=True)
        with keeping_translations(self._options.cache_dir):
            if known.takes_floats and any(
                k in known.floats and type(x) is float for k, x in leaves
            ):
                try:
                    return Recorder(
                        call, known.floats, follows_regions
                    ).record()
                except InputError:
                    known.takes_floats = False
            return Recorder(call, (), follows_regions).record()

    def _add_variant(
        self, known: Known, call: Call, broken: list[Variant]
    ) -> Variant | None:
        """Returns None if PyTorch has to run the call.

        A joint variant is compiled only when all processes have it.
        """
        options, module, settings = self._options, call.module, call.settings
        known.traces += 1
        if known.traces > _TRACES_PER_COMPILATION * options.max_compilations:
            self._give_up(known, module)
            return None
        if not options.precision:
            refuse_float64(module)
        options.require_device(settings.device)
        plan = self._plan_for(module)
        weights = Habits.of(module).weights
        with _aside():
            recording = self._record(known, call, weights == torch.float32)
        flags = options.flags_for(settings, weights, recording.regions)
        flags |= plan
        # The trace has lost the checkpoints, whose memory the script counts on.
        if recording.names.has_checkpoints and settings.has_gradients:
            flags.setdefault("recompute", ["*"])
        graph = Graph(recording.model, flags, settings.device, options.threads)
        if call.team:
            graph = call.team.graph_of(recording, graph)
        if any(x.graph.digest == graph.digest for x in broken):
            return None
        admit = functools.partial(self._admit, known.functions)
        variant = Variant(call, recording, graph, admit)
        has_autocast = settings.autocast or recording.regions
        if has_autocast and settings.device.type == "cuda":
            with _aside():
                recording.learn_types(call, variant.inputs_of(call))
        if known.variants:
            variant.learn_from(known.variants[0])
        if not call.team and not self.prepare(known, variant, call):
            self._give_up(known, module)
            return None
        # The earlier variants lack the new variables, and would never fit again.
        kept = [
            x for x in known.variants if x.recording.variables == call.variables
        ]
        known.variants = [variant, *kept]
        return variant

    def prepare(self, known: Known, variant: Variant, call: Call) -> bool:
        """Compiles and rehearses. Returns False if that is one function too many."""
        compilations, team = self.compilations, call.team
        if not variant.prepare(variant.wanted):
            return False
        if team:
            team.require_fit(variant)
        if self.compilations > compilations:
            name = call.module._get_name()
            name += f" for {team.peers.size} processes" if team else ""
            seconds = time.monotonic() - known.began
            reason = f", because {known.cause}" if known.cause else ""
            self._options.say(
                Routine(f"compiled  {name} ({seconds:.0f} s){reason}")
            )
        if self._options.rehearses:
            with _aside():
                cache = self._options.cache_dir
                self._options.say(rehearse_variant(variant, call, cache))
        return True

    def _admit(
        self, functions: set[Function], function: Function, is_needed: bool
    ) -> bool:
        if (
            not is_needed
            and function not in functions
            and len(functions) >= self._options.max_compilations
        ):
            return False
        function.open()
        self._process = os.getpid()
        functions.add(function)
        self.compilations += function not in self._functions
        self._functions.add(function)
        self._latest = function
        return True

    def excess(self, known: Known, module: nn.Module) -> str:
        return (
            f"{module._get_name()} would exceed "
            f"max_compilations={self._options.max_compilations}, now because "
            f"{known.cause}; pad the batches to a few shapes, or raise that limit"
        )

    def _give_up(self, known: Known, module: nn.Module) -> None:
        text = self.excess(known, module)
        if self._options.is_strict:
            raise InputError(text)
        known.is_full = True
        warn(f"further kinds of calls run in PyTorch, since {text}")


@contextlib.contextmanager
def _aside() -> Iterator[None]:
    """A checkpoint around the call must not get what a dry run saves."""
    with in_pytorch(), saved_tensors_hooks(lambda x: x, lambda x: x):
        yield


def _kind_of(module: nn.Module) -> Hashable:
    return (
        torch.is_grad_enabled(),
        module.training,
        *map(type, module.modules()),
    )
