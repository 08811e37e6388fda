# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Marks the nodes that are to stay in fp32, as without autocast."""

import contextlib
import sys
import weakref
from collections.abc import Iterator
from typing import Any
from unittest import mock

import onnx_ir as ir
import torch
import torch.fx.traceback

from ..nodes import fx_name

_KEY = "partita.autocast"
# Only these operators lose accuracy by a run's precision.
_PRODUCTS = "Conv ConvTranspose Einsum Gemm GRU LSTM MatMul RNN".split()


class _Regions:
    """Stands in for entering and leaving torch.autocast.

    PyTorch wraps each region into one node, whose contents lose their
    annotations. So a region that is off is not entered, and those around it
    are left for as long as it lasts.
    """

    def __init__(self) -> None:
        self._init = torch.autocast.__init__
        self._enter = torch.autocast.__enter__
        self._exit = torch.autocast.__exit__
        self._requested: weakref.WeakSet[Any] = weakref.WeakSet()
        self._open: list[contextlib.ExitStack] = []
        self._entered: list[Any] = []

    def create(
        self,
        region: Any,
        device_type: str,
        dtype: torch.dtype | None = None,
        enabled: bool = True,
        cache_enabled: bool | None = None,
    ) -> None:
        self._init(region, device_type, dtype, enabled, cache_enabled)
        # PyTorch itself disables a region for CUDA where there is no GPU.
        if enabled:
            self._requested.add(region)

    def enter(self, region: Any) -> Any:
        is_on = region._enabled or region in self._requested
        is_on = is_on and region.fast_dtype != torch.float32
        undo = contextlib.ExitStack()
        undo.callback(self._switch_to, list(self._entered))
        self._switch_to([*self._entered, region] if is_on else [])
        mark = {_KEY: "on" if is_on else "off"}
        # In the other order, PyTorch 2.11 keeps the mark after the region.
        undo.enter_context(torch.fx.traceback.annotate(mark))
        undo.enter_context(torch.fx.traceback.preserve_node_meta())
        self._open.append(undo)
        return region

    def leave(self) -> None:
        self._open.pop().close()

    def _switch_to(self, regions: list[Any]) -> None:
        while self._entered != regions[: len(self._entered)]:
            self._exit(self._entered.pop(), None, None, None)
        for region in regions[len(self._entered) :]:
            self._enter(region)
            self._entered.append(region)


@contextlib.contextmanager
def annotating_autocast(module: torch.nn.Module) -> Iterator[None]:
    """Annotates the FX nodes that are traced in the block."""
    regions = _Regions()
    with contextlib.ExitStack() as patches:
        patches.enter_context(
            mock.patch.multiple(
                torch.autocast,
                __init__=lambda *args, **more: regions.create(*args, **more),
                __enter__=lambda region: regions.enter(region),
                __exit__=lambda *_: regions.leave(),
            )
        )
        # transformers switches autocast off only where it finds it on.
        for name in {type(each).__module__ for each in module.modules()}:
            source = sys.modules.get(name)
            if name.startswith("transformers") and (
                "maybe_autocast" in getattr(source, "__dict__", ())
            ):
                patches.enter_context(
                    mock.patch.object(source, "maybe_autocast", torch.autocast)
                )
        yield


@contextlib.contextmanager
def outside_of_autocast() -> Iterator[None]:
    """Annotates the FX nodes of the block that lie in no region of their own."""
    with (
        torch.fx.traceback.annotate({_KEY: "outside"}),
        torch.fx.traceback.preserve_node_meta(),
    ):
        yield


def mark_autocast(
    graph: ir.Graph, source: torch.fx.Graph, traced: torch.fx.Graph
) -> None:
    """Copies the annotations to the ONNX nodes made from `source`.

    That is the decomposition of `traced`, which still has the regions.
    """
    marks = {
        node.name: node.meta.get("custom", {}).get(_KEY)
        for node in source.nodes
    }
    has_region = "on" in marks.values() or any(
        node.target is torch.ops.higher_order.wrap_with_autocast
        for node in traced.nodes
    )
    for node in graph:
        mark = marks.get(fx_name(node))
        is_outside = mark == "outside" and node.op_type in _PRODUCTS
        is_off = mark == "off" and node.op_type != "Constant"
        if is_off or (is_outside and has_region):
            node.metadata_props[_KEY] = "off"
