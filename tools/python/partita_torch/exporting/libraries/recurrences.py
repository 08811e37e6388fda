# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Replaces recurrences and short causal convolutions by single operators.

Models compute them in functions with the interfaces of the kernel libraries
flash-linear-attention, mamba-ssm and causal-conv1d, and a trace would unroll
those. A function in a layer's source file is replaced if it has the parameters
of one below and gives the same results on examples.
"""

import contextlib
import contextvars
import inspect
import math
import sys
from collections.abc import Callable, Iterator
from types import FunctionType
from typing import Any
from unittest import mock

import torch
from torch.nn import functional

from ..operators import causal_conv, linear_attention

_Function = Callable[..., Any]
_positions: contextvars.ContextVar[torch.Tensor | None] = (
    contextvars.ContextVar("positions", default=None)
)
# The kernel libraries take the boundaries of samples by these keywords.
_BOUNDARIES = ("cu_seqlens", "seq_idx")


@contextlib.contextmanager
def restarting_at(positions: torch.Tensor) -> Iterator[None]:
    """Has the replacements forget the row so far wherever a position is 0."""
    token = _positions.set(positions)
    try:
        yield
    finally:
        _positions.reset(token)


def _with_resets(decay: torch.Tensor) -> torch.Tensor:
    if (positions := _positions.get()) is None:
        return decay
    return torch.where(positions[..., None] <= 0, -math.inf, decay)


def _delta_rule(
    query: torch.Tensor,
    key: torch.Tensor,
    value: torch.Tensor,
    g: torch.Tensor,
    beta: torch.Tensor,
    use_qk_l2norm_in_kernel: bool = False,
) -> tuple[torch.Tensor, None]:
    q, k, width = query.float(), key.float(), key.shape[-1]
    if use_qk_l2norm_in_kernel:
        # An L2 norm is a scaled RMS norm, for which the compiler has a kernel.
        q, k = (
            x * (x.pow(2).mean(-1, keepdim=True) + 1e-6 / width).rsqrt()
            for x in (q, k)
        )
        q = q * q.new_full((width,), 1 / width)
        k = k * k.new_full((width,), width**-0.5)
    else:
        q = q * width**-0.5
    decay = _with_resets(g.float())
    output = linear_attention(q, k, value.float(), decay, beta.float())
    return output.to(query.dtype), None


def _state_space_scan(
    hidden_states: torch.Tensor,
    dt: torch.Tensor,
    A: torch.Tensor,
    B: torch.Tensor,
    C: torch.Tensor,
    D: torch.Tensor | None = None,
    dt_bias: torch.Tensor | None = None,
    dt_softplus: bool = False,
    dt_limit: tuple[float, float] = (0.0, math.inf),
) -> torch.Tensor:
    if dt_bias is not None:
        dt = dt + dt_bias
    if dt_softplus:
        dt = functional.softplus(dt)
    x, dt = hidden_states.float(), dt.clamp(*dt_limit).float()
    decay = _with_resets(A.float() * dt)
    y = linear_attention(C.float(), B.float(), x * dt[..., None], decay)
    return y if D is None else y + D[..., None] * x


def _convolution(
    hidden_states: torch.Tensor,
    weight: torch.Tensor,
    bias: torch.Tensor | None = None,
    activation: str | None = None,
) -> torch.Tensor:
    x = hidden_states.transpose(1, 2).float()
    y = causal_conv(x, weight.unsqueeze(1).float(), _positions.get())
    if bias is not None:
        y = y + bias
    if activation is not None:
        from transformers.activations import ACT2FN

        y = ACT2FN[activation](y)
    return y.to(hidden_states.dtype).transpose(1, 2)


def _examples() -> dict[_Function, tuple[dict[str, Any], dict[str, Any]]]:
    """Returns the required and the optional arguments of each replacement."""
    generator = torch.Generator().manual_seed(0)

    def draw(*shape: int) -> torch.Tensor:
        return torch.randn(shape, generator=generator, dtype=torch.float32)

    # Small queries show the epsilon of a norm.
    q, k, v = draw(2, 7, 2, 3) / 1000, draw(2, 7, 2, 3), draw(2, 7, 4, 5)
    g, rate = -draw(2, 7, 4).abs(), draw(2, 7, 4).sigmoid()
    return {
        _delta_rule: (
            {"query": q, "key": k, "value": v, "g": g, "beta": rate},
            {"use_qk_l2norm_in_kernel": True},
        ),
        _state_space_scan: (
            {"hidden_states": v, "dt": rate, "A": g[0, 0], "B": k, "C": k + 1},
            {
                "D": draw(4),
                "dt_bias": draw(4),
                "dt_softplus": True,
                "dt_limit": (0.6, 1.2),
            },
        ),
        _convolution: (
            {"hidden_states": draw(2, 5, 7), "weight": draw(5, 3)},
            {"bias": draw(5), "activation": "silu"},
        ),
    }


def _is_close(found: Any, expected: Any) -> bool:
    if isinstance(expected, tuple):
        pairs = zip(found, expected, strict=True)
        return all(_is_close(*pair) for pair in pairs)
    if expected is None:
        return found is None
    return found.shape == expected.shape and bool(
        (found - expected).norm() <= 1e-4 * expected.norm()
    )


def _is_equivalent(
    function: _Function,
    replacement: _Function,
    required: dict[str, Any],
    optional: dict[str, Any],
) -> bool:
    names = list(inspect.signature(function).parameters)
    if names[: len(required)] != [*required] or optional.keys() - names:
        return False
    chunks = {"chunk_size": 4} if "chunk_size" in names else {}
    try:
        return all(
            _is_close(function(**given, **chunks), replacement(**given))
            for given in (required, required | optional)
        )
    except Exception:
        # It takes other shapes, such as a decay for each feature.
        return False


def _undecorated(value: Any) -> Any:
    """Strips the decorators that choose a kernel, and warn if there is none."""
    # The package `kernels` makes a module that closes over the function.
    if issubclass(type(value), torch.nn.Module):
        cells = getattr(value.forward, "__closure__", None) or ()
        contents = (cell.cell_contents for cell in cells)
        value = next(filter(inspect.isfunction, contents), None)
    return inspect.unwrap(value) if type(value) is FunctionType else None


class _Replaced:
    """Calls the replacement, unless a call needs more, such as a cache."""

    def __init__(self, original: _Function, replacement: _Function) -> None:
        self._original, self._replacement = original, replacement
        self._signature = inspect.signature(_undecorated(original))
        self._known = inspect.signature(replacement).parameters

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        given = self._signature.bind(*args, **kwargs).arguments
        if all(map(self._allows, given, given.values())):
            return self._replacement(
                **{name: given[name] for name in self._known if name in given}
            )
        return self._original(*args, **kwargs)

    def _allows(self, name: str, value: Any) -> bool:
        parameter = self._signature.parameters[name]
        if parameter.kind is parameter.VAR_KEYWORD:
            return all(value.get(key) is None for key in _BOUNDARIES)
        if name in self._known or name == "chunk_size":
            return True
        return not torch.is_tensor(value) and value == parameter.default


def _source_of(layer: torch.nn.Module) -> Any:
    return sys.modules.get(getattr(type(layer).forward, "__module__", ""))


def has_replacements(layer: torch.nn.Module) -> bool:
    """True while a function in the layer's source file is replaced."""
    values = getattr(_source_of(layer), "__dict__", {}).values()
    return any(type(value) is _Replaced for value in values)


@contextlib.contextmanager
def fused_recurrences(module: torch.nn.Module) -> Iterator[None]:
    """Replaces the functions for the length of the block, which may nest."""
    examples = _examples()
    functions = [
        (source, name, value)
        for source in set(map(_source_of, module.modules())) - {None}
        for name, value in list(vars(source).items())
        if inspect.isfunction(_undecorated(value))
    ]
    with contextlib.ExitStack() as undo:
        for source, name, function in functions:
            plain = _undecorated(function)
            for replacement, example in examples.items():
                if _is_equivalent(plain, replacement, *example):
                    new = _Replaced(function, replacement)
                    undo.enter_context(mock.patch.object(source, name, new))
        yield
