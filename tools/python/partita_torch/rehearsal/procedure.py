# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Lets eager PyTorch and a compiled program take the same steps, and judges."""

import contextlib
import dataclasses
import functools
import math
import tempfile
import time
from collections.abc import Callable, Container, Iterator
from pathlib import Path
from typing import Any

import onnx_ir as ir

from ..errors import InputError, RehearsalError, summary
from ..exporting.tracing.writes import named_state
from ..lines import Routine
from .budget import choose_batch
from .eager import EagerStep
from .editing import Editor
from .first_layer import LayerSearch
from .fixed_draws import fix_draws
from .losses import choose_loss
from .outcome import (
    STEPS,
    Key,
    Outcome,
    SkippedError,
    Tensors,
    distance_where_decided,
    distances,
    tolerances,
)
from .passes import Pass
from .program import NotFiniteError, Program
from .verdict import describe_differences

# An error counts as rounding if PyTorch itself moves by a tenth as much, when its
# weights change by one of these shares.
_NOISES = 1e-6, -1e-6, 4e-6
ROUNDING_MARGIN = 10


def rehearse(
    compare: Callable[[Path], str], parent: Path, earlier: Pass | None
) -> str:
    """Calls `compare` with a new folder. Returns a line for the user, or raises
    an InputError."""
    if earlier and earlier.is_known():
        return Routine("rehearsed before, with this graph and these options")
    began = time.monotonic()
    try:
        with tempfile.TemporaryDirectory(
            dir=parent, prefix=".rehearsal-"
        ) as folder:
            compared = compare(Path(folder))
    except (SkippedError, OSError) as error:
        return f"note: the rehearsal is skipped, because {error}"
    if earlier:
        earlier.remember()
    return Routine(f"rehearsed {compared} ({time.monotonic() - began:.0f} s)")


@dataclasses.dataclass
class Rehearsal:
    file: Path
    # This is a value of --loss, or "" if there are no labels.
    loss: str
    batch: int
    # This returns the graph's inputs, and "labels", for samples by their numbers.
    samples: Callable[[range], Tensors]
    # Loading a module takes a while, so this is called within the budget only.
    eager: Callable[[], EagerStep]
    # This tells the user how to go on without a rehearsal.
    override: str

    def run(self, earlier: Pass | None = None) -> str:
        return rehearse(self._compare, self.file.parent, earlier)

    @contextlib.contextmanager
    def _reading(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            # The run reports a bad sample better, with its index.
            raise SkippedError(f"a sample fails: {summary(error)}") from error

    def _read(self, first: int, count: int) -> Tensors:
        with self._reading():
            return self.samples(range(first, first + count))

    def _compare(self, folder: Path) -> str:
        model = ir.load(self.file, "protobuf")
        add = Editor(model.graph)
        fix_draws(add)
        loss = choose_loss(self.loss, model, add, self._read(0, 1))
        program = Program(model, loss.flags, folder)
        size = choose_batch(model.graph, program, self.batch)
        batches, own = self._batches(size, STEPS + loss.evaluates)
        batches = [each | loss.labels(each) for each in batches]
        eager = self.eager()
        reference = functools.partial(
            self._reference(eager).run, loss, own or batches
        )
        right = reference()
        if not all(map(math.isfinite, right.losses)):
            raise SkippedError(f"PyTorch's losses are {right.losses}")
        try:
            found = self._run_program(program, batches, right.rate)
        except NotFiniteError as error:
            lines = [f"- PyTorch's losses are finite, but {error}"]
            raise self._refusal(lines) from None
        # A buffer that changes its shape is a cache, which no program keeps.
        start = {
            name: each
            for name, each in named_state(eager.root).items()
            if right.state.get(name, each).shape == each.shape
            and name not in self._uncompared()
        }
        if errors := unexplained(found, right, start, reference):
            search = LayerSearch(model, add, program, eager, loss, right.rate)

            def locate(index: int) -> str:
                with contextlib.suppress(SkippedError, NotFiniteError):
                    return search.describe(batches[: index + 1])
                return "The search for the first layer that differs has failed."

            raise self._refusal(
                describe_differences(errors, found, right, start, model, locate)
            )
        evaluation = " and an evaluation" * loss.evaluates
        return (
            f"{STEPS} steps{evaluation} at a batch of {size}: losses, gradients, "
            f"{'optimizer state, ' * bool(right.moments)}weights and buffers "
            "agree with PyTorch"
        )

    # The rehearsal of a script replaces the next four.

    def _batches(
        self, size: int, count: int
    ) -> tuple[list[Tensors], list[Any]]:
        """Returns the program's batches, and the reference's if they differ."""
        return [self._read(1 + i * size, size) for i in range(count)], []

    def _reference(self, eager: EagerStep) -> EagerStep:
        return eager

    def _run_program(
        self, program: Program, batches: list[Tensors], rate: float
    ) -> Outcome:
        return program.run(batches, rate)

    def _uncompared(self) -> Container[str]:
        """Returns the names of the tensors that only the program has to write."""
        return ()

    def _refusal(self, lines: list[str]) -> InputError:
        heading = "in the rehearsal, the compiled step differs from PyTorch's:"
        ending = f"Nothing has been changed. {self.override}"
        return RehearsalError("\n".join([heading, *lines, ending]))


def unexplained(
    found: Outcome,
    right: Outcome,
    start: Tensors,
    reference: Callable[..., Outcome],
) -> dict[Key, float]:
    """Returns the errors that the step's sensitivity to rounding leaves."""
    allowed = tolerances(right, start)
    errors = {
        key: error
        for key, error in distances(found, right, start)
        if not error <= allowed.setdefault(key, 0)
    }
    both = [x for each in (found, right) for x in (each.gradients, each.state)]
    for key in [x for x in errors if x.kind == "change" and right.moments]:
        if (
            Key("gradient", key.name) not in errors
            and all(key.name in each for each in both)
            and distance_where_decided(found, right, key.name) <= allowed[key]
        ):
            del errors[key]
    # A step that does not repeat itself would excuse any error.
    if errors:
        again = reference(right.rate).losses
        pairs = zip(again, right.losses, strict=True)
        if not all(math.isclose(*each, rel_tol=1e-5) for each in pairs):
            return errors
    for noise in _NOISES:
        if not errors:
            break
        twin = reference(right.rate, noise)
        for key, moved in distances(twin, right, start):
            if (
                errors.get(key, 0)
                <= allowed.get(key, 0) + ROUNDING_MARGIN * moved
            ):
                errors.pop(key, None)
        del twin
    return errors
