# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Lets a trace follow its example, and has the program check that in each step.

Conditions are kept element-wise as far as possible. The program can then name the
sample that breaks one, and check it in shards and micro-batches.
"""

import operator
from collections.abc import Iterator
from typing import Any

import numpy as np
import torch
from torch.fx import Node

from .example_values import ExampleValues, Origin, hint, name_of
from ..failures import FixedBatchError
from ..operators import assume
from ..source_lines import at_caller

# Each of these has the given result only if all elements of its operands have.
_UNANIMOUS = {
    **dict.fromkeys(
        ("all", "_is_all_true", "logical_and", "bitwise_and", "__and__"), True
    ),
    **dict.fromkeys(("any", "logical_or", "bitwise_or", "__or__"), False),
}
# An input with so few integers for a sample, such as a grid, describes sizes.
_MOST_SIZES = 8


def literal(array: Any, like: torch.Tensor) -> torch.Tensor:
    """Returns a constant of the trace, on the device of `like`."""
    return torch.tensor(np.array(array), device=like.device)


class Assumptions:
    def __init__(self, values: ExampleValues, batch: Any) -> None:
        self.values, self.batch = values, batch
        # The trace has to return these, so that they stay in it.
        self.checks: list[torch.Tensor] = []

    def require(self, condition: torch.Tensor, claim: str) -> None:
        self.checks.append(assume(condition, f"that {claim}{at_caller()}"))

    def need_fixed_batch(self) -> None:
        if not isinstance(self.batch, int):
            raise FixedBatchError

    def decide(self, condition: Any) -> bool:
        """Returns the example's answer for a tensor or a symbol."""
        answer = bool(self.values.array(condition))
        if self.values.origin(condition):
            node = self.values.node_of(condition)
            parts = list(self._parts(node, answer))
            if not parts and not torch.is_tensor(condition):
                condition = torch.scalar_tensor(condition, dtype=torch.bool)
            for each in parts or [_has_truth(condition, answer)]:
                self.require(each, f"the condition is {answer}")
        return answer

    def can_pin(self, tensor: torch.Tensor) -> bool:
        """False if the example already shows that the values will not stay."""
        origin = self.values.origin(tensor)
        if origin & (Origin.WEIGHT | Origin.DRAW | Origin.UNKNOWN):
            return False
        if origin & Origin.FLOAT_INPUT and tensor.is_floating_point():
            return False
        if not origin & (
            Origin.INTEGER_INPUT | Origin.FLOAT_INPUT
        ) or self._roots(tensor):
            return True
        array = self.values.array(tensor)
        return array.shape[:1] != (hint(self.batch),) or _has_equal_rows(array)

    def pin(self, tensor: torch.Tensor) -> Any:
        """Returns the example's values, which from now on count as constants."""
        values = self.values
        if values.origin(tensor) & Origin.DATA:
            self.need_fixed_batch()
        for node, place in self._roots(tensor):
            self._require_values(values.tensor_at(node, place))
            values.pinned.add(node)
        if values.origin(tensor):
            self._require_values(tensor)
            if not values.first_write(node := values.node_of(tensor)):
                values.pinned.add(node)
        return values.array(tensor)

    def _require_values(self, tensor: torch.Tensor) -> None:
        array = self.values.array(tensor)
        subject = "the value is"
        while array.ndim and array.size and _has_equal_rows(array):
            array, subject = array[0], "each entry is"
        shown = (
            array.tolist() if array.size <= _MOST_SIZES else "as in the example"
        )
        self.require(tensor == literal(array, tensor), f"{subject} {shown}")

    def _roots(self, tensor: torch.Tensor) -> list[tuple[Node, Node]]:
        """Returns earlier tensors that fix this one, each with a place to read it.

        One check of these serves all that is computed from them, even across
        the samples.
        """
        values = self.values
        node = values.node_of(tensor)
        origins = {
            x: y
            for x, y in values.origins(node).items()
            if y is not Origin.BATCH_SIZE
        }
        if all(
            origin is Origin.INTEGER_INPUT and self._holds_sizes(x)
            for x, origin in origins.items()
        ):
            return [(x, min(x.users)) for x in origins if x.users]
        if first := values.first_write(node):
            earlier = set(values.pinned)
            values.pinned.add(first[0])
            suffices = not values.origin(tensor)
            values.pinned = earlier
            if suffices and _has_equal_rows(
                values.array(values.tensor_at(*first))
            ):
                return [first]
        return []

    def _holds_sizes(self, node: Node) -> bool:
        sizes = node.meta["val"].shape[1:]
        return (
            bool(sizes)
            and sizes.numel() <= _MOST_SIZES
            and _has_equal_rows(self.values.array(node))
        )

    def _parts(self, node: Node, truth: bool) -> Iterator[torch.Tensor]:
        """Yields conditions that together say the same, if there are any."""
        name, operands = name_of(node), node.all_input_nodes
        if not operands or self.values.first_write(node):
            return
        is_negation = (
            name in ("logical_not", "bitwise_not")
            and node.meta["val"].dtype == torch.bool
        )
        is_logical = name in _UNANIMOUS and node.meta["val"].dtype == torch.bool
        if (
            is_negation
            or name == "item"
            or (is_logical and _UNANIMOUS[name] == truth)
        ):
            truth ^= is_negation
            for each in operands:
                parts = list(self._parts(each, truth))
                yield from parts or [
                    _has_truth(self.values.tensor_at(each, node), truth)
                ]
        elif name in ("all", "any") and len(node.args) == 1 and not node.kwargs:
            # Micro-batches can accumulate a sum, but no maximum.
            witnesses = _has_truth(
                self.values.tensor_at(operands[0], node), truth
            )
            yield witnesses.float().sum() > 0
        elif name in ("lt", "le", "gt", "ge") and len(operands) == 1:
            extreme, is_upper_bound = operands[0], name.startswith("l") == truth
            if (
                name_of(extreme) == ("max" if is_upper_bound else "min")
                and len(extreme.args) == 1
                and not self.values.first_write(extreme)
            ):
                elements = self.values.tensor_at(extreme.args[0], extreme)
                yield _has_truth(
                    getattr(operator, name)(elements, node.args[1]), truth
                )


def _has_truth(tensor: torch.Tensor, truth: bool) -> torch.Tensor:
    return tensor.bool() if truth else ~tensor.bool()


def _has_equal_rows(array: Any) -> bool:
    return bool(array.ndim == 0 or (array == array[:1]).all())
