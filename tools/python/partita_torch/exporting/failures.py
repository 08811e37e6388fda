# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the cause of a failed export, and what the user can do about it."""

import contextlib
import re
import traceback
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch

from ..errors import InputError, summary
from .snapshot import untouched
from .torch_internals import FakeTensorMode, tree_map_only

_LIBRARIES = Path(torch.__file__).parent, Path(__file__).parents[1]
# These errors say that a tensor has no values, which is no fault of the inputs.
_NEEDS_VALUES = (
    "DataDependent|DynamicOutputShape|UnsupportedOperator|[Ff]ake ?[Tt]ensor"
    "|tensor subclass|meta tensor"
)


class NoLayerDropError(Exception):
    """A draw steers Python, and not as LayerDrop does."""


class FixedBatchError(Exception):
    """The step works at the example's batch size only."""


@contextlib.contextmanager
def explaining_trace(
    module: torch.nn.Module, args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Iterator[None]:
    """Turns an error of torch.export into an InputError."""
    try:
        yield
    except (InputError, NoLayerDropError):
        raise
    except Exception as error:
        cause = _trace_failure(error)
        if not isinstance(error, FixedBatchError):
            cause = _eager_failure(module, args, kwargs) or cause
        raise _refusal(module, cause) from error


@contextlib.contextmanager
def explaining_translation(
    module: torch.nn.Module, program: torch.export.ExportedProgram
) -> Iterator[None]:
    """Turns an error of the translation of `program` into an InputError."""
    try:
        yield
    except Exception as error:
        raise _refusal(module, _translation_failure(error, program)) from error


def steered_by_draw(module: torch.nn.Module, place: str) -> InputError:
    remedy = "compute both sides and choose with torch.where"
    if re.search("drop|skip", place):
        remedy += ", or set the model's layerdrop to 0"
    return _refusal(
        module,
        f"a branch depends on a random tensor's values{place}, and does more than to skip one layer; {remedy}",
    )


def _refusal(module: torch.nn.Module, cause: str) -> InputError:
    return InputError(f"PyTorch cannot export {module._get_name()}: {cause}")


def _root(error: BaseException) -> BaseException:
    while error.__cause__:
        error = error.__cause__
    return error


def _sentence(error: BaseException) -> str:
    return summary(_root(error)).rstrip(".!")


def _place(frames: list[tuple[str, object, str | None]]) -> str:
    """Shows the innermost line that is not PyTorch's or this package's."""
    for file, number, line in reversed(frames):
        is_library = any(map(Path(file).is_relative_to, _LIBRARIES))
        if not is_library and not file.endswith(("contextlib.py", ">")):
            return f" at {file}:{number}" + (f" (`{line}`)" if line else "")
    return ""


def _raised_at(error: BaseException) -> str:
    frames = traceback.extract_tb(_root(error).__traceback__)
    return _place([(each.filename, each.lineno, each.line) for each in frames])


def _eager_failure(
    module: torch.nn.Module, args: tuple[Any, ...], kwargs: dict[str, Any]
) -> str | None:
    """Runs the module without tracing, on tensors that have only shapes.

    The real sizes may be far more than this host can compute or hold.
    """
    mode = FakeTensorMode(allow_non_fake_inputs=True)
    state = dict(module.named_parameters()) | dict(module.named_buffers())
    fakes = tree_map_only(torch.Tensor, mode.from_tensor, (state, args, kwargs))
    try:
        with untouched(module), mode:
            torch.func.functional_call(module, *fakes)
    except InputError:
        raise
    except Exception as error:
        if re.search(_NEEDS_VALUES, repr(_root(error))):
            return None
        return (
            f"forward() fails on the example inputs{_raised_at(error)}: "
            f"{_sentence(error)}; check their shapes and types"
        )
    return None


def _trace_failure(error: BaseException) -> str:
    place, text = _raised_at(error), str(_root(error))
    if "DataDependent" in type(_root(error)).__name__:
        return (
            f"a branch or a shape depends on a tensor's values{place}, which "
            "change from step to step; compute both sides and choose with "
            "torch.where or a mask"
        )
    if "TensorWrapper" in text:
        return (
            f"torch.func cannot be traced{place}; take the derivative with "
            "torch.autograd.grad(..., create_graph=True)"
        )
    if isinstance(error, FixedBatchError) or re.search(
        "Constraints violated|specialized|0/1 specializ", text
    ):
        return (
            "forward() works at the example's batch size only, as with len(x) "
            "or a loop over the samples; use x.shape[0], or fix the size with "
            "dynamic_batch=False (partita-torch export --batch N)"
        )
    return (
        f"torch.export cannot trace forward(){place}: "
        f"{_sentence(error)}; write this with PyTorch's tensor operations"
    )


def _failing_node(error: BaseException | None) -> str:
    while error:
        if found := re.search(
            r"(?:node|executing) %.*?target=torch\.ops\.(\w+\.\w+)", str(error)
        ):
            return f" for {found[1]}"
        error = error.__cause__
    return ""


def _translation_failure(
    error: BaseException, program: torch.export.ExportedProgram
) -> str:
    missing = re.search(
        r"No ONNX function found for <\w+\(op='([\w.]+)'", str(_root(error))
    )
    if not missing:
        remedy = "spell that operation in another way"
        # PyTorch calls a dynamic size s0, s1 and so on.
        if re.search(r"\bs\d+\b", _sentence(error)):
            remedy = f"fix the batch size with dynamic_batch=False, or {remedy}"
        return (
            f"forward() was traced, but its translation to ONNX fails{_failing_node(error)}: "
            f"{_sentence(error)}; {remedy}"
        )
    if "complex-valued" in str(_root(error)):
        return (
            f"forward() applies an operation to complex numbers that ONNX lacks, {missing[1]}"
            "; compute it with their real and imaginary parts"
        )
    operator = missing[1]
    traces = (
        node.meta.get("stack_trace", "")
        for graph in program.graph_module.modules()
        for node in graph.graph.nodes
        # A decomposition may have moved it to another namespace.
        if f".{operator.rpartition('.')[2]}." in str(node.target)
    )
    frames = re.findall(r'File "(.*)", line (\d+).*\n *(.*)', next(traces, ""))
    return (
        f"ONNX has no operator for {operator}{_place(frames)}; replace it by "
        "other operations"
    )
