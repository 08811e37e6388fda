# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Checks the first call of a variant against the module in eager PyTorch.

Both sides take the call's own operands, and write only to copies. They then
pass the same fixed gradients backwards. Outputs, buffers and gradients must
agree within the tolerances of `train`'s rehearsal, and PyTorch computes in fp32.
In 16 bits, what PyTorch's own autocast changes counts as rounding too.

A function draws other dropout masks than PyTorch. So if the graph draws random
numbers, a copy with fixed ones and without dropout is compiled for the rehearsal.

The processes of a joint function rehearse together, each on its own call.
"""

import contextlib
import math
import tempfile
import warnings
from collections.abc import Iterator
from pathlib import Path

import torch
from torch import Tensor

from ..errors import RehearsalError, summary
from ..halves import HALF_TYPES
from ..rehearsal.budget import free_memory
from ..rehearsal.eager import disturb, widened
from ..rehearsal.fixed_draws import fixed_draws, pattern
from ..rehearsal.outcome import (
    Key,
    Outcome,
    SkippedError,
    distances,
    norm,
    sizes_of,
)
from ..rehearsal.passes import Pass, digest_of_code
from ..rehearsal.procedure import ROUNDING_MARGIN, rehearse, unexplained
from .calls import Call
from .draws import GeneratorStates
from .joint import Team
from .library import BrokenAssumptionError, PassError
from .memory import shaped_like
from .recording import ROWS, output_name
from .variant import Variant

# Eager PyTorch and the copies need about this many times a call's memory.
_MEMORY_FACTOR = 4
# Rounding to 16 bits or TF32 is about this much coarser than to fp32.
_COARSER = 1000


class _Rehearsal:
    def __init__(self, variant: Variant, call: Call) -> None:
        self._variant, self._call = variant, call
        recording = self._recording = variant.recording
        self._names = recording.operand_names
        self._generators = GeneratorStates(
            [x.generator for x in recording.draws]
        )
        self._library = variant.library_for(variant.wanted)
        with self._same_draws():
            self._shown = recording.operands_with(variant.inputs_of(call))
        # Sharded weights are gathered once there is room for them.
        self._operands = self._shown
        self._changed = variant.changed_by(self._library)
        self._outputs = {
            i: name for name, i in recording.templates.named.items()
        }
        self._outputs |= {
            i: f"the new {self._names[x]}"
            for x, i in recording.rewrites.items()
        }

    def _together(self) -> contextlib.AbstractContextManager[None]:
        if team := self._call.team:
            return team.peers.together("the rehearsal", SkippedError)
        return contextlib.nullcontext()

    @contextlib.contextmanager
    def _same_draws(self, keeps_types: bool = False) -> Iterator[None]:
        with (
            self._generators.repeated(),
            fixed_draws(
                keeps_draws=not self._variant.graph.draws,
                keeps_types=keeps_types,
            ),
        ):
            yield

    def _outcome(
        self,
        outputs: dict[int, Tensor],
        operands: list[Tensor],
        gradients: dict[str, Tensor],
    ) -> Outcome:
        # Rounding may change an argmax between nearly equal scores.
        state = {
            self._outputs[i]: x.detach().float()
            for i, x in outputs.items()
            if x.is_floating_point()
        }
        state |= {self._names[i]: operands[i].detach() for i in self._changed}
        return Outcome(gradients=gradients, state=state)

    def _eagerly(
        self,
        _rate: float = 0,
        noise: float = 0,
        half: torch.dtype | None = None,
    ) -> Outcome:
        """`noise` perturbs the operands, and `half` is a type for autocast. Both
        measure the effect of rounding."""
        variant, call = self._variant, self._call
        is_coarse = (
            variant.graph.flags["precision"] != "fp32"
            or variant.graph.device.type == "cuda"
        )
        noise *= _COARSER if is_coarse else 1
        copies = {id(x): widened(x.detach()) for x in self._operands}
        operands = [copies[id(x)] for x in self._operands]
        start = {
            self._names[i]: self._operands[i].detach()
            for i in {*variant.trained, *range(self._recording.first_slot)}
        }
        disturbed = {
            k: x
            for k, x in zip(self._names, operands, strict=True)
            if k in start
        }
        disturb(disturbed, start, noise)
        sources = {
            self._names[i]: operands[i].requires_grad_()
            for i in variant.trained
        }
        try:
            with (
                warnings.catch_warnings(action="ignore"),
                torch.random.fork_rng(devices=[]),
                self._same_draws(keeps_types=half is not None),
                torch.autocast(
                    variant.graph.device.type, half, cache_enabled=False
                )
                if half
                else contextlib.nullcontext(),
                self._recording.eagerly(
                    call.module, call.forward, operands
                ) as found,
            ):
                outputs = {i: x for i, x in enumerate(found) if x is not None}
                wanted = [outputs[i] for i in variant.wanted]
                if wanted:
                    torch.autograd.backward(
                        wanted, [pattern("normal", x) for x in wanted]
                    )
        except SkippedError:
            raise
        except Exception as error:
            raise SkippedError(
                f"eager PyTorch fails on this call: {summary(error)}"
            ) from error
        gradients = {
            k: x.grad for k, x in sources.items() if x.grad is not None
        }
        return self._outcome(outputs, operands, gradients)

    def _compiled(self) -> Outcome:
        variant, library, recording = (
            self._variant,
            self._library,
            self._recording,
        )
        if variant.graph.draws:
            library = variant.function_of(
                variant.graph.with_fixed_draws(), variant.wanted
            ).open()
        operands = list(self._shown)
        if team := self._call.team:
            operands = [*map(team.tile_of, operands)]
        for index in self._changed:
            operands[index] = widened(operands[index].detach())
        given = dict(zip(self._names, operands, strict=True)) | {
            ROWS: variant.rows
        }
        with self._together():
            try:
                found, blocks = library.forward(
                    given, [self._names[i] for i in self._changed], seed=0
                )
                library.synchronize()
            except (BrokenAssumptionError, PassError) as error:
                raise SkippedError(str(error)) from error
        outputs = {
            i: shaped_like(found[output_name(i)], x)
            for i, x in enumerate(recording.outputs)
            if x.shape.numel()
        }
        incoming = {
            output_name(i): pattern("normal", outputs[i])
            for i in variant.wanted & outputs.keys()
        }
        gradients = (
            library.backward(blocks, given, incoming, seed=0)
            if library.has_backward
            else {}
        )
        # A call gives no gradient to an operand that the trace has not reached.
        reached = {
            self._names[x] for i in variant.wanted for x in recording.reached[i]
        }
        return self._outcome(
            outputs,
            operands,
            {k: x for k, x in gradients.items() if k in reached},
        )

    def _beyond_autocast(
        self, errors: dict[Key, float], right: Outcome, start: dict[str, Tensor]
    ) -> dict[Key, float]:
        """Returns the errors that PyTorch does not make in 16 bits too.

        No change of the operands shows these. For example, the gradient of the
        keys' bias in attention is a sum that cancels only before it is rounded.
        """
        half = HALF_TYPES.get(str(self._variant.graph.flags["precision"]))
        if not (errors and half):
            return errors
        try:
            own = dict(distances(self._eagerly(half=half), right, start))
        except SkippedError:
            return errors
        return {
            key: error
            for key, error in errors.items()
            if not error <= ROUNDING_MARGIN * own.get(key, 0) < math.inf
        }

    def _require_memory(self) -> None:
        device, team = self._variant.graph.device, self._call.team
        needed = _MEMORY_FACTOR * (
            self._library.bytes + sum(x.nbytes for x in self._operands)
        )
        if device.type == "cuda":
            cached = torch.cuda.memory_reserved(device)
            cached -= torch.cuda.memory_allocated(device)
            free = torch.cuda.mem_get_info(device)[0] + cached
        else:
            # All processes may be on this host.
            free = free_memory() / (team.peers.size if team else 1)
        if needed > free:
            raise SkippedError(
                f"it needs about {needed / 1e9:.3g} GB, and less is free"
            )

    def _as_own(self, team: Team, found: Outcome, right: Outcome) -> None:
        """Turns each sum over the processes into this one's gradient, plus the
        error of their mean. So the rest of the comparison needs no other process.
        """
        weights = self._names[self._recording.first_slot :]
        for name in filter(right.gradients.__contains__, weights):
            own = right.gradients[name].contiguous()
            total = team.rows_of(team.peers.add_up(own.clone()))
            error = (
                found.gradients.get(name, 0 * total).view(total.shape) - total
            )
            found.gradients[name] = own.clone()
            team.rows_of(found.gradients[name]).add_(error / team.peers.size)

    def compare(self) -> str:
        """Returns a line that says what agrees, or raises RehearsalError."""
        with self._together():
            self._require_memory()
        if team := self._call.team:
            wholes = {id(x): team.whole_of(x) for x in self._shown}
            self._operands = [wholes[id(x)] for x in self._shown]
        with self._together():
            right = self._eagerly()
            results = *right.state.values(), *right.gradients.values()
            if any(math.isnan(norm(x)) for x in results):
                raise SkippedError("PyTorch's results have NaN")
        found = self._compiled()
        if team:
            self._as_own(team, found, right)
        start = {k: torch.zeros_like(x) for k, x in right.state.items()}
        start |= {
            self._names[i]: self._operands[i].detach()
            for i in (*self._variant.trained, *self._changed)
        }
        errors = unexplained(found, right, start, self._eagerly)
        if errors := self._beyond_autocast(errors, right, start):
            raise RehearsalError(self._describe(errors, sizes_of(right, start)))
        name = self._call.module._get_name()
        return f"{name}: outputs, buffers and gradients agree with PyTorch"

    def _describe(
        self, errors: dict[Key, float], sizes: dict[Key, float]
    ) -> str:
        first = min(errors, key=lambda x: x.name in self._names)
        subject = (
            f"the {first.kind} of '{first.name}'"
            if first.name in self._names
            else first.name
        )
        return (
            f"in the rehearsal, {subject} is off by {errors[first]:.3g}, and "
            f"in PyTorch has the norm {sizes.get(first, 0):.3g}; "
            "rehearse=False skips this comparison"
        )


def rehearse_variant(variant: Variant, call: Call, cache: str | None) -> str:
    """Returns a line for the user. Another shape of the same graph is skipped."""
    graph = variant.graph
    kind = (
        graph.operators,
        {k: x for k, x in graph.flags.items() if k != "shape"},
        graph.weights_layout,
        variant.recording.operand_names,
        sorted(variant.wanted),
    )
    earlier = Pass(cache, digest_of_code(call.module), repr(kind))
    is_known = earlier.is_known()
    if graph.peers:
        is_known = graph.peers.all("a rehearsal", is_known)
    if is_known:
        return ""

    def compare(_folder: Path) -> str:
        with torch.inference_mode(False):
            line = _Rehearsal(variant, call).compare()
        earlier.remember()
        return line

    return rehearse(compare, Path(tempfile.gettempdir()), None)
