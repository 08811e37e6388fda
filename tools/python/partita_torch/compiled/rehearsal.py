# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Checks the first call of a variant against the module in eager PyTorch.

Both sides take the call's own operands, and write only to copies. They then
pass the same fixed gradients backwards. Outputs, buffers and gradients must
agree within the tolerances of `train`'s rehearsal, and PyTorch computes in fp32.

A function draws other dropout masks than PyTorch. So if the graph draws random
numbers, a copy with fixed ones and without dropout is compiled for the rehearsal.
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
from ..rehearsal.budget import free_memory
from ..rehearsal.eager import disturb, widened
from ..rehearsal.fixed_draws import fixed_draws, pattern
from ..rehearsal.outcome import Key, Outcome, SkippedError, norm, sizes_of
from ..rehearsal.passes import Pass, digest_of_code
from ..rehearsal.procedure import rehearse, unexplained
from .calls import Call
from .draws import GeneratorStates
from .library import BrokenAssumptionError, PassError, shaped_like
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
            drawn = [x.draw() for x in recording.draws]
        state = (x.table[x.key] for x in recording.slots)
        self._operands = [
            *variant.inputs_of(call),
            *recording.loose,
            *drawn,
            *state,
        ]
        self._changed = variant.changed_by(self._library)
        self._outputs = {
            i: name for name, i in recording.templates.named.items()
        }
        self._outputs |= {
            i: f"the new {self._names[x]}"
            for x, i in recording.rewrites.items()
        }

    @contextlib.contextmanager
    def _same_draws(self) -> Iterator[None]:
        with (
            self._generators.repeated(),
            fixed_draws(keeps_draws=not self._variant.graph.draws),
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

    def _eagerly(self, _rate: float = 0, noise: float = 0) -> Outcome:
        """`noise` perturbs the operands, to measure the effect of rounding."""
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
                self._same_draws(),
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
        operands = list(self._operands)
        for index in self._changed:
            operands[index] = widened(operands[index].detach())
        given = dict(zip(self._names, operands, strict=True)) | {
            ROWS: variant.rows
        }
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

    def compare(self, _folder: Path) -> str:
        """Returns a line that says what agrees, or raises RehearsalError."""
        needed = _MEMORY_FACTOR * (
            self._library.bytes + sum(x.nbytes for x in self._operands)
        )
        if self._variant.graph.device.type == "cpu" and needed > free_memory():
            raise SkippedError(
                f"it needs about {needed / 1e9:.3g} GB, and less is free"
            )
        right = self._eagerly()
        if any(
            math.isnan(norm(x))
            for x in (*right.state.values(), *right.gradients.values())
        ):
            raise SkippedError("PyTorch's results have NaN")
        found = self._compiled()
        start = {k: torch.zeros_like(x) for k, x in right.state.items()}
        start |= {
            self._names[i]: self._operands[i].detach()
            for i in (*self._variant.trained, *self._changed)
        }
        if errors := unexplained(found, right, start, self._eagerly):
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
        graph.flags,
        variant.recording.operand_names,
        sorted(variant.wanted),
    )
    earlier = Pass(cache, digest_of_code(call.module), repr(kind))
    if earlier.is_known():
        return ""
    with torch.inference_mode(False):
        return rehearse(
            _Rehearsal(variant, call).compare,
            Path(tempfile.gettempdir()),
            earlier,
        )
