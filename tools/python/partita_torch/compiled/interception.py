# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Leads the calls of modules to a `Compiler`.

PyTorch calls a module's `_compiled_call_impl` in place of the module, if that
is set. `compile(module)` sets it to a `Marker` in the module and its layers.
While a decorated step runs, it is also set in the class `nn.Module`. In both
cases the outermost call is compiled, since its trace calls the inner modules
under `in_pytorch`.

A checkpoint calls its modules again in the backward pass, perhaps on another
thread or after the step. They must then run as they did in the forward pass, so
each marker remembers how its module has last run.
"""

import contextlib
import threading
import weakref
from collections.abc import Callable, Iterator
from typing import Any

import torch
from torch import nn

from ..exporting.torch_internals import (
    current_graph_task,
    dispatch_modes,
    has_function_transforms,
)
from ..workers.walker import ABSENT
from .compiler import Compiler
from .context import CONTEXT
from .finder import TRACING
from .reach import HOOKS
from .structure import has_products

_ATTRIBUTE = "_compiled_call_impl"


class Marker:
    """Takes the calls of one module."""

    __slots__ = "_module", "compiler", "latest"

    def __init__(self, module: nn.Module, compiler: Compiler | None) -> None:
        """Without a compiler, only decorated steps compile the module."""
        # A guard has the module's attributes, and must not keep it alive.
        self._module, self.compiler = weakref.ref(module), compiler
        self.latest: Compiler | None = None
        vars(module)[_ATTRIBUTE] = self

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return _call(self._module(), *args, **kwargs)

    def __reduce__(self) -> tuple[Any, ...]:
        """A copy or a pickle of the module is a plain module."""
        return type(None), ()


class _Steps(threading.local):
    # This is the compiler of the decorated step that this thread runs.
    compiler: Compiler | None = None


_STEPS = _Steps()
# This has an element for each decorated step that runs on any thread.
_RUNNING: list[Compiler] = []
_RUNNING_LOCK = threading.RLock()


@contextlib.contextmanager
def compiling_modules(compiler: Compiler) -> Iterator[None]:
    """Compiles the modules that this thread calls in the block."""
    outer = _STEPS.compiler
    try:
        _STEPS.compiler = compiler
        with _RUNNING_LOCK:
            _RUNNING.append(compiler)
            setattr(nn.Module, _ATTRIBUTE, _call)
        yield
    finally:
        _STEPS.compiler = outer
        with _RUNNING_LOCK:
            # Ctrl-C may have come before the step was listed.
            with contextlib.suppress(ValueError):
                _RUNNING.remove(compiler)
            if not _RUNNING:
                setattr(nn.Module, _ATTRIBUTE, None)


def _is_observed() -> bool:
    """True if a tracer or a transform must see each operator of the module."""
    with TRACING:
        return bool(
            torch.compiler.is_compiling()
            or torch.jit.is_tracing()
            or dispatch_modes()
            or has_function_transforms()
        )


def _compiler_for(module: nn.Module) -> Compiler | None:
    marker: Marker | None = vars(module).get(_ATTRIBUTE)
    if not CONTEXT.is_eager and current_graph_task() >= 0:
        return marker.latest if marker else None
    compiler = (marker and marker.compiler) or _STEPS.compiler
    if compiler and (
        CONTEXT.is_eager or not has_products(module) or _is_observed()
    ):
        compiler = None
    if marker or compiler:
        (marker or Marker(module, None)).latest = compiler
    return compiler


def _has_hooks(module: nn.Module) -> bool:
    source = torch.nn.modules.module
    return any(
        getattr(module, x) or getattr(source, f"_global{x}") for x in HOOKS
    )


def _call_with(
    module: nn.Module, forward: Callable[..., Any], args: Any, kwargs: Any
) -> Any:
    """Lets PyTorch run the module's hooks around another `forward`."""
    members = vars(module)
    own = members.get("forward", ABSENT)

    def restore() -> None:
        if members.get("forward") is once:
            del members["forward"]
            members.update({} if own is ABSENT else {"forward": own})

    def once(*args: Any, **kwargs: Any) -> Any:
        restore()
        return forward(*args, **kwargs)

    try:
        members["forward"] = once
        return module._call_impl(*args, **kwargs)
    finally:
        restore()


def _call(module: nn.Module, /, *args: Any, **kwargs: Any) -> Any:
    if torch.compiler.is_dynamo_compiling() or not (
        compiler := _compiler_for(module)
    ):
        return module._call_impl(*args, **kwargs)
    # This is what torch.compile has wrapped.
    plain = module._modules.get("_orig_mod", module.forward)

    def forward(*args: Any, **kwargs: Any) -> Any:
        if isinstance(plain, nn.Module):
            return plain(*args, **kwargs)
        return compiler.call(module, plain, args, kwargs)

    if _has_hooks(module):
        return _call_with(module, forward, args, kwargs)
    return forward(*args, **kwargs)
