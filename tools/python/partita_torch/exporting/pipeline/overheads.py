# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Spares PyTorch's exporter work that it repeats, or that no graph needs.

None of this changes a result, but each shortcut relies on how PyTorch works
inside. So an untested version gets none.
"""

import contextlib
import functools
import gc
import pkgutil
import sys
import types
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch
from torch.fx.experimental.proxy_tensor import get_proxy_mode

from ..torch_internals import HigherOrderOperator, OpOverload
from ..versions import CORE, untested


@functools.cache
def _once_in_process(function: Callable[..., Any]) -> Any:
    return staticmethod(functools.cache(function))


def _once_by_operator(signature_of: Callable[[Any], Any]) -> Any:
    known = {}

    def cached(schema: Any) -> Any:
        key = schema.domain, schema.name, schema.since_version
        if key not in known:
            known[key] = signature_of(schema)
        return known[key]

    return staticmethod(cached)


def _without_parsing(list_functions: Callable[[], Any]) -> Any:
    """The list parses the sources of 500 functions, only to learn their domains."""

    def run() -> Any:
        brief = property(lambda x: types.SimpleNamespace(domain=x.opset.domain))
        with mock.patch("onnxscript.TracedOnnxFunction.function_ir", brief):
            return list_functions()

    return run


def _once_by_stack(captured: Any) -> Any:
    """Each node gets a stack trace, and repeated blocks have the same ones."""
    known: dict[object, Any] = {}

    def extract() -> Any:
        frame, places = sys._getframe().f_back, []
        while frame:
            places.append((id(frame.f_code), frame.f_lasti))
            frame = frame.f_back
        key = tuple(places)
        if key not in known:
            stack = captured.extract(skip=1)
            summary = functools.cache(stack.summary)
            known[key] = types.SimpleNamespace(summary=summary)
        return known[key]

    return types.SimpleNamespace(extract=extract)


def _promoting_only(run_node: Callable[..., Any]) -> Any:
    """Type promotion runs every node again, although most have no rule."""
    get_type_promotion_rule = pkgutil.resolve_name(
        "torch.onnx._internal.fx.passes.type_promotion.get_type_promotion_rule"
    )

    def run(interpreter: Any, node: torch.fx.Node) -> Any:
        if (
            node.op == "call_function"
            and "val" in node.meta
            and not get_type_promotion_rule(
                node, interpreter.type_promotion_table
            )
        ):
            return node.meta["val"]
        return run_node(interpreter, node)

    return run


def _is_plain(graph: torch.fx.Graph) -> bool:
    """Tells whether all sizes are known, and only temporaries are written or returned."""

    def storage_of(node: torch.fx.Node) -> object:
        value = node.meta.get("val")
        return (
            value.untyped_storage() if isinstance(value, torch.Tensor) else None
        )

    touched = graph.output_node().all_input_nodes
    for node in graph.nodes:
        if node.meta.get("unbacked_bindings") or isinstance(
            node.target, HigherOrderOperator
        ):
            return False
        if (
            isinstance(node.target, OpOverload)
            and node.target._schema.is_mutable
        ):
            touched.append(node)
    given = {
        storage_of(x)
        for x in graph.nodes
        if x.op in ("placeholder", "get_attr")
    }
    return (given | {None}).isdisjoint(map(storage_of, touched))


def _without_dry_run(run: Callable[..., Any]) -> Any:
    """Before PyTorch decomposes a graph, it runs it to see which inputs are written."""

    def run_if_needed(interpreter: Any, *args: Any, **kwargs: Any) -> Any:
        graph = interpreter.graph
        if get_proxy_mode() or not _is_plain(graph):
            return run(interpreter, *args, **kwargs)
        results = (x.meta["val"] for x in graph.output_node().args[0])
        return tuple(
            torch.empty(x.shape, dtype=x.dtype, device=x.device)
            for x in results
        )

    return run_if_needed


# Each member has a function that makes its cheaper form.
SHORTCUTS: dict[str, Callable[[Any], Any]] = {
    "torch.onnx._internal.exporter._registration.ONNXRegistry.from_torchlib": _once_in_process,
    "torch.onnx._internal.exporter._registration.onnxscript_apis.get_torchlib_ops": _without_parsing,
    "onnx_ir.schemas.OpSignature.from_op_schema": _once_by_operator,
    "torch.fx.proxy.CapturedTraceback": _once_by_stack,
    "torch.onnx._internal.fx.passes.type_promotion._TypePromotionInterpreter.run_node": _promoting_only,
    "torch.fx.experimental.symbolic_shapes.PropagateUnbackedSymInts.run": _without_dry_run,
    "torch._export.utils._materialize_cpp_cia_ops": functools.cache,
    "torch._export.utils._DISABLE_ATEN_TO_ASSERTION_PASS": lambda _: True,
    "torch.fx._lazy_graph_module._use_lazy_graph_module_flag": lambda _: True,
    "torch.fx.experimental.proxy_tensor._extract_tensor_metadata": lambda plain: (
        functools.partial(plain, include_contiguity=False)
    ),
}


@contextlib.contextmanager
def without_overheads() -> Iterator[None]:
    with contextlib.ExitStack() as undo:
        # A trace makes millions of objects that stay, and each collection would
        # visit them again.
        if gc.isenabled():
            gc.disable()
            undo.callback(gc.enable)
        shortcuts = {} if untested(*CORE) else SHORTCUTS
        for name, shorten in shortcuts.items():
            # A version within the range may lack a name.
            with contextlib.suppress(ImportError, AttributeError):
                undo.enter_context(
                    mock.patch(name, shorten(pkgutil.resolve_name(name)))
                )
        yield
