# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Rewrites `x[mask]` as all of x, up to a masked sum, loss or assignment.

The size of a selection depends on the data, and a program's shapes are static.
So the operations on the rows of a selection run on all rows instead.
"""

import operator
from collections.abc import Callable
from typing import Any, NamedTuple

import torch
from torch.fx import Graph, Node
from torch.fx.experimental.symbolic_shapes import has_free_unbacked_symbols
from torch.fx.node import map_arg

from ..nodes import call_like
from ..torch_internals import OpOverload
from ..tracing.example_values import name_of
from ..tracing.masks import POINTWISE_LOSSES, is_static

_aten = torch.ops.aten
_NONE, _MEAN, _SUM = range(3)
_REDUCTIONS = {_aten.mean.default: _MEAN, _aten.sum.default: _SUM}
_ALSO_POINTWISE = ("contiguous", "detach", "dropout", "square", "to")
# These work along the axes that their second argument names.
_ALONG_AXES = (
    "amax",
    "amin",
    "argmax",
    "log_softmax",
    "logsumexp",
    "mean",
    "select",
    "softmax",
    "squeeze",
    "sum",
)


def mask_selections(graph: Graph) -> bool:
    """Returns whether anything was rewritten. The selections become dead."""
    rewriter = _Rewriter()
    for node in list(graph.nodes):
        if node.op == "call_function":
            rewriter.visit(node)
    return rewriter.has_changed


def _value(node: Node) -> Any:
    return node.meta.get("val")


def _is_same(a: Any, b: Any) -> bool:
    """True if two arguments are one, or are computed alike from the same."""
    if isinstance(a, Node) and isinstance(b, Node):
        return a is b or (
            a.target == b.target
            and (
                _is_pointwise(a)
                or name_of(a)
                in ("__and__", "__or__", "reshape", "unsqueeze", "view")
            )
            and name_of(a) != "dropout"
            and a.kwargs == b.kwargs
            and len(a.args) == len(b.args)
            and all(map(_is_same, a.args, b.args))
        )
    return bool(a == b)


def _is_pointwise(node: Node) -> bool:
    if not isinstance(node.target, OpOverload):
        return False
    return not node.target._schema.is_mutable and (
        torch.Tag.pointwise in node.target.tags
        or name_of(node) in _ALSO_POINTWISE
    )


def _arguments(node: Node) -> list[Any]:
    """Returns the positional arguments, with the defaults of those left out."""
    declared = [x for x in node.target._schema.arguments if not x.kwarg_only]
    return [*node.args, *(x.default_value for x in declared[len(node.args) :])]


class _Selection(NamedTuple):
    # This has all rows, the selected ones and the others.
    values: Node
    mask: Node
    # A row has so many dimensions, which follow those of the mask.
    trailing: int


class _Rewriter:
    """Follows each selection to the operation that ends it."""

    def __init__(self) -> None:
        self._origin: Node | None = None
        self._selections: dict[Any, _Selection] = {}
        self.has_changed = False

    def visit(self, node: Node) -> None:
        self._origin = node
        if node.target is _aten.index.Tensor:
            self._begin_indexed(node)
        elif node.target is _aten.masked_select.default:
            self._begin(node, *node.args, trailing=0)
        elif node.target is operator.getitem:
            self._visit_item(node)
        elif not self._selections.keys().isdisjoint(node.all_input_nodes):
            self._visit_user(node, name_of(node))

    def _visit_user(self, node: Node, name: str) -> None:
        first = (
            self._selections.get(node.args[0])
            if isinstance(node.args[0], Node)
            else None
        )
        if name in ("index_put", "index_put_"):
            self._visit_assignment(node)
        elif first and name in ("cross_entropy_loss", "nll_loss_nd"):
            self._visit_class_loss(node, first)
        elif first and name == "sym_size":
            self._visit_count(node, first)
        elif first and name in ("view", "reshape", "flatten"):
            if str(_value(node).shape) == str(_value(node.args[0]).shape):
                self._selections[node] = first
        elif first and name in ("linear", "layer_norm") and first.trailing:
            if all(is_static(_value(x)) for x in node.all_input_nodes[1:]):
                self._continue(node, first, node.args)
        elif (
            first
            and name in _ALONG_AXES
            and node.args[1:2] not in ((), (None,), ([],))
        ):
            self._visit_along_axes(node, first)
        elif (common := self._common(node)) is None:
            return
        elif node.target in _REDUCTIONS and not node.kwargs:
            self._end(node, common, _REDUCTIONS[node.target])
        elif node.target in POINTWISE_LOSSES and not node.kwargs:
            self._visit_loss(node, common)
        elif _is_pointwise(node):
            self._continue(node, common, node.args)
        elif (
            first
            and name in ("add_", "sub_", "mul_", "div_")
            and name_of(node.args[0]) == "index"
        ):
            # `x[mask] += y` changes a copy, which later nodes know by this one.
            if sum(name_of(x) != "sym_size" for x in node.args[0].users) == 1:
                node.target = getattr(
                    getattr(_aten, name[:-1]), node.target._overloadname
                )
                self._continue(node, common, node.args)

    def _call(
        self, target: Callable[..., Any], *args: Any, **more: Any
    ) -> Node:
        return call_like(self._origin, target, *args, **more)

    def _wide_mask(self, selection: _Selection) -> Node:
        mask = selection.mask
        for _ in range(selection.trailing):
            mask = self._call(_aten.unsqueeze.default, mask, -1)
        return mask

    def _filled(self, selection: _Selection, filler: float) -> Node:
        return self._call(
            _aten.where.ScalarOther,
            self._wide_mask(selection),
            selection.values,
            filler,
        )

    def _begin_indexed(self, node: Node) -> None:
        x, indices = node.args
        *skipped, mask = indices
        if any(skipped) or not isinstance(mask, Node):
            return
        if _value(mask).dtype == torch.bool:
            used = len(skipped) + _value(mask).dim()
            self._begin(node, x, mask, trailing=_value(x).dim() - used)

    def _begin(self, node: Node, x: Node, mask: Node, *, trailing: int) -> None:
        if is_static(_value(x)) and is_static(_value(mask)):
            # What is left out may be NaN. One half is in the domain of every loss.
            filler = 0.5 if _value(x).is_floating_point() else True
            values = self._filled(_Selection(x, mask, trailing), filler)
            self._selections[node] = _Selection(values, mask, trailing)

    def _common(self, node: Node) -> _Selection | None:
        """Returns an operand if all have its mask, or are the same for each row."""
        operands = {x: self._selections.get(x) for x in node.all_input_nodes}
        first = next(filter(None, operands.values()))
        for operand, other in operands.items():
            if other is None:
                fits = getattr(_value(operand), "ndim", 0) <= first.trailing
            else:
                fits = (
                    _value(other.values).dim() == _value(first.values).dim()
                    and other.trailing == first.trailing
                    and _is_same(first.mask, other.mask)
                )
            if not fits:
                return None
        return first

    def _on_all(self, node: Node, like: _Selection, args: Any) -> _Selection:
        def all_of(x: Node) -> Node:
            return self._selections[x].values if x in self._selections else x

        values = self._call(
            node.target, *map_arg(args, all_of), **map_arg(node.kwargs, all_of)
        )
        lost = _value(like.values).dim() - _value(values).dim()
        return _Selection(values, like.mask, like.trailing - lost)

    def _continue(self, node: Node, like: _Selection, args: Any) -> None:
        self._selections[node] = self._on_all(node, like, args)

    def _visit_item(self, node: Node) -> None:
        """A loss first broadcasts its operands, which it would do anyway."""
        source, index = node.args
        if source.target is _aten.broadcast_tensors.default:
            tensors: Any = source.args[0]
            if tensors[index] in self._selections and self._common(source):
                self._selections[node] = self._selections[tensors[index]]

    def _visit_along_axes(self, node: Node, selection: _Selection) -> None:
        x, axes, *rest = node.args
        rank, is_one = _value(x).dim(), isinstance(axes, int)
        from_end = [axis % rank - rank for axis in ([axes] if is_one else axes)]
        if min(from_end) >= -selection.trailing:
            self._continue(
                node, selection, (x, from_end[0] if is_one else from_end, *rest)
            )

    def _visit_count(self, node: Node, selection: _Selection) -> None:
        """Takes the number of rows from the mask, so that the selection can die."""
        source = node.args[0]
        bindings = source.meta.get("unbacked_bindings")
        if (
            not bindings
            or not node.users
            or not has_free_unbacked_symbols(_value(node))
        ):
            return
        mask = selection.mask
        if name_of(source) == "masked_select":
            mask = self._call(_aten.expand_as.default, mask, selection.values)
        node.target, node.args = (
            _aten.item.default,
            (self._call(_aten.sum.default, mask),),
        )
        node.meta["unbacked_bindings"] = dict.fromkeys(bindings, ())
        self.has_changed = True

    def _visit_loss(self, node: Node, like: _Selection) -> None:
        place, args = POINTWISE_LOSSES[node.target], _arguments(node)
        reduction, args[place] = args[place], _NONE
        self._end(node, self._on_all(node, like, args), reduction)

    def _visit_class_loss(self, node: Node, scores: _Selection) -> None:
        _, target, weight, reduction, ignored, *rest = _arguments(node)
        labels = self._selections.get(target)
        if (
            not labels
            or (scores.trailing, _value(target).dim()) != (1, 1)
            or not _is_same(scores.mask, labels.mask)
        ):
            return
        rows = self._call(_aten.flatten.using_ints, scores.values, 0, -2)
        numbers = self._call(
            _aten.flatten.using_ints, self._filled(labels, ignored)
        )
        loss = self._call(
            node.target, rows, numbers, weight, reduction, ignored, *rest
        )
        if reduction == _NONE:
            losses = self._call(_aten.reshape_as.default, loss, labels.values)
            self._selections[node] = labels._replace(values=losses)
        else:
            self._replace(node, loss)

    def _visit_assignment(self, node: Node) -> None:
        x, (*skipped, mask), value, accumulates = _arguments(node)
        rows = self._selections.get(value)
        if (
            not rows
            or accumulates
            or any(skipped)
            or x in self._selections
            or not _is_same(mask, rows.mask)
        ):
            return
        if _value(x).dim() != len(skipped) + _value(mask).dim() + rows.trailing:
            return
        merged = self._call(
            _aten.where.self, self._wide_mask(rows), rows.values, x
        )
        if name_of(node) == "index_put":
            self._replace(node, merged)
        else:
            node.target, node.args, self.has_changed = (
                _aten.copy_.default,
                (x, merged),
                True,
            )

    def _end(self, node: Node, selection: _Selection, how: int) -> None:
        if how == _NONE:
            self._selections[node] = selection
            return
        kept = self._filled(selection, 0)
        result = self._call(_aten.sum.default, kept)
        if how == _MEAN:
            ones = selection._replace(
                values=self._call(_aten.ones_like.default, kept)
            )
            count = self._call(_aten.sum.default, self._filled(ones, 0))
            result = self._call(_aten.div.Tensor, result, count)
        self._replace(node, result)

    def _replace(self, node: Node, result: Node) -> None:
        node.replace_all_uses_with(result)
        self.has_changed = True
