# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Identifies the code and the settings that translate a trace in this process.

The sources count by their content. What a script has patched or registered in
them has no source to read, and so raises `OpaqueError`.
"""

import functools
import importlib
import os
import re
import sys
import time
import types
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import onnx
import sympy  # type: ignore[import-untyped]
import torch

from ...digests import digest_of
from ..torch_internals import (
    TRANSLATING_PACKAGES,
    TRANSLATING_SETTINGS,
    decomposition_table,
    dispatch_modes,
    function_modes,
    kernels_from_python,
    registered_translations,
)
from .programs import OpaqueError

_OWN = __name__.partition(".")[0]
_LIBRARIES = *TRANSLATING_PACKAGES, "onnxscript", "onnx_ir"
# Decompositions call the functions of these modules, and the classes of the first.
_CALLED = "torch", "torch.functional", "torch.nn.functional"
# The packages above define or import functions of these.
_KNOWN = sys.stdlib_module_names | {
    _OWN,
    *("google", "ml_dtypes", "mpmath", "nanobind", "numpy", "onnx", "onnx_ir"),
    *("onnxscript", "sympy", "torch", "torchgen", "typing_extensions"),
}
# A kernel for one of these dispatch keys runs in a decomposition.
_DECOMPOSING_KERNEL = re.compile(
    r"aten/.*/(|Composite\w*|Autograd\w*|Functionalize)"
)


def digest_of_translator() -> str:
    if dispatch_modes() or any(
        map(_DECOMPOSING_KERNEL.fullmatch, kernels_from_python)
    ):
        raise OpaqueError
    homes = {home for each in _functions() for home in _homes_of(each)}
    if not all(map(_is_known, homes)):
        raise OpaqueError
    # Partita itself patches PyTorch for some calls, such as those on GPUs.
    own = sorted(each for each in homes if each.startswith(f"{_OWN}.devices"))
    return digest_of([_digest_of_sources(), repr([own, *_settings()])])


def _is_known(module: str) -> bool:
    return module.partition(".")[0] in _KNOWN or module.startswith(
        "namedtuple_"
    )


def _start_of_process() -> float:
    ticks = Path("/proc/self/stat").read_text().rpartition(")")[2].split()[19]
    boot = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)
    return boot + int(ticks) / os.sysconf("SC_CLK_TCK")


def _sources() -> Iterator[Path]:
    for package in *_LIBRARIES, _OWN:
        top, *inner = package.split(".")
        place = Path(str(sys.modules[top].__file__)).parent.joinpath(*inner)
        yield from sorted(place.rglob("*.py")) or [place.with_suffix(".py")]


@functools.cache
def _digest_of_sources() -> str:
    versions = sys.version, onnx.__version__, sympy.__version__
    parts: list[Any] = [repr((versions, torch.__version__))]
    parts.append(str(torch.version.git_version))
    try:
        start = _start_of_process()
        for each in _sources():
            parts.append(digest_of([each.read_bytes()]))
            # The process may run what the file held before.
            if each.stat().st_ctime > start:
                raise OpaqueError
    except OSError as error:
        raise OpaqueError from error
    return digest_of(parts)


def _settings() -> Iterator[object]:
    backends = torch.backends
    yield torch.get_default_dtype(), torch.get_default_device()
    for kind in "cpu", "cuda":
        yield torch.is_autocast_enabled(kind), torch.get_autocast_dtype(kind)
    yield torch.are_deterministic_algorithms_enabled(), backends.mkldnn.enabled
    yield backends.cuda.flash_sdp_enabled(), backends.cuda.math_sdp_enabled()
    yield [type(each).__name__ for each in function_modes()]
    for each in TRANSLATING_SETTINGS:
        # The others are paths and lists for Dynamo, which does not run.
        values = importlib.import_module(each).get_config_copy().items()
        yield [(k, x) for k, x in values if isinstance(x, int)]
    prefixes = "TORCH_ONNX", "TORCHLIB", "ONNX"
    yield sorted(x for x in os.environ.items() if x[0].startswith(prefixes))


def _functions() -> Iterator[Any]:
    """Yields all that a script could have replaced, or added to."""
    yield from function_modes()
    yield from registered_translations()
    for operator, function in decomposition_table.items():
        if getattr(operator, "namespace", "") in ("aten", "prims"):
            yield function
    for name in torch.ops.aten:
        packet = getattr(torch.ops.aten, name)
        for overload in packet:
            yield from getattr(packet, overload).py_kernels.values()
    prefixes = tuple(f"{each}." for each in (*_LIBRARIES, f"{_OWN}.exporting"))
    for name, module in list(sys.modules.items()):
        if name in _CALLED or f"{name}.".startswith(prefixes):
            for each in list(getattr(module, "__dict__", {}).values()):
                is_class = issubclass(type(each), type)
                if is_class and (name == "torch" or each.__module__ == name):
                    yield from vars(each).values()
                yield each


def _homes_of(value: Any) -> Iterator[str]:
    """Names the modules whose code a call of `value` begins with."""
    kind = type(value)
    if kind in (staticmethod, classmethod, types.MethodType):
        yield from _homes_of(value.__func__)
    elif kind is functools.partial:
        yield from _homes_of(value.func)
    elif issubclass(kind, mock.NonCallableMock):
        raise OpaqueError
    elif callable(value) and not issubclass(kind, type):
        # A wrapper takes over the __module__ of a function, but not its globals.
        is_function = kind is types.FunctionType
        yield (
            value.__globals__.get("__name__", "")
            if is_function
            else kind.__module__
        )
        yield from _homes_of(getattr(value, "__dict__", {}).get("__wrapped__"))
