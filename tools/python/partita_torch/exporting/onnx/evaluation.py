# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Joins the graphs of a module's two modes into one.

Where a value that differs between them meets the part that they share, a Where
node chooses. Its condition is the operator IsTraining or, after a draw that only
training makes, whether Dropout is off: `--dropout off` ends such draws too.
"""

import collections
import functools
import re
from collections.abc import Hashable, Mapping

import onnx_ir as ir

from ..nodes import STACK_TRACE, constant, fx_target, named_node
from ..operators import DOMAIN
from ..placeholders import placeholder_of

MODE_DROPOUT = "mode_dropout"


def is_draw(node: ir.Node) -> bool:
    return node.op_type.startswith(("Random", "Bernoulli", "Multinomial"))


def add_eval_mode(
    training: ir.Graph, evaluation: ir.Graph, twins: Mapping[int, int | None]
) -> list[int]:
    """Makes `training` compute as `evaluation` does in eval mode.

    `twins` maps outputs of `evaluation` to their places in `training`, or to
    None if they are to be appended. Returns the places that cannot follow,
    because their shapes differ.
    """
    return _Merge(training, evaluation).run(twins)


def _places(graph: ir.Graph) -> dict[ir.Node, Hashable]:
    """Identifies each node by the line and the module that it comes from."""
    seen: collections.Counter[Hashable] = collections.Counter()
    places: dict[ir.Node, Hashable] = {}
    for node in graph:
        notes = node.metadata_props
        scope = notes.get("namespace", "").rpartition("/")[0]
        place = node.op_type, fx_target(node), scope, notes.get(STACK_TRACE)
        places[node] = place, seen[place]
        seen[place] += 1
    return places


def _content(attribute: ir.Attr) -> Hashable:
    if attribute.type != ir.AttributeType.TENSOR:
        return repr(attribute)
    tensor = attribute.as_tensor()
    return attribute.name, tensor.dtype, str(tensor.shape), tensor.tobytes()


def _are_alike(a: ir.Value, b: ir.Value) -> bool:
    return a.shape is not None and a.shape == b.shape and a.dtype == b.dtype


class _Merge:
    """Values of either graph get one number if they are equal in evaluation."""

    def __init__(self, training: ir.Graph, evaluation: ir.Graph) -> None:
        self._graph, self._other = training, evaluation
        self._places = _places(training) | _places(evaluation)
        self._formulas: dict[Hashable, int] = {}
        self._numbers: dict[ir.Value, int] = {}
        # This holds a value of the training graph for each number so far.
        self._values: dict[int, ir.Value] = {}
        self._noisy: set[ir.Value] = set()
        self._computed = {*training.inputs, *training.initializers.values()}
        self._flag: ir.Value | None = None
        self._added = 0

    def run(self, output_twins: Mapping[int, int | None]) -> list[int]:
        for graph in (self._other, self._graph):
            for value in (*graph.inputs, *graph.initializers.values()):
                self._number_source(value)
        for value in (*self._graph.inputs, *self._graph.initializers.values()):
            self._values[self._numbers[value]] = value
        for node in self._other:
            self._number(node)
        twins = {self._places[node]: node for node in self._other}
        for node in list(self._graph):
            twin = twins.get(self._places[node])
            if twin is not None:
                self._join(node, twin)
            self._number(node)
            self._keep(node)
            is_noisy = is_draw(node) and twin is None
            is_noisy |= not self._noisy.isdisjoint(node.inputs)
            if is_noisy and node.op_type not in ("Shape", "Size"):
                self._noisy.update(node.outputs)
            is_computed = not self._computed.isdisjoint(node.inputs)
            if is_computed and node.op_type not in ("Shape", "Size"):
                self._computed.update(node.outputs)
        outputs, unlike = self._graph.outputs, []
        for index, place in output_twins.items():
            wanted = self._other.outputs[index]
            if place is None:
                outputs.append(self._copy(wanted, None))
            elif self._numbers[outputs[place]] == self._numbers[wanted]:
                continue
            elif _are_alike(outputs[place], wanted):
                outputs[place] = self._choose(outputs[place], wanted, None)
            else:
                unlike.append(place)
        self._merge_assumptions()
        return unlike

    def _merge_assumptions(self) -> None:
        """An assumption that only one mode makes is checked in that mode."""
        own, others = (
            [x.outputs[0] for x in graph if x.op_type == "Assume"]
            for graph in (self._graph, self._other)
        )
        shared = {self._numbers[x] for x in own} & {
            self._numbers[x] for x in others
        }
        for mode, checks in ("training", own), ("eval", others):
            for each in checks:
                if self._numbers[each] not in shared:
                    node = (
                        self._copy(each, None) if mode == "eval" else each
                    ).producer()
                    assert node is not None
                    node.attributes["mode"] = ir.AttrString("mode", mode)

    def _intern(self, formula: Hashable) -> int:
        return self._formulas.setdefault(formula, len(self._formulas))

    def _number_source(self, value: ir.Value) -> None:
        formula: Hashable = value.name
        # The tracer numbers the tensors that forward() creates.
        if value.const_value is not None and "lifted_tensor" in str(formula):
            formula = (
                _content(ir.AttrTensor("", value.const_value))
                if (unknown := placeholder_of(value)) is None
                else (unknown.shape, unknown.stride(), unknown.data_ptr())
            )
        self._numbers[value] = self._intern(formula)

    def _number(self, node: ir.Node) -> None:
        # A subgraph's values and the absent inputs have no number.
        inputs = [self._numbers.get(x) if x else None for x in node.inputs]
        formula: Hashable = (
            node.op_type,
            tuple(inputs),
            tuple(map(_content, node.attributes.values())),
            self._places[node] if is_draw(node) else None,
        )
        for i, output in enumerate(node.outputs):
            self._numbers[output] = self._intern((formula, i))
        passes = node.op_type == "Identity" and "detach" not in fx_target(node)
        # The importer expects a weight to be read as its FX node says.
        passes &= not any(x and x.is_initializer() for x in node.inputs)
        if (passes or node.op_type == "Dropout") and inputs[0] is not None:
            self._numbers[node.outputs[0]] = inputs[0]

    def _keep(self, node: ir.Node) -> None:
        for output in node.outputs:
            self._values.setdefault(self._numbers[output], output)

    def _join(self, node: ir.Node, twin: ir.Node) -> None:
        """Ends a difference before `node` if that makes it equal to its twin."""
        if len(node.inputs) != len(twin.inputs) or node.op_type == "Identity":
            return
        choices = []
        for i, (a, b) in enumerate(zip(node.inputs, twin.inputs, strict=True)):
            if a is None or b is None or self._numbers[a] == self._numbers[b]:
                continue
            if not self._may_choose(a) or not _are_alike(a, b):
                return
            choices.append((i, a, b))
        for i, a, b in choices:
            node.replace_input_with(i, self._choose(a, b, node))

    def _may_choose(self, value: ir.Value) -> bool:
        """Sizes and the settings of operators must stay known constants."""
        is_float = value.dtype is not None and value.dtype.is_floating_point()
        return value in self._noisy or (is_float and value in self._computed)

    def _choose(
        self, own: ir.Value, plain: ir.Value, user: ir.Node | None
    ) -> ir.Value:
        if own in self._noisy:
            inputs = self._is_dropout_off(), self._copy(plain, user), own
        else:
            inputs = self._is_training, own, self._copy(plain, user)
        choice = named_node(self._name("mode"), "Where", *inputs)
        value = self._insert(choice, user).outputs[0]
        value.type, value.shape = own.type, own.shape
        self._numbers[value] = self._numbers[plain]
        self._computed.add(value)
        return value

    def _copy(self, wanted: ir.Value, user: ir.Node | None) -> ir.Value:
        """Computes a value of the evaluation graph in the training graph."""
        needed, pending = set(), [wanted]
        while pending:
            value = pending.pop()
            node = value.producer()
            if self._numbers[value] in self._values or node in needed:
                continue
            if node is None:
                self._add_initializer(value)
                continue
            needed.add(node)
            pending += [x for x in node.inputs if x is not None]
        for node in filter(needed.__contains__, self._other):
            if any(a.type.name == "GRAPH" for a in node.attributes.values()):
                raise ValueError(f"eval mode needs another {node.op_type} node")
            copy = ir.Node(
                node.domain,
                node.op_type,
                [x and self._values[self._numbers[x]] for x in node.inputs],
                node.attributes.values(),
                num_outputs=len(node.outputs),
                name=self._name(str(node.name)),
                # The importer would take the names of FX nodes for training's.
                metadata_props={
                    key: re.sub("%(?![pbc]_)", "%eval_", text)
                    for key, text in node.metadata_props.items()
                },
            )
            for old, new in zip(node.outputs, copy.outputs, strict=True):
                new.name = self._name(str(old.name))
                new.type, new.shape = old.type, old.shape
                self._numbers[new] = self._numbers[old]
            self._keep(self._insert(copy, user))
        return self._values[self._numbers[wanted]]

    def _add_initializer(self, value: ir.Value) -> None:
        name = str(value.name)
        if name in self._graph.initializers:
            name = self._name(name)
        copy = ir.val(name, const_value=value.const_value)
        self._graph.register_initializer(copy)
        self._numbers[copy] = self._numbers[value]
        self._values[self._numbers[value]] = copy

    @functools.cached_property
    def _is_training(self) -> ir.Value:
        node = named_node("mode_is_training", "IsTraining")
        node.domain = DOMAIN
        return self._insert(node, self._graph[0]).outputs[0]

    def _is_dropout_off(self) -> ir.Value:
        if self._flag is None:
            first = self._graph[0]

            def add(node: ir.Node) -> ir.Value:
                return self._insert(node, first).outputs[0]

            f32 = ir.DataType.FLOAT
            one = add(constant("mode_one", ir.tensor([1.0], f32)))
            ratio = add(constant("mode_ratio", ir.tensor(0.5, f32)))
            on = add(constant("mode_training", ir.tensor(True)))
            kept = add(named_node(MODE_DROPOUT, "Dropout", one, ratio, on))
            same = add(named_node("mode_is_kept", "Equal", kept, one))
            self._flag = add(named_node("mode_is_eval", "Squeeze", same))
        return self._flag

    def _insert(self, node: ir.Node, user: ir.Node | None) -> ir.Node:
        if user is None:
            self._graph.append(node)
        else:
            user.prepend(node)
        return node

    def _name(self, stem: str) -> str:
        self._added += 1
        return f"{stem}_eval_{self._added}"
