# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Puts copies of the traced blocks in place of the markers of their repetitions.

tracing/repeated_blocks.py has set the markers. Enter takes a template's inputs,
and Leave its results and then its state. Repeat takes the inputs and the state of
another block.
"""

import dataclasses
import functools
import re
from collections.abc import Mapping

import onnx_ir as ir

from ...errors import InputError
from ..nodes import FX_NODE, STACK_TRACE, fx_name
from ..operators import MARKERS
from .stored_state import SIGNATURE

_NUMBERED = re.compile(r"(.*?)(?:_(\d+))?")
_FX_VALUE = re.compile(r"(?<=%)\w+")
# The n-th copy of "add_7" is "add_" and 7 + n times this.
_STRIDE = 1_000_000


@dataclasses.dataclass
class _Template:
    name: str
    nodes: list[ir.Node]
    # These are the inputs and then the state, as Repeat has them.
    operands: list[ir.Value]
    results: list[ir.Value]


def copy_blocks(model: ir.Model) -> None:
    graph = model.graph
    if model.opset_imports.pop(MARKERS, None) is None:
        return
    markers = [node for node in graph if node.domain == MARKERS]
    entries = {_number_of(x): x for x in markers if x.op_type == "Enter"}
    templates = {
        _number_of(x): _template_between(entries.get(_number_of(x)), x)
        for x in markers
        if x.op_type == "Leave"
    }
    signature = graph.metadata_props.get(SIGNATURE, "")
    placeholders = {
        target: name
        for name, target in re.findall(r"(\w+): \w+ target='(.*?)'", signature)
    }
    repeats = [node for node in markers if node.op_type == "Repeat"]
    for count, node in enumerate(repeats, 1):
        if _number_of(node) not in templates:
            raise InputError("a repeated block reaches no output")
        template = templates[_number_of(node)]
        _bypass(node, _copy(template, node, count * _STRIDE, placeholders))
    for node in markers:
        if node.op_type != "Repeat":
            _bypass(node, _inputs_of(node)[: len(node.outputs)])


def _number_of(marker: ir.Node) -> int:
    return marker.attributes["template"].as_int()


def _inputs_of(marker: ir.Node) -> list[ir.Value]:
    return [each for each in marker.inputs if each is not None]


def _bypass(marker: ir.Node, values: list[ir.Value]) -> None:
    assert marker.graph
    ir.convenience.replace_all_uses_with(
        marker.outputs, values, replace_graph_outputs=True
    )
    marker.graph.remove(marker, safe=True)


def _template_between(enter: ir.Node | None, leave: ir.Node) -> _Template:
    assert leave.graph
    if enter is None:
        raise InputError("a repeated block reads none of its inputs")
    operands, count = _inputs_of(leave), len(leave.outputs)
    order = list(leave.graph)
    needed, nodes = set(operands[:count]), []
    for node in reversed(order[order.index(enter) + 1 : order.index(leave)]):
        if needed.isdisjoint(node.outputs):
            continue
        if any(x.type.name == "GRAPH" for x in node.attributes.values()):
            raise InputError(f"a repeated block has a {node.op_type} node")
        nodes.append(node)
        needed.update(_inputs_of(node))
    return _Template(
        leave.attributes["block"].as_string(),
        nodes[::-1],
        [*enter.outputs, *operands[count:]],
        operands[:count],
    )


@functools.lru_cache(1 << 14)
def _split(name: str) -> tuple[str, int]:
    found = _NUMBERED.fullmatch(name)
    assert found
    # Both "beta" and "beta_0" may occur.
    return found[1], int(found[2] or _STRIDE - 1)


def _copy(
    template: _Template,
    marker: ir.Node,
    offset: int,
    placeholders: Mapping[str, str],
) -> list[ir.Value]:
    """Inserts the nodes before `marker`, and returns their results."""

    def renumber(name: str | None) -> str:
        stem, number = _split(name or "")
        return f"{stem}_{number + offset}"

    values = dict(zip(template.operands, _inputs_of(marker), strict=True))
    # The importer names layers and finds weights by the notes on their nodes.
    names = {x: renumber(x) for x in map(fx_name, template.nodes)}
    for old, new in values.items():
        if {old.name, new.name} <= placeholders.keys():
            names[placeholders[str(old.name)]] = placeholders[str(new.name)]
    path = re.compile(rf"(?<=['/]){re.escape(template.name)}(?=[.':])")
    block = marker.attributes["block"].as_string()

    @functools.cache
    def rewrite(key: str, text: str, own: str) -> str:
        if key == FX_NODE:
            return _FX_VALUE.sub(lambda x: names.get(x[0], x[0]), text)
        if key == STACK_TRACE:
            return text
        text = text.replace(f"'{own}']", f"'{names[own]}']")
        return path.sub(lambda _: block, text)

    copies = []
    for node in template.nodes:
        own = fx_name(node)
        outputs = [
            ir.Value(name=renumber(x.name), type=x.type, shape=x.shape)
            for x in node.outputs
        ]
        copies.append(
            ir.Node(
                node.domain,
                node.op_type,
                [x and values.get(x, x) for x in node.inputs],
                node.attributes.values(),
                overload=node.overload,
                outputs=outputs,
                version=node.version,
                name=renumber(node.name),
                metadata_props={
                    key: rewrite(key, text, own)
                    for key, text in node.metadata_props.items()
                },
            )
        )
        values.update(zip(node.outputs, outputs, strict=True))
    marker.prepend(copies)
    return [values.get(each, each) for each in template.results]
