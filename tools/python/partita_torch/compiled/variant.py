# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Defines `Variant`: a module as traced for one kind of call."""

import weakref
from collections.abc import Callable, Hashable, MutableMapping
from typing import Any, NamedTuple

import torch
from torch import Tensor

from ..exporting.torch_internals import foreach_add_
from ..workers.walker import ABSENT
from . import calls
from .calls import Call, in_words, kind_of, kind_of_tensor
from .execution import Execution
from .function import Function, Graph, function_for
from .library import BrokenAssumptionError, Library, PassError
from .nests import Path
from .reach import Guard, Reach
from .recording import Recording, output_name


class Difference(NamedTuple):
    """Why a variant does not fit a call."""

    # This is the same if the same Python value has changed. It is None for a
    # difference in tensors or settings.
    subject: Hashable
    text: str


class Variant:
    """
    Attributes:
        trained: The operands that some output's gradient reaches.
        wanted: The outputs that are expected to get a gradient.
        needs_pytorch: True once a call has been differentiated twice.
    """

    def __init__(
        self,
        call: Call,
        recording: Recording,
        graph: Graph,
        admit: Callable[[Function, bool], bool],
    ) -> None:
        """`admit` opens a function, unless it is one too many and is not needed."""
        self.recording, self.graph, self._admit = recording, graph, admit
        self.trained = sorted(frozenset().union(*recording.reached))
        self.wanted = self._guess()
        self.needs_pytorch = False
        self._functions: dict[frozenset[int], Function] = {}
        self._indices = {x: i for i, x in enumerate(recording.operand_names)}
        self._roles: MutableMapping[Library, tuple[list[int], list[int]]] = (
            weakref.WeakKeyDictionary()
        )
        size = graph.model.graph.inputs[0].shape
        self.rows = torch.zeros(size[0] if size else 1, device=graph.device)

        self._form = call.flat.form
        self._words = list(map(in_words, call.leaves))
        loose = {recording.fed[i] for i in recording.floats | recording.unread}
        self._kind_takers = [
            type if i in loose else kind_of for i in range(len(call.leaves))
        ]
        self._kinds = self._kinds_in(call)
        self._state_kinds = self._kinds_of_state()
        skipped = {x.identity for x in call.variables}
        self.guard = Guard(Reach(call.roots(), recording.names, skipped))

    def _guess(self) -> frozenset[int]:
        """A loss is usually all that is differentiated, and a cache never is."""
        recording = self.recording
        named = {
            k: i
            for k, i in recording.templates.named.items()
            if recording.reached[i]
        }
        results = {
            k: i
            for k, i in named.items()
            if k.startswith("result") and "['past_key_values']" not in k
        }
        if "result['loss']" in results:
            return frozenset([results["result['loss']"]])
        return frozenset(results.values()) or self._all_outputs()

    def _all_outputs(self) -> frozenset[int]:
        return frozenset(i for i, x in enumerate(self.recording.reached) if x)

    def learn_from(self, other: "Variant") -> None:
        """Expects the gradients that another variant of the module has got."""
        theirs, own = (x.recording.templates.named for x in (other, self))
        wanted = frozenset(
            own[k] for k, i in theirs.items() if i in other.wanted and k in own
        )
        if (
            theirs.keys() == own.keys()
            and wanted
            and wanted <= self._all_outputs()
        ):
            self.wanted = wanted

    # Does the variant fit a call?

    def _kinds_in(self, call: Call) -> list[Any]:
        kinds = [
            take(x)
            for take, x in zip(self._kind_takers, call.leaves, strict=True)
        ]
        return [
            *kinds,
            calls.aliasing_of(x for x in call.leaves if isinstance(x, Tensor)),
        ]

    def _state(self) -> list[Any]:
        return [
            *self.recording.loose,
            *(x.table[x.key] for x in self.recording.slots),
        ]

    def _kinds_of_state(self) -> list[Any]:
        state = self._state()
        return [*map(kind_of_tensor, state), calls.aliasing_of(state)]

    def difference(self, call: Call) -> Difference | None:
        recording = self.recording
        if call.settings != recording.settings:
            return Difference(
                None, call.settings.difference_from(recording.settings)
            )
        if call.flat.form != self._form:
            return Difference("form", "the arguments are nested in another way")
        if (kinds := self._kinds_in(call)) != self._kinds:
            index = _first_difference(kinds, self._kinds)
            if index == len(call.leaves):
                return Difference(None, "other arguments are the same tensor")
            leaf = call.leaves[index]
            name, old = call.name_of(index), self._words[index]
            text = f"'{name}' is {in_words(leaf)}, and was {old}"
            return Difference(
                None if torch.is_tensor(leaf) else call.flat.paths[index], text
            )
        if changes := self.guard.changes():
            place, old = changes[0]
            new = place.get()
            is_told = (
                place.holder.form != "{0}"
                and old is not ABSENT
                and new is not ABSENT
            )
            values = f" from {in_words(old)} to {in_words(new)}" * is_told
            subject = place.identity if place.is_variable else place.identity[0]
            return Difference(subject, f"'{place.path}' has changed{values}")
        if (kinds := self._kinds_of_state()) != self._state_kinds:
            index = _first_difference(kinds, self._state_kinds)
            names = ["a tensor"] * len(recording.loose) + [
                f"'{x.name}'" for x in recording.slots
            ]
            if index == len(names):
                return Difference(None, "other weights are tied")
            tensor = self._state()[index]
            now = in_words(tensor) + " without gradients" * (
                not tensor.requires_grad
            )
            return Difference(None, f"{names[index]} is now {now}")
        if not all(torch.equal(*each) for each in recording.constants):
            return Difference(
                "constant", "a tensor that is compiled in has changed"
            )
        return None

    def changed_floats(self, call: Call) -> set[Path]:
        if call.flat.form != self._form:
            return set()
        found = zip(call.flat.paths, call.leaves, self._kinds, strict=False)
        return {
            path
            for path, x, kind in found
            if type(x) is float and kind_of(x) != kind
        }

    # The functions.

    def function_of(self, graph: Graph, wanted: frozenset[int]) -> Function:
        recording = self.recording
        reached = sorted(
            frozenset().union(*(recording.reached[i] for i in wanted))
        )
        listed = {
            x.name
            for x in graph.model.graph.inputs
            if x.shape is None or all(x.shape)
        }
        names = [
            recording.operand_names[i]
            for i in reached
            if i < recording.first_slot
        ]
        sources = ["weights"] * (len(names) < len(reached)) + [
            x for x in names if x in listed
        ]
        detached = frozenset(map(output_name, self._all_outputs() - wanted))
        return function_for(graph, detached, ",".join(sources) or "none")

    def prepare(self, wanted: frozenset[int], is_needed: bool = False) -> bool:
        """Compiles the function for these outputs, unless that is one too many."""
        if wanted not in self._functions:
            function = self.function_of(self.graph, wanted)
            if not self._admit(function, is_needed):
                return False
            self._functions[wanted] = function
        return True

    def expect(self, wanted: frozenset[int]) -> frozenset[int]:
        """Returns the outputs of the function that serves these, now and next."""
        if not self.prepare(wanted):
            wanted = self._all_outputs()
            self.prepare(wanted, is_needed=True)
        self.wanted = wanted
        return wanted

    def library_for(self, wanted: frozenset[int]) -> Library:
        return self._functions[wanted].open()

    def _roles_in(self, library: Library) -> tuple[list[int], list[int]]:
        if library not in self._roles:
            changed = {
                *self.recording.written,
                *(self._indices[x] for x in library.state),
            }
            read = (
                {self._indices[x] for x in library.weights}
                - changed
                - {*self.recording.counters}
            )
            self._roles[library] = sorted(changed), sorted(read)
        return self._roles[library]

    def changed_by(self, library: Library) -> list[int]:
        """Returns the operands that the forward pass writes."""
        return self._roles_in(library)[0]

    def read_again_by(self, library: Library) -> list[int]:
        """Returns the operands that must stay as they are for the backward pass."""
        return self._roles_in(library)[1]

    # Calling.

    def inputs_of(self, call: Call) -> list[Tensor]:
        """Returns the first group of operands."""
        recording = self.recording
        inputs = [call.leaves[i] for i in recording.fed]
        for index in recording.floats:
            inputs[index] = torch.full(
                (), inputs[index], device=self.graph.device
            )
        # An output of the last call would keep the graphs of all calls alive.
        for index in recording.unread - recording.floats:
            inputs[index] = self.rows
        return inputs

    def run(self, call: Call, execution: Execution) -> Any:
        """Returns what `forward` would, and makes its changes.

        Raises:
            BrokenAssumptionError, PassError: Nothing has been changed.
        """
        recording = self.recording
        try:
            outputs = execution.run()
        except (BrokenAssumptionError, PassError):
            execution.generators.restore()
            raise
        operands = execution.operands
        for index, output in recording.rewrites.items():
            operands[index].copy_(outputs[output])
        if recording.counters:
            foreach_add_([operands[i].data for i in recording.counters], 1)
        state = operands[recording.first_slot :]
        return recording.templates.repeat(
            [outputs, call.leaves, call.flat.containers, state]
        )


def _first_difference(a: list[Any], b: list[Any]) -> int:
    return next(i for i, (x, y) in enumerate(zip(a, b, strict=True)) if x != y)
