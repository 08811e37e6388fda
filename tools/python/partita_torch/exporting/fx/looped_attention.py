# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Makes one attention of a loop over equal pieces of a sequence.

Vision towers attend within each image or window in turn, which would give a graph
hundreds of small attentions.
"""

import operator
from typing import Any

import torch
from torch.fx import Graph, Node

from ..tracing.example_values import name_of
from ..nodes import call_like

aten = torch.ops.aten
_TOKENS = 2


def _turn_of_loop(node: Node, index: int) -> tuple[Any, ...] | None:
    """Returns all about `attention(q[index], ...).transpose(1, 2)` but the index."""
    if name_of(node) == "contiguous":
        node = node.args[0]
    if name_of(node) != "transpose" or node.args[1:] != (1, _TOKENS):
        return None
    attention = node.args[0]
    pieces, settings = attention.args[:3], attention.args[3:]
    if name_of(attention) != "scaled_dot_product_attention" or set(
        attention.all_input_nodes
    ) != set(pieces):
        return None
    if any(
        x.target is not operator.getitem or x.args[1] != index for x in pieces
    ):
        return None
    # Another user might write one of these tensors in place.
    if any(len(x.users) > 1 for x in (node, attention, *pieces)):
        return None
    return [x.args[0] for x in pieces], settings, attention.kwargs


def _is_even_split(node: Node, count: int) -> bool:
    if name_of(node) not in ("split", "split_with_sizes") or node.args[2:] != (
        _TOKENS,
    ):
        return False
    shapes = [str(x.shape) for x in node.meta["val"]]
    whole = node.args[0].meta["val"]
    return (
        shapes == shapes[:1] * count
        and whole.dim() == 4
        and len(node.args[0].users) == 1
    )


def _join(cat: Node, splits: list[Node], settings: Any, options: Any) -> Node:
    count = len(cat.args[0])

    def as_batch(split: Node) -> Node:
        x = call_like(cat, aten.transpose.int, split.args[0], 1, _TOKENS)
        x = call_like(cat, aten.unflatten.int, x, 1, [count, -1])
        x = call_like(cat, aten.flatten.using_ints, x, 0, 1)
        return call_like(cat, aten.transpose.int, x, 1, _TOKENS)

    y = call_like(
        cat,
        aten.scaled_dot_product_attention.default,
        *map(as_batch, splits),
        *settings,
        **options,
    )
    y = call_like(cat, aten.transpose.int, y, 1, _TOKENS)
    y = call_like(
        cat, aten.clone.default, y, memory_format=torch.contiguous_format
    )
    y = call_like(cat, aten.unflatten.int, y, 0, [-1, count])
    return call_like(cat, aten.flatten.using_ints, y, 1, 2)


def join_looped_attention(graph: Graph) -> bool:
    """Returns whether anything was rewritten. The loops become dead."""
    has_changed = False
    for cat in graph.find_nodes(op="call_function", target=aten.cat.default):
        first, *others = (
            _turn_of_loop(x, i) for i, x in enumerate(cat.args[0])
        )
        if (
            not first
            or not others
            or cat.args[1:] != (1,)
            or any(x != first for x in others)
        ):
            continue
        if all(_is_even_split(x, len(others) + 1) for x in first[0]):
            cat.replace_all_uses_with(_join(cat, *first))
            has_changed = True
    return has_changed
