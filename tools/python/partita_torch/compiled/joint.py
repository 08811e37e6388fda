# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Lets the processes of a wrapper, DDP or FSDP, share one plan.

A *joint* function has a rank in each process. Its graph is that of one process's
call, mapped over the processes, and the buffers are among its inputs. So a mean,
a batch norm or a `chunk(2)` stays within its process under every plan, and a
weight's gradient is the wrapper's mean. The search may then send the factors of
a gradient, or give a slow process less work.

Before each pass the processes compare their calls. If these differ, as in their
shapes, each runs its own functions and the wrapper communicates as usual.

replicas.py has what is particular to DDP, and shards.py has that for FSDP.
"""

import abc
import contextlib
import dataclasses
import math
from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch import Tensor, distributed, nn

from ..errors import InputError
from ..lines import Routine
from ..workers.walker import ABSENT
from . import structure
from .calls import Call
from .context import warn
from .draws import draw_seed
from .execution import Execution, Gradients
from .function import Graph
from .library import BrokenAssumptionError
from .machine import measure
from .options import Options
from .peers import NUMBER_BITS, Peers
from .recording import ROWS, Recording, output_name
from .variant import Variant

# Unless the wrapper's communication takes this long, comparing the calls would
# cost more than a plan can gain. With fewer bytes, the links are not measured.
_WORTHWHILE_SECONDS, _FEWEST_BYTES = 5e-3, 1 << 20
# After so many unequal calls in a row, the processes stop comparing them.
_MOST_MISSES = 3


class JointExecution(Execution):
    """One call of a joint function. All processes take its passes together."""

    def __init__(
        self, team: "Team", variant: Variant, call: Call, seed: int
    ) -> None:
        super().__init__(variant, call, seed)
        self._peers = team.peers
        first = self.recording.first_slot
        self.operands[first:] = map(team.tile_of, self.operands[first:])

    def _checking_assumptions(self) -> contextlib.AbstractContextManager[None]:
        if not self.variant.graph.has_assumptions:
            return contextlib.nullcontext()
        return self._peers.together("a branch", BrokenAssumptionError)

    def _wanted_by_all(
        self, wanted: frozenset[int], blocks: Sequence[Tensor]
    ) -> frozenset[int]:
        # This number asks all processes to repeat the forward pass.
        repeat = len(self.recording.outputs)
        if self._is_used_up or not self._library.has_saved_in(blocks):
            wanted |= {repeat}
        wanted = self._peers.union("a backward pass", wanted, repeat + 1)
        self._is_used_up = repeat in wanted
        return wanted - {repeat}

    def backward(
        self, saved: Sequence[Tensor], incoming: Sequence[Tensor | None]
    ) -> Gradients:
        """The function adds the processes' gradients of a weight.

        Dividing the outputs' gradients makes that the mean, and saves a pass
        over all weights. An input's gradient is then multiplied again. In fp16,
        the smaller gradients could underflow, so the sums are divided.
        """
        size, first_slot = self._peers.size, self.recording.first_slot
        divides_first = self.variant.graph.flags["precision"] != "fp16"
        if divides_first:
            incoming = [x if x is None else x / size for x in incoming]
        gradients = super().backward(saved, incoming)
        for index, each in zip(self.variant.trained, gradients, strict=True):
            if each is not None and divides_first and index < first_slot:
                each.mul_(size)
            elif each is not None and not divides_first and index >= first_slot:
                each.div_(size)
        return gradients


class Team(abc.ABC):
    """The processes of one wrapper. All of them call its methods in step."""

    # This names the wrapper in messages.
    name: str
    # This is the value of --weights-layout.
    weights_layout: str
    # From this many bytes per second, the wrapper's own communication is as good.
    fast_link: float
    # True if the weights that `presenting` shows have no values.
    is_hollow = False

    def __init__(
        self,
        group: distributed.ProcessGroup,
        device: torch.device,
        options: Options,
    ) -> None:
        self._group, self._device, self._options = group, device, options
        self.has_given_up = group.size() == 1
        self._machine: str | None = None
        self._flags: dict[str, Any] = {}
        self._misses = 0
        self._proven: set[str] = set()

    # What differs between the wrappers.

    @abc.abstractmethod
    def _obstacle(self, module: nn.Module) -> str:
        """Returns why the wrapper has to communicate by itself, or nothing."""

    @abc.abstractmethod
    def _bytes_to_send(self, module: nn.Module) -> int:
        """Returns the bytes of weights whose traffic a plan could shorten."""

    @abc.abstractmethod
    def _is_ready(self, module: nn.Module) -> bool:
        """False if this call needs the wrapper, as while it accumulates."""

    @abc.abstractmethod
    def _execution_of(
        self, variant: Variant, call: Call, seed: int
    ) -> JointExecution:
        """Returns an execution that also keeps the wrapper in order."""

    def suits(self, module: nn.Module) -> bool:
        """Unlike `_is_ready`, this may differ between the processes."""
        return True

    def presenting(
        self, module: nn.Module
    ) -> contextlib.AbstractContextManager[None]:
        """Shows the module as it would be without the wrapper."""
        return contextlib.nullcontext()

    def tile_of(self, weight: Tensor) -> Tensor:
        """Returns this process's part of a weight that `presenting` shows."""
        return weight

    def whole_of(self, weight: Tensor) -> Tensor:
        return weight

    def rows_of(self, whole: Tensor) -> Tensor:
        """Returns this process's part of a tensor that is shaped like a weight."""
        return whole

    # Deciding.

    def give_up(self, cause: str) -> None:
        text = f"the processes of {self.name} cannot share a plan: {cause}"
        if self._options.has_plan and self._options.is_strict:
            raise InputError(text)
        if self._options.has_plan:
            warn(f"each process compiles its own calls, since {text}")
        elif self._group.rank() == 0:
            line = f"plan      {self.name} communicates, since {cause}"
            self._options.say_once(Routine(line))
        self.has_given_up = True

    def takes_call(self, module: nn.Module) -> bool:
        """If this is true, `run` must follow."""
        if self.has_given_up or not self._is_ready(module):
            return False
        if not self._flags:
            self._begin(module)
        return not self.has_given_up

    def _begin(self, module: nn.Module) -> None:
        options, size = self._options, self._group.size()
        if (ranks := options.plan.get("ranks", 1)) not in (1, size):
            raise InputError(
                f"ranks= is {ranks}, but each of {self.name}'s {size} "
                "processes is one rank; leave ranks= out"
            )
        backend = distributed.get_backend_config(self._group)
        is_on_gpus = self._device.type == "cuda"
        if not is_on_gpus and "cpu:gloo" not in backend:
            return self.give_up(f"their backend is {backend}, expected gloo")
        if obstacle := self._obstacle(module):
            return self.give_up(obstacle)
        weights = self._bytes_to_send(module)
        if not options.has_plan and weights < _FEWEST_BYTES:
            return self.give_up("a plan would save little traffic")
        if not options.has_plan and structure.has_normalized_filters(module):
            return self.give_up("a shared plan would slow down the batch norms")
        # A script that has chosen another backend may have no working NCCL.
        if not options.has_plan and is_on_gpus and "cuda:nccl" not in backend:
            return self.give_up(f"their backend is {backend}, expected nccl")
        self.peers = Peers(self._group, self._device)
        asked = options.plan, {**options.flags, "cache_dir": None}
        if not self.peers.agree("the first call", asked)[0]:
            return self.give_up("their options differ")
        self._flags = {**options.plan, "ranks": size, "batch": size}
        if is_on_gpus:
            own = torch.cuda.get_device_capability(self._device)
            kinds = sorted({*map(tuple, self.peers.gather(own, torch.int32))})
            names = ",".join(f"sm_{a}{b}" for a, b in kinds)
            self._flags["arch"] = options.flags.get("arch", names)
        if "machine" not in options.plan:
            machine = measure(self.peers, options.cache_dir)
            self._machine = machine.text
            rate = machine.bytes_per_second
            is_slow = rate < min(
                self.fast_link, 2 * weights / _WORTHWHILE_SECONDS
            )
            if not (options.has_plan or machine.is_unequal or is_slow):
                self.give_up("the links are fast and the devices alike")

    def graph_of(self, recording: Recording, own: Graph) -> Graph:
        """Maps the graph of this process's call over all processes."""
        if recording.written:
            raise InputError("forward() writes its weights")
        data = {ROWS, *recording.operand_names[: recording.first_slot]}
        shapes = [
            f"{x.name}={'x'.join(map(str, ['N', *(x.shape or ())]))}"
            for x in own.model.graph.inputs
            if x.name in data
        ]
        return dataclasses.replace(
            own,
            flags={**own.flags, **self._flags, "shape": shapes},
            peers=self.peers,
            machine=self._machine,
            weights_layout=self.weights_layout,
        )

    # Calling.

    def run(
        self,
        found: tuple[Variant, Call] | str | None,
        prepare: Callable[[Variant, Call], None],
    ) -> Any:
        """Returns the call's result, or ABSENT if the wrapper has to take it.

        `found` is this process's variant and call, or why it can have none, or
        None if it has none this time. `prepare` compiles and rehearses.
        """
        opinion: object = bool(found)
        seed = 0
        if isinstance(found, tuple):
            variant, call = found
            opinion = variant.graph.digest, sorted(variant.wanted)
            if variant.graph.draws:
                seed = draw_seed(self._device) % (1 << NUMBER_BITS)
        is_agreed, seed = self.peers.agree("a forward pass", opinion, seed)
        if is_agreed and isinstance(found, str):
            self.give_up(found)
            return ABSENT
        if is_agreed and found:
            if not self._prove(variant, call, prepare):
                return ABSENT
            with contextlib.suppress(BrokenAssumptionError):
                result = variant.run(
                    call, self._execution_of(variant, call, seed)
                )
                self._misses = 0
                return result
        self._misses += 1
        if self._misses >= _MOST_MISSES and not self._options.has_plan:
            self.give_up("the processes' calls differ, or accumulate")
        return ABSENT

    def _prove(
        self,
        variant: Variant,
        call: Call,
        prepare: Callable[[Variant, Call], None],
    ) -> bool:
        """One process may trace a known graph again, so the digests are kept."""
        if variant.graph.digest in self._proven:
            return variant.prepare(variant.wanted)
        try:
            with self.peers.together("the compilation", InputError):
                prepare(variant, call)
        except InputError as error:
            self.give_up(str(error))
            return False
        self._proven.add(variant.graph.digest)
        return True

    def require_fit(self, variant: Variant) -> None:
        """Checks that a new function takes the tensors that this process has."""
        recording = variant.recording
        library = variant.library_for(variant.wanted)
        names = recording.operand_names[recording.first_slot :]
        with self.peers.together("the check of the function", InputError):
            for i, form in enumerate(recording.outputs):
                shape = 1, *form.shape
                if library.shapes.get(output_name(i), shape) != shape:
                    raise InputError("a result of forward() needs no input")
            for name, slot in zip(names, recording.slots, strict=True):
                size = self.tile_of(slot.table[slot.key]).numel()
                if math.prod(library.shapes.get(name, [size])) != size:
                    raise InputError(f"each process needs all of '{slot.name}'")
