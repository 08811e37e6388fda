# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Rewrites sums and means over `x[mask]` as masked sums over all of x.

The size of a selection depends on the data, and a program's shapes are static.
So the point-wise operations on a selection run on all elements instead.
"""

import operator
from collections.abc import Callable
from typing import Any

import torch
from torch.fx import Graph, Node
from torch.fx.experimental.symbolic_shapes import has_free_unbacked_symbols
from torch.fx.node import map_arg

_aten = torch.ops.aten
_NONE, _MEAN, _SUM = range(3)
# The place of `reduction` among the arguments of each point-wise loss.
_LOSSES = {
    _aten.mse_loss.default: 2,
    _aten.l1_loss.default: 2,
    _aten.smooth_l1_loss.default: 2,
    _aten.huber_loss.default: 2,
    _aten.binary_cross_entropy.default: 3,
    _aten.binary_cross_entropy_with_logits.default: 4,
}
_REDUCTIONS = {_aten.mean.default: _MEAN, _aten.sum.default: _SUM}
_CASTS = (_aten.to.dtype, _aten.detach.default)


def assume_equal_selections(function: object, args: tuple[Any, ...]) -> None:
    """Lets a loss compare the sizes of two selections while it is traced."""
    names = (loss._opname for loss in _LOSSES)
    if getattr(function, "__name__", "") in names and len(args) > 1:
        for sizes in zip(args[0].shape, args[1].shape, strict=False):
            if all(map(has_free_unbacked_symbols, sizes)):
                torch._check(sizes[0] == sizes[1])


def mask_selections(graph: Graph) -> bool:
    """Returns whether anything was rewritten. The selections become dead."""
    rewriter = _Rewriter(graph)
    for node in list(graph.nodes):
        if node.op == "call_function":
            with graph.inserting_before(node):
                rewriter.visit(node)
    return rewriter.has_changed


def _value(node: Node) -> Any:
    return node.meta.get("val")


def _is_same(a: Any, b: Any) -> bool:
    """True if two arguments are one, or are computed alike from the same."""
    if isinstance(a, Node) and isinstance(b, Node):
        return a is b or (
            a.target == b.target
            and (_is_pointwise(a) or a.target is _aten.unsqueeze.default)
            and a.kwargs == b.kwargs
            and len(a.args) == len(b.args)
            and all(map(_is_same, a.args, b.args))
        )
    return bool(a == b)


def _is_pointwise(node: Node) -> bool:
    if not isinstance(node.target, torch._ops.OpOverload):
        return False
    return not node.target._schema.is_mutable and (
        torch.Tag.pointwise in node.target.tags
        or node.target in (*_CASTS, _aten.square.default)
    )


class _Rewriter:
    """Follows each selection to the sum or mean that ends it."""

    def __init__(self, graph: Graph) -> None:
        self._graph = graph
        self._origin: Node | None = None
        # Each selection has its tensor of all elements, and its mask.
        self._selections: dict[Node, tuple[Node, Node]] = {}
        self.has_changed = False

    def visit(self, node: Node) -> None:
        self._origin = node
        if node.target is _aten.index.Tensor:
            self._begin_indexed(node)
        elif node.target is _aten.masked_select.default:
            x, selector = node.all_input_nodes
            self._begin(node, x, selector, trailing=0)
        elif node.target is operator.getitem:
            self._visit_item(node)
        elif (mask := self._common_mask(node)) is None:
            return
        elif node.target in _REDUCTIONS and not node.kwargs:
            values, _ = self._selections[node.all_input_nodes[0]]
            self._end(node, values, mask, _REDUCTIONS[node.target])
        elif node.target in _LOSSES and not node.kwargs:
            self._visit_loss(node, mask)
        elif _is_pointwise(node):
            self._selections[node] = self._on_all(node, node.args), mask

    def _call(self, target: Callable[..., Any], *args: Any, **more: Any) -> Node:
        assert self._origin is not None
        node = self._graph.call_function(target, args, more)
        node.meta = dict(self._origin.meta)
        node.meta.pop("unbacked_bindings", None)
        values, keywords = map_arg((args, more), _value)
        node.meta["val"] = target(*values, **keywords)
        return node

    def _begin_indexed(self, node: Node) -> None:
        x, indices = node.args
        assert isinstance(x, Node) and isinstance(indices, list)
        *skipped, mask = indices
        if any(skipped) or not isinstance(mask, Node):
            return
        if _value(mask).dtype == torch.bool:
            used = len(skipped) + _value(mask).dim()
            self._begin(node, x, mask, _value(x).dim() - used)

    def _begin(self, node: Node, x: Node, mask: Node, trailing: int) -> None:
        if x in self._selections or mask in self._selections:
            return
        for _ in range(trailing):
            mask = self._call(_aten.unsqueeze.default, mask, -1)
        # What is left out may be NaN. One half is in the domain of every loss.
        filler = 0.5 if _value(x).is_floating_point() else True
        values = self._call(_aten.where.ScalarOther, mask, x, filler)
        self._selections[node] = values, mask

    def _common_mask(self, node: Node) -> Node | None:
        """Returns the mask if all operands are its selections, or numbers."""
        selected = [x for x in node.all_input_nodes if x in self._selections]
        if not selected or not all(
            x in self._selections or getattr(_value(x), "ndim", 0) == 0
            for x in node.all_input_nodes
        ):
            return None
        values, mask = self._selections[selected[0]]
        for other, other_mask in map(self._selections.__getitem__, selected):
            if _value(other).dim() != _value(values).dim() or not _is_same(
                mask, other_mask
            ):
                return None
        return mask

    def _on_all(self, node: Node, args: tuple[Any, ...]) -> Node:
        def all_of(x: Node) -> Node:
            return self._selections[x][0] if x in self._selections else x

        assert callable(node.target)
        return self._call(
            node.target, *map_arg(args, all_of), **map_arg(node.kwargs, all_of)
        )

    def _visit_item(self, node: Node) -> None:
        """A loss first broadcasts its operands, which it would do anyway."""
        source, index = node.args
        assert isinstance(source, Node)
        if source.target is _aten.broadcast_tensors.default:
            tensors: Any = source.args[0]
            if tensors[index] in self._selections and self._common_mask(source):
                self._selections[node] = self._selections[tensors[index]]

    def _visit_loss(self, node: Node, mask: Node) -> None:
        place = _LOSSES[node.target]
        args: list[Any] = [*node.args, *[None] * (place - len(node.args))]
        reduction = args[place] if len(args) > place else _MEAN
        args[place : place + 1] = [_NONE]
        values = self._on_all(node, tuple(args))
        if reduction == _NONE:
            self._selections[node] = values, mask
        else:
            self._end(node, values, mask, reduction)

    def _end(self, node: Node, values: Node, mask: Node, how: int) -> None:
        kept = self._call(_aten.where.ScalarOther, mask, values, 0)
        result = self._call(_aten.sum.default, kept)
        if how == _MEAN:
            ones = self._call(_aten.ones_like.default, kept)
            counted = self._call(_aten.where.ScalarOther, mask, ones, 0)
            count = self._call(_aten.sum.default, counted)
            result = self._call(_aten.div.Tensor, result, count)
        node.replace_all_uses_with(result)
        self.has_changed = True
