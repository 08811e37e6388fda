# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the variant for a call of a step, or else traces and compiles one.

A *variant* is the step, the function given to `partita_torch.compile`, as
traced for one combination of shapes, modes and Python values (variants.py). Its
graph is cut into *parts*, one for each update of weights. A *turn* is a part
together with its *program*, the executable that runs it. Parts that share a
program form a *family* (families.py).

`Variants.find` tries the known variants, starting with the most recently used.
If none matches, it traces the step, gives each part of the graph a program, and
compares the call with eager PyTorch. A new trace needs no compilation if it
yields a graph that a program already has.

Each mismatch also teaches the next trace what varies. For example, `step(x, 1)`
is traced with the constant 1. `step(x, 2)` is traced again, now with the
integer as an input, and `step(x, 3)` reuses that trace unless the step branches
on the integer or needs it as a constant.

Under DistributedDataParallel (DDP), a *share* is the variant for one process's
samples. It is traced but not compiled, since process 0 compiles the step for
the whole batch (joint_calls.py).
"""

import contextlib
import gc
import itertools
import tempfile
import threading
import weakref
from collections.abc import Callable, Hashable, Iterator, Mapping
from pathlib import Path
from typing import Any

import torch

from .. import copies
from ..devices.host import Placement, on_host
from ..errors import InputError
from ..exporting.torch_internals import DisableTorchFunction
from ..lines import Routine
from ..rehearsal.passes import Pass, digest_of_code
from ..rehearsal.procedure import rehearse
from ..targets import attention_options
from ..training import wrappers
from . import gradients, programs, replicas, residence
from .arguments import Arguments
from .families import Families
from .link import ENVIRONMENT
from .reach import Reach
from .recording import Recorder, Recording, roots_of
from .rehearsal import CallRehearsal
from .residence import RESIDENTS
from .variants import Variant

# The programs of steps that have been garbage-collected. They may still hold
# the only current weights, so `_tidy_up` fetches those when it closes them.
_ORPHANS: list[Families] = []
# Offsets that give each new program another seed.
_SEEDS = itertools.count()


class _Nesting(threading.local):
    """Tells whether this thread is tracing or compiling a step.

    If so, a call of another compiled step runs that step's plain function,
    which thus becomes a part of the outer trace.
    """

    is_compiling = False

    @contextlib.contextmanager
    def compiling(self) -> Iterator[None]:
        self.is_compiling = True
        try:
            yield
        finally:
            self.is_compiling = False


NESTING = _Nesting()


def _tidy_up() -> None:
    """Ends orphaned programs, and releases the tensors no program uses."""
    while _ORPHANS:
        _ORPHANS.pop().close()
    RESIDENTS.keep_only(programs.residents_in_use())


class Variants:
    """The cache of one function's variants.

    Attributes:
        compilations: How many variants have needed a compilation.
    """

    def __init__(
        self,
        function: Callable[..., Any],
        options: Mapping[str, Any],
        rehearses: bool,
        max_compilations: int,
    ) -> None:
        self._function = function
        self.name = getattr(function, "__name__", type(function).__name__)
        self._options, self._rehearses = dict(options), rehearses
        self._most = max_compilations
        self.compilations = 0
        # The most recently used variant comes first.
        self._variants: list[Variant] = []
        self._families = Families()
        weakref.finalize(self, _ORPHANS.append, self._families).atexit = False
        # The arguments, variables, attributes and tensors that are known to
        # vary between calls. It also notes the changed objects for which a
        # trace should test whether the step uses them (`Probe` in
        # stand_ins.py).
        self._changing: set[Hashable] = set()
        self._traces_in_a_row = 0
        self._rehearsed: set[Hashable] = set()

    def close(self) -> None:
        self._families.close()
        _tidy_up()

    def say(self, line: str) -> None:
        if not (isinstance(line, Routine) and self._options.get("quiet")):
            print(line, flush=True)

    def find(
        self, arguments: Arguments, share: Variant | None = None
    ) -> Variant:
        """Returns the variant for this call, with its runner prepared.

        If `share` is given, `arguments` has the joined batch of all DDP
        processes, and `share` is the variant for this process's own samples.
        """
        with DisableTorchFunction():
            if _ORPHANS:
                _tidy_up()
            variant = next(
                (x for x in self._variants if not x.difference(arguments)), None
            )
            cause = self._prepare(variant) if variant else ""
            if variant and not cause:
                if variant is not self._variants[0]:
                    self._variants.remove(variant)
                    self._variants.insert(0, variant)
                self._traces_in_a_row = 0
                return variant
            if self._variants and not cause:
                cause = self._variants[0].difference(arguments, self._changing)
        variant = self._compile(arguments, cause, share)
        with DisableTorchFunction():
            if cause := variant.difference(arguments) or self._prepare(variant):
                raise InputError(
                    f"{self.name}() cannot be compiled, because even during its trace {cause}"
                )
        self._variants = [variant, *self._variants[: 2 * self._most]]
        return variant

    def _prepare(self, variant: Variant) -> str:
        """Prepares the variant's runner, and returns "" on success.

        If a tensor that a program has compiled in as a constant has changed,
        drops that program and its variants, and returns the reason.
        """
        if variant.is_share:
            return ""
        variant.runner.prepare(RESIDENTS)
        if not (changed := variant.runner.changed_constant()):
            return ""
        family, name = changed
        self._families.remove(family)
        self._variants = [
            x
            for x in self._variants
            if x.is_share or all(t.family is not family for t in x.turns)
        ]
        return f"'{name}' has changed, which the program takes for a constant"

    def _refusal(self, what: str, cause: str) -> InputError:
        return InputError(
            f"{self.name}() would {what}, now because {cause}. Pad the batches to "
            "a few shapes, pass what changes as a float or a tensor, read "
            "constants from changing objects beforehand, and choose with "
            "torch.where; or raise max_compilations"
        )

    def _compile(
        self, arguments: Arguments, cause: str, share: Variant | None
    ) -> Variant:
        """Traces a new variant. Unless it is a share, also compiles it.

        `cause` says why no known variant matches, and is "" at first.
        """
        self._traces_in_a_row += 1
        if self._traces_in_a_row > self._most:
            raise self._refusal(
                f"be traced in more than {self._most} calls in a row", cause
            )
        # A share prints no note. Process 0 prints one when it traces the whole
        # batch.
        if cause and not (self._variants and self._variants[0].is_share):
            self.say(f"note: {self.name}() is traced again, because {cause}")
        roots = roots_of(self._function, arguments)
        with DisableTorchFunction():
            reach = Reach(roots)
            residence.release_all()
            _tidy_up()
        modules = torch.nn.ModuleList(reach.modules.values())
        home = next(
            (x.device for x in modules.parameters()), torch.device("cpu")
        )
        objects = {"module": modules, **roots}
        with (
            NESTING.compiling(),
            copies.working(),
            gradients.set_aside(reach.all_tensors()),
            wrappers.bypassed(objects, []),
            replicas.refusing_collectives(),
            on_host(objects) as placement,
        ):
            is_replicated = share is None and replicas.are_among(modules)
            options = self._options | replicas.options_for(
                modules, self._options, is_joint=share is not None
            )
            # A share needs no GPUs. If the step reaches a DDP wrapper, only the
            # trace tells whether it is a share, so look for GPUs afterwards.
            if not is_replicated:
                placement.find_gpus(options)
            variant = Variant(arguments, self._record(arguments))
            variant.recording.device = home
            variant.is_share = is_replicated and replicas.are_trained(
                modules, variant.trained()
            )
            if share:
                variant.join(share)
            if is_replicated and not variant.is_share:
                placement.find_gpus(options)
            if not variant.is_share:
                options[ENVIRONMENT] = replicas.variables_for(
                    home, is_joint=share is not None
                )
                self._provide_programs(variant, options, placement, cause)
                self._rehearse(arguments, variant)
        variant.watch(self._function, arguments)
        # Garbage from the trace still aliases the weights, and a weight with an
        # alias has to be fetched after every step (residence.py).
        gc.collect()
        return variant

    def _record(self, arguments: Arguments) -> Recording:
        is_strict = self._options.get("strict", True)
        try:
            return Recorder(
                self._function, arguments, self._changing, has_symbols=True
            ).record(is_strict)
        except InputError as error:
            # Some library code accepts a plain number but not a symbol, so try
            # again without symbols.
            try:
                return Recorder(
                    self._function, arguments, self._changing, has_symbols=False
                ).record(is_strict)
            except InputError:
                raise error from None

    def _provide_programs(
        self,
        variant: Variant,
        given: dict[str, Any],
        placement: Placement,
        cause: str,
    ) -> None:
        """Finds or compiles a program for each turn of the variant."""
        chosen, lines = placement.choose(given)
        for line in lines if not self.compilations else ():
            self.say(line)
        shared = given | chosen
        shared |= attention_options(shared) | {"strict": False}
        is_counted = False
        for turn in variant.turns:
            options = shared | turn.options()
            # Parts can share a program if they have the same position in the
            # step, the same tensors and the same options.
            key = turn.index, turn.entry.state(), repr(options)
            if not (family := self._families.find(key, turn.digest)):
                if not is_counted and self.compilations == self._most:
                    raise self._refusal(
                        f"need more than {self._most} compilations", cause
                    )
                seed = int(options.get("seed", torch.initial_seed())) + next(
                    _SEEDS
                )
                options["seed"] = seed % 2**63
                if options.get("target") == "cuda" and not options.keys() & {
                    "memory",
                    "hosts",
                    "machine",
                    "plan",
                }:
                    options |= placement.room_beside(
                        variant.recording.device, variant.missing_state_bytes()
                    )
                family = self._families.add(
                    key, turn.digest, turn.entry, options, self.say
                )
                self.compilations += not is_counted
                is_counted = True
            turn.family = family

    def _rehearse(self, arguments: Arguments, variant: Variant) -> None:
        """Compares the call with eager PyTorch (rehearsal.py).

        A variant is skipped if its families have the same keys as those of a
        rehearsed one, as when only the batch size differs.
        """
        turns = variant.turns
        kind = tuple(x.family.key for x in turns)
        if not self._rehearses or kind in self._rehearsed:
            return
        holder = torch.nn.Module()
        holder.__dict__["step"] = self._function
        earlier = Pass(
            self._options.get("cache_dir"),
            digest_of_code(holder),
            repr(kind),
            *(x.digest for x in turns),
        )
        rehearsal = CallRehearsal(self._function, arguments, variant)
        with tempfile.TemporaryDirectory(prefix="partita-step-") as folder:
            self.say(rehearse(rehearsal.compare, Path(folder), earlier))
        self._rehearsed.add(kind)
