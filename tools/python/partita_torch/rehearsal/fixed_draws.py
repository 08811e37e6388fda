# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gives both sides of a rehearsal the same random numbers.

Dropout is off. Every other draw reads a fixed table by the index of its element,
so the order of the draws does not matter.
"""

import contextlib
import functools
import re
from collections.abc import Callable, Iterator
from typing import Any

import onnx_ir as ir
import torch

from ..exporting.libraries.library_functions import drawing_with_torch
from ..exporting.nodes import fx_target
from ..exporting.onnx.evaluation import MODE_DROPOUT, is_draw
from ..exporting.torch_internals import TorchDispatchMode, reference_exponential
from ..exporting.tracing.draws import respelled
from .editing import Editor
from .outcome import SkippedError

aten = torch.ops.aten
# No row of a tensor is a multiple of this prime in length.
_PERIOD = 65521
_KINDS = {
    aten.rand: "uniform",
    aten.rand_like: "uniform",
    aten.randn: "normal",
    aten.randn_like: "normal",
}


@functools.cache
def _tables() -> dict[str, torch.Tensor]:
    generator = torch.Generator().manual_seed(0)
    order = torch.randperm(_PERIOD, generator=generator, device="cpu")
    uniform = (order + 0.5).float() / _PERIOD
    return {"uniform": uniform, "normal": torch.special.ndtri(uniform)}


def pattern(kind: str, like: torch.Tensor) -> torch.Tensor:
    repeated = _tables()[kind].repeat(like.numel() // _PERIOD + 1)
    return repeated[: like.numel()].view(like.shape).to(like.device)


def pattern_in_graph(add: Editor, kind: str, shape: Any) -> ir.Value:
    count = add("Reshape", add("Size", add("ConstantOfShape", shape)), [1])
    table = add.shared(kind, _tables()[kind].numpy())
    repeated = add("Tile", table, add("Add", add("Div", count, _PERIOD), 1))
    return add("Reshape", add("Slice", repeated, [0], count), shape)


def fix_draws(add: Editor) -> None:
    for node in list(add.graph):
        result = node.outputs[0]
        with add.before(node):
            if node.op_type == "Dropout":
                asks_mode = result.name == MODE_DROPOUT
                node.replace_input_with(1, add.constant(0.5 * asks_mode))
            elif is_draw(node):
                add.replace(result, _fixed_draw(add, node))


def _fixed_draw(add: Editor, node: ir.Node) -> Any:
    like = node.inputs[0] if node.inputs else None
    attributes = {name: each.value for name, each in node.attributes.items()}
    shape = add("Shape", like) if like else list(attributes["shape"])
    if fx_target(node).endswith("bernoulli.p"):
        return like
    if node.op_type == "Bernoulli":
        drawn = add("Less", pattern_in_graph(add, "uniform", shape), like)
    elif node.op_type.startswith("RandomNormal"):
        drawn = pattern_in_graph(add, "normal", shape)
    else:
        drawn = pattern_in_graph(add, "uniform", shape)
    if "dtype" in attributes or not like:
        return add("Cast", drawn, to=attributes.get("dtype", 1))
    return add("CastLike", drawn, like)


def _first_of_equals(
    x: torch.Tensor,
    k: int,
    dim: int = -1,
    largest: bool = True,
    sorted: bool = True,
) -> Any:
    """PyTorch's top-k may take any of equal elements, and a program's takes the first."""
    ordered = x.sort(dim=dim, descending=largest, stable=True)
    return tuple(each.narrow(dim, 0, k).clone() for each in ordered)


class _Respelling(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    def __torch_function__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        return respelled(function, args, kwargs or {})


def _constant(kind: str, like: torch.Tensor) -> torch.Tensor:
    return torch.full(like.shape, 0.7, device=like.device)


class _FixedDraws(TorchDispatchMode):  # type: ignore[misc]
    def __init__(
        self, draw: Callable[[str, torch.Tensor], Any] | None, keeps_types: bool
    ) -> None:
        super().__init__()
        self._draw = draw
        self._widened = () if keeps_types else (torch.float16, torch.bfloat16)

    def __torch_dispatch__(
        self,
        operator: Any,
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        kwargs, kind = kwargs or {}, operator.overloadpacket
        # A program computes in fp32 whatever the module casts to.
        if kwargs.get("dtype") in self._widened:
            kwargs = kwargs | {"dtype": torch.float32}
        draws = torch.Tag.nondeterministic_seeded in operator.tags
        if operator is aten.topk.default and args[0].dim():
            return _first_of_equals(*args, **kwargs)
        if kind is aten.native_dropout_backward:
            return args[0].clone()
        if not (draws and self._draw) or re.search(
            "attention|rnn|lstm", str(kind)
        ):
            return operator(*args, **kwargs)
        if kind is aten.native_dropout:
            return args[0].clone(), torch.ones_like(args[0], dtype=torch.bool)
        if operator is aten.bernoulli.default:
            return (self._draw("uniform", args[0]) < args[0]).to(args[0].dtype)
        if kind in (aten.bernoulli, aten.bernoulli_):
            # Dropout divides this mask by its p, and so leaves its input alone.
            return operator(*args, **kwargs).fill_([*args[1:], 0.5][0])
        if kind in _KINDS:
            result = operator(*args, **kwargs)
            return result.copy_(self._draw(_KINDS[kind], result))
        if kind in (aten.randint, aten.randint_like):
            result = operator(*args, **kwargs)
            bound = args[0 if kind is aten.randint else 1]
            return result.copy_((self._draw("uniform", result) * bound).floor())
        if kind is aten.exponential_:
            with self:
                formula = reference_exponential(*args, **kwargs)
            return args[0].copy_(formula)
        raise SkippedError(f"the draws of {kind} cannot be made alike")


@contextlib.contextmanager
def fixed_draws(
    are_constant: bool = False,
    keeps_draws: bool = False,
    keeps_types: bool = False,
) -> Iterator[None]:
    """Constant draws are alike for batches of different shapes too.

    With `keeps_draws`, only the types and the ties of top-k are a program's.
    With `keeps_types`, casts to 16 bits do round.
    """
    if keeps_draws:
        with _FixedDraws(None, keeps_types):
            yield
        return
    _tables()
    draws = _FixedDraws(_constant if are_constant else pattern, keeps_types)
    with drawing_with_torch(), _Respelling(), draws:
        yield
