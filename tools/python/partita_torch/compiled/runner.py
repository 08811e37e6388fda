# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs the parts of one call in their programs, one after the other.

A *part* is the subgraph of a step for one update of weights (turns.py). A
*turn* is a part together with the program that runs it. Most steps have one
turn, and a GAN's step has two. A program is a compiled executable, and its
*variables* are its copies of the script's tensors. A turn *binds* each variable
to the *resident* of its tensor, a record of where the current values are
(residence.py).

Each program has its own copy of the weights that it reads, and must get them at
the right moment. So before turn i runs, it and all later turns are sent the
tensors that they read as of that moment. In a GAN:

    send both programs the generator, and program 0 the critic
    run turn 0, which trains the critic
    fetch the new critic from program 0, and send it to program 1
    run turn 1, which trains the generator

A program is not sent values that it already has. *Feeds*, such as the batch, go
with the command that runs the turn.
"""

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any

import torch
from torch import Tensor

from ..errors import InputError
from . import part_files, residence
from .families import Entry, Family
from .optimizers import Optimizers
from .programs import Program, Restarted
from .recording import Recording
from .residence import Resident, Residents, checksum_of
from .turns import Part

_NUMBER = torch.float32, ()
_NORM, _UNSCALE = "step gradient norm", "step unscale"
Bindings = list[tuple[str, Resident]]
Schedule = dict[str, float]


@dataclasses.dataclass
class Answer:
    """What the programs send back for one call. All tensors are on the CPU."""

    results: dict[str, Tensor] = dataclasses.field(default_factory=dict)
    # The new values of the feeds that the step writes in place.
    written: dict[str, Tensor] = dataclasses.field(default_factory=dict)
    # The gradient norm of each part that clips, by the part's index.
    norms: dict[int, Tensor] = dataclasses.field(default_factory=dict)
    # The indices of the parts that skipped their update after an fp16 overflow.
    skipped: set[int] = dataclasses.field(default_factory=set)
    # A message if the batch has broken an assumption, a condition on tensors'
    # values that held in the trace. Otherwise "".
    broken: str = ""


class Turn:
    """A part of the step, with the program that runs it."""

    def __init__(
        self, recording: Recording, part: Part, batch: int, index: int
    ) -> None:
        self._recording, self.part, self.index = recording, part, index
        tensors = self._tensors = {
            k: recording.tensors[x.tensor] for k, x in part.state.items()
        }
        feeds = {x.name for x in recording.feeds}
        self._fed = [k for k, x in part.state.items() if x.tensor in feeds]
        parameters = [
            k for k, x in part.state.items() if x.tensor in recording.parameters
        ]
        # The part as it is compiled. `digest` is a hash of its graph.
        self.entry = Entry(
            part, batch, parameters, self._fed, [1] * len(part.losses)
        )
        self.digest = self.entry.digest()
        trained = {name: tensors[name] for name in part.trained}
        self.optimizers = part.update and Optimizers(part.update, trained)
        # The parts that share a program with this one. It is set when the
        # variant is compiled (compilation.py).
        self.family: Family
        self._program: Program | None = None
        self._residents: Residents | None = None
        # The checksums of the buffers at the time of the trace, because the
        # compiler may turn a buffer into a constant.
        self._traced = {
            k: checksum_of(x)
            for k, x in tensors.items()
            if k not in (*parameters, *self._fed)
        }

    def scale_losses(self, factors: list[float]) -> None:
        self.entry.factors = factors
        self.digest = self.entry.digest()

    def options(self) -> dict[str, Any]:
        own = (
            self.optimizers.options()
            if self.optimizers
            else {"optimizer": "sgd"}
        )
        # "lr" is a placeholder, since each call sends the real learning rates.
        return own | {"lr": 0, "loss": f"output:{part_files.LOSS}"}

    def bind(self, residents: Residents) -> Program:
        """Pairs the program's variables with the script's tensors.

        Starts the program if it is not running, and returns it. The pairs are
        kept until the program or `residents` is another one.
        """
        program = self.family.program()
        if program is self._program and residents is self._residents:
            return program
        part = self.part
        if unknown := [
            x
            for x in program.awaited - part.state.keys()
            if not part_files.is_own(x)
        ]:
            raise InputError(
                f"the compiler has a tensor '{min(unknown)}', which is none of the "
                "script's; please report this, with the step"
            )
        self._program, self._residents = program, residents
        own = {
            k: residents.of(x, part.state[k].tensor)
            for k, x in self._tensors.items()
            if k not in self._fed
        }
        # The buffers that the program may have compiled in, each with its
        # checksum at the time of the trace.
        self.constants = {
            x: self._traced[k]
            for k, x in own.items()
            if k in self._traced
            and (k in program.fixed or k not in program.tensors)
        }
        self.bound = [(k, x) for k, x in own.items() if k in program.tensors]
        # Item i has the variables that need their tensor's value before part i.
        self.by_version = [
            [x for x in self.bound if part.state[x[0]].part == i]
            for i in range(self.index + 1)
        ]
        # A later part may repeat the forward pass of the first. So of its
        # changes, only those that it trains or explicitly writes count.
        changed = (
            program.changing
            if self.index == 0
            else {*part.trained, *part.writes}
        )
        self.changed = [x for x in self.bound if x[0] in changed]
        self._entry = self.family.index_of(self.digest)
        self._reads = {
            k: program.tensors[k] for k in self._fed if k in part.writes
        }
        for name, value in part.results.items():
            variable = part_files.variable_of(name, value)
            if (
                part_files.is_scalar(value)
                and variable not in program.scalars[self._entry]
            ):
                self._program = None
                raise InputError(
                    "the step returns a number that this plan cannot compute, as "
                    "the remark above says; return a tensor with a row for each "
                    "sample, or a sum or a mean over the samples"
                )
            self._reads[variable] = program.tensors.get(variable, _NUMBER)
        if part.update and part.update.clipping:
            self._reads[_NORM] = _NUMBER
        if program.scales_loss:
            self._reads[_UNSCALE] = _NUMBER
        return program

    def state(self) -> Bindings:
        """Returns the bindings of the optimizer state."""
        assert self._program and self._residents
        return (
            self.optimizers.state_for(self._program, self._residents)
            if self.optimizers
            else []
        )

    def inputs_in(
        self, fed: Mapping[str, Tensor]
    ) -> list[tuple[Tensor, torch.dtype]]:
        """Returns the program's inputs, each with the dtype that it expects.

        Raises IndexError for an index that is out of range, as PyTorch would.
        """
        assert self._program
        inputs = self._program.inputs[self._entry]
        for each in inputs:
            if each.limit > 0 and fed[each.name].numel():
                each.check(fed[each.name])
        return [(fed[x.name], x.dtype) for x in inputs]

    def take(
        self,
        order: dict[str, Any],
        state: Bindings,
        fed: dict[str, Tensor],
        answer: Answer,
    ) -> None:
        """Runs this turn's program, and adds what it returns to `answer`.

        `order` is the "step" of the command (link.py), and `state` the
        optimizer state. Feeds that the part writes are replaced in `fed`, for
        later turns.
        """
        program, part = self._program, self.part
        assert program
        writes = {
            k: fed[part.state[k].tensor]
            for k in self._fed
            if k in program.tensors
        }
        order = order | {"entry": self._entry}
        while True:
            try:
                program.send(state)
                found, broken = program.step(writes, order, self._reads)
                break
            except Restarted:
                program.send(self.bound)
        program.own(self.changed + state)
        answer.broken = answer.broken or broken
        if _UNSCALE in found and not found[_UNSCALE]:
            answer.skipped.add(self.index)
        if _NORM in found:
            answer.norms[self.index] = found[_NORM].clone()
        for name in part.writes.keys() & self._fed:
            feed = part.state[name].tensor
            fed[feed] = answer.written[feed] = (
                found[name].view(fed[feed].shape).clone()
            )
        for name, value in part.results.items():
            dtype, shape = self._recording.results[name]
            whole = found[part_files.variable_of(name, value)]
            if shape:
                whole = whole.view(self.family.rooms[name])[
                    tuple(map(slice, shape))
                ]
            answer.results[name] = whole.to(dtype, copy=True)


class Runner:
    """Runs the turns of one traced step."""

    def __init__(self, turns: list[Turn]) -> None:
        self._turns = turns

    def prepare(self, residents: Residents) -> None:
        """Starts the programs, and finds what the script has changed."""
        for turn in self._turns:
            turn.bind(residents)
        self._states = [turn.state() for turn in self._turns]
        # The tensors that have an alias in the script. Their use cannot be
        # noticed, so they are copied back after each call that changes them.
        self._exposed: list[Resident] = []
        for turn, state in zip(self._turns, self._states, strict=True):
            self._exposed += residence.watch(
                (*turn.constants, *(x for _, x in (*turn.bound, *state)))
            )

    def changed_constant(self) -> tuple[Family, str] | None:
        """Finds a changed tensor that a program has compiled in as a constant.

        Returns the program's family and the tensor's name, or None.
        """
        for turn in self._turns:
            for each, checksum in turn.constants.items():
                if each.checksum() != checksum:
                    return turn.family, each.name
        return None

    def changing(self) -> list[Resident]:
        """Returns the tensors that a call changes."""
        pairs = zip(self._turns, self._states, strict=True)
        return [x for turn, state in pairs for _, x in (*turn.changed, *state)]

    def run(
        self,
        fed: Mapping[str, Tensor],
        schedules: Sequence[Schedule],
        number: int,
    ) -> Answer:
        """Runs all turns. `prepare` must have been called first.

        `schedules` has the optimizer settings for each turn. `number` counts
        the calls, so that dropout draws other masks in each.
        """
        fed, answer = dict(fed), Answer()
        inputs = [turn.inputs_in(fed) for turn in self._turns]
        for i, turn in enumerate(self._turns):
            # Send to later turns now, since they may need the old value of a
            # tensor that this turn is about to change.
            for later in self._turns[i:]:
                later.family.program().send(later.by_version[i])
            order = {
                "number": number,
                "schedule": schedules[i],
                "inputs": inputs[i],
            }
            turn.take(order, self._states[i], fed, answer)
        if self._exposed:
            residence.fetch_exposed(self._exposed)
        return answer
