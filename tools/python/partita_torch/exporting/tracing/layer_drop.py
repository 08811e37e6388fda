# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Traces LayerDrop, where a random number decides whether a layer is called.

The graph always computes the layer, and the draw chooses between its result and
its input. That is right only if skipping does nothing else, which the tracer
proves by comparing two further calls of the step.
"""

import contextlib
import enum
import operator
from collections.abc import Iterator
from typing import Any
from unittest import mock

import torch

from ..failures import NoLayerDropError
from ..lessons import Lessons
from ..source_lines import at_caller
from ..torch_internals import tree_leaves
from .example_values import ExampleValues, name_of


class Dropping(enum.Enum):
    BY_DRAW = enum.auto()
    # The model's own code skips every layer.
    SKIPPING = enum.auto()
    # The model calls every layer, and gets its input back.
    BYPASSING = enum.auto()


class LayerDrop:
    def __init__(
        self, values: ExampleValues, lessons: Lessons, how: Dropping
    ) -> None:
        self._values, self._lessons, self._how = values, lessons, how
        self._answers: dict[int, tuple[object, bool]] = {}
        # This tells whether the layer that is called next counts.
        self._keeps: torch.Tensor | None = None
        self._side_results: list[torch.Tensor] = []
        self._patches = contextlib.ExitStack()

    @contextlib.contextmanager
    def tracing(self) -> Iterator[None]:
        with self._patches:
            yield
        if self._keeps is not None:
            raise NoLayerDropError

    def decide(self, condition: Any) -> bool:
        if id(condition) in self._answers:
            return self._answers[id(condition)][1]
        if self._keeps is not None:
            raise NoLayerDropError
        self._lessons.steering_draw = at_caller()
        node = self._values.node_of(condition)
        is_high = name_of(node) in ("gt", "ge") or node.target in (
            operator.gt,
            operator.ge,
        )
        answer = is_high != self._lessons.keeps_on_low_draws
        if self._how is Dropping.SKIPPING:
            answer = not answer
        else:
            drawn = (
                condition.bool().reshape(())
                if torch.is_tensor(condition)
                else torch.scalar_tensor(condition, dtype=torch.bool)
            )
            self._keeps = drawn if answer else ~drawn
            self._patches.enter_context(
                mock.patch.object(
                    torch.nn.Module,
                    "_call_impl",
                    lambda *args, **kwargs: self._call(*args, **kwargs),
                )
            )
        self._answers[id(condition)] = condition, answer
        return answer

    def _call(
        self, layer: torch.nn.Module, /, *args: Any, **kwargs: Any
    ) -> Any:
        self._patches.close()
        keeps, self._keeps = self._keeps, None
        given = [x for x in tree_leaves((args, kwargs)) if torch.is_tensor(x)]
        if not given or any(x is y for x in given for y in self._side_results):
            raise NoLayerDropError
        widths = self._lessons.dropped_layers
        if self._how is Dropping.BYPASSING:
            return (
                (given[0], *[None] * (widths[layer] - 1))
                if widths[layer]
                else given[0]
            )

        before = given[0].clone()
        result = layer._call_impl(*args, **kwargs)
        widths[layer] = len(result) if isinstance(result, tuple) else 0
        after, *rest = result if widths[layer] else [result]
        if not torch.is_tensor(after) or after.shape != before.shape:
            raise NoLayerDropError
        self._side_results += [
            x for x in tree_leaves(rest) if not any(x is y for y in given)
        ]
        chosen = torch.where(keeps, after, before)
        return (chosen, *rest) if widths[layer] else chosen
