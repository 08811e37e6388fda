# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Spares PyTorch's exporter work that it repeats, or that no graph needs.

None of this changes a result, so what a version of PyTorch lacks is passed over.
"""

import contextlib
import functools
import gc
import pkgutil
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock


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


# Each member has a function that makes its cheaper form.
_SHORTCUTS: dict[str, Callable[[Any], Any]] = {
    "torch.onnx._internal.exporter._registration.ONNXRegistry.from_torchlib": _once_in_process,
    "onnx_ir.schemas.OpSignature.from_op_schema": _once_by_operator,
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
        for name, shorten in _SHORTCUTS.items():
            with contextlib.suppress(ImportError, AttributeError):
                undo.enter_context(
                    mock.patch(name, shorten(pkgutil.resolve_name(name)))
                )
        yield
