# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Defines `partita_torch.compile`. Nothing is compiled until a module is called."""

import functools
import types
from collections.abc import Callable
from typing import Any

from torch import nn

from ..errors import InputError
from ..exporting.torch_internals import require_internals
from .compiler import Compiler
from .interception import Marker, compiling_modules
from .options import Options


class CompiledStep:
    """Wraps a function, and compiles the outermost modules that it calls."""

    __wrapped__: Callable[..., Any]

    def __init__(
        self, function: Callable[..., Any], compiler: Compiler
    ) -> None:
        functools.update_wrapper(self, function, updated=())
        self._compiler = compiler

    @property
    def compilations(self) -> int:
        """How many functions the step's modules have needed so far."""
        return self._compiler.compilations

    def close(self) -> None:
        """Frees the functions' threads and memory, until the next call."""
        self._compiler.close()

    def __get__(self, owner: Any, _class: Any = None) -> Any:
        return self if owner is None else types.MethodType(self, owner)

    def __deepcopy__(self, _memo: Any) -> "CompiledStep":
        return self

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        with compiling_modules(self._compiler):
            return self.__wrapped__(*args, **kwargs)


def compile(
    function: nn.Module | Callable[..., Any] | None = None,
    *,
    rehearse: bool = True,
    max_compilations: int = 16,
    strict: bool | None = None,
    **options: Any,
) -> Any:
    """Compiles the forward and backward passes of a module.

    The passes run in this process, on the script's own tensors. The loss, the
    optimizer and the loop stay PyTorch's, and so does a wrapper such as DDP.
    The first call of a module traces and compiles it. So does a later call with
    other shapes, modes or settings.

    Args:
        function: A module, which is returned itself. Or a function, such as a
            training step: the result runs it in Python, and compiles the
            outermost modules that it calls. That result has the number
            `compilations`, and a method `close` that frees their memory.
            Without this argument, the result is a decorator.
        rehearse: False skips the comparison of the first call with eager PyTorch.
        max_compilations: The limit for each module. Further kinds of calls run
            in PyTorch, with a warning.
        strict: True refuses what cannot be compiled, instead of leaving it to
            PyTorch with a warning. It is the default with a plan, as of `ranks=2`.
        options: The flags of `partita compile` for plans and kernels, with
            underscores: `ranks=2`, `layout="tp=4"`, `precision="bf16"`.

    Raises:
        InputError: An option cannot be used. Under `strict`, a call raises this
            if it cannot be compiled, and then has changed nothing.
    """
    if function is None:
        return functools.partial(
            compile,
            rehearse=rehearse,
            max_compilations=max_compilations,
            strict=strict,
            **options,
        )
    if not callable(function):
        raise InputError(
            f"compile() got a {type(function).__name__}, expected a module or "
            "a function"
        )
    require_internals()
    compiler = Compiler(Options.of(options, rehearse, max_compilations, strict))
    if not isinstance(function, nn.Module):
        return CompiledStep(function, compiler)
    for layer in function.modules():
        if isinstance(layer, nn.DataParallel) and len(layer.device_ids) > 1:
            raise InputError(
                "DataParallel copies the module in each call; compile its "
                ".module with ranks="
            )
    for layer in function.modules():
        Marker(layer, compiler)
    return function
