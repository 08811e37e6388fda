# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Spells random draws by those that PyTorch translates to ONNX correctly.

The exporter has no translation for some of them. It gives others a gradient
that autograd does not, one number for all elements, or another shape.
"""

from collections.abc import Callable
from typing import Any

import torch


def _uniform(tensor: torch.Tensor, a: float = 0, b: float = 1) -> torch.Tensor:
    return tensor.copy_(torch.rand_like(tensor) * (b - a) + a)


def _uniform_method(tensor: torch.Tensor, *args: float, **ends: float) -> Any:
    names = {"from": "a", "to": "b"}
    return _uniform(tensor, *args, **{names[k]: v for k, v in ends.items()})


def _normal_method(
    tensor: torch.Tensor, mean: float = 0, std: float = 1
) -> torch.Tensor:
    return tensor.copy_(torch.randn_like(tensor) * std + mean)


def _random_method(tensor: torch.Tensor, *args: int, **ends: int) -> Any:
    bounds = [*args, *(ends[key] for key in ("from", "to") if key in ends)]
    if not bounds:
        return tensor.random_()
    low, high = [0, *bounds][-2:]
    return tensor.copy_(torch.randint(high - low, tensor.shape) + low)


def _from_zero(draw: Callable[..., Any]) -> Callable[..., Any]:
    """Adds the lower bound last, since a float sum may round to the upper."""

    def shifted(*args: Any, **more: Any) -> Any:
        tensors = [each for each in args[:1] if torch.is_tensor(each)]
        sizes = [each for each in args if isinstance(each, tuple | list)]
        bounds = list(args[len(tensors) : len(args) - len(sizes)])
        bounds += [more.pop(key) for key in ("low", "high") if key in more]
        if len(bounds) != 2:
            return draw(*tensors, *bounds, *sizes, **more)
        low, high = bounds
        return draw(*tensors, high - low, *sizes, **more) + low

    return shifted


def _bernoulli_method(tensor: torch.Tensor, p: Any = 0.5) -> torch.Tensor:
    if not torch.is_tensor(p):
        return tensor.bernoulli_(p)
    return tensor.copy_(torch.rand(tensor.shape) < p)


def _normal(mean: Any, std: Any = 1.0, size: Any = None, **more: Any) -> Any:
    if size is not None:
        return torch.randn(size, **more) * std + mean
    return (torch.randn_like(mean + std) * std + mean).detach()


def _permutation(n: int, dtype: Any = None, **_placement: Any) -> torch.Tensor:
    return torch.rand(n).argsort().to(dtype or torch.int64)


def _multinomial(
    input: torch.Tensor, num_samples: int, replacement: bool = False
) -> torch.Tensor:
    """Lets the classes race, each with an exponential time of its rate."""
    rates = input.detach()
    if replacement:
        rates = rates.unsqueeze(-2).expand(*input.shape[:-1], num_samples, -1)
    speeds = rates / (1 - torch.rand_like(rates)).log().abs().clamp(min=2**-25)
    return speeds.argmax(-1) if replacement else speeds.topk(num_samples)[1]


def _rrelu(
    input: torch.Tensor,
    lower: float = 1 / 8,
    upper: float = 1 / 3,
    training: bool = False,
    inplace: bool = False,
) -> torch.Tensor:
    share = torch.rand_like(input) if training else 0.5
    y = torch.where(input > 0, input, input * (lower + share * (upper - lower)))
    return input.copy_(y) if inplace else y


_SPELLINGS: dict[object, Callable[..., Any]] = {
    torch.Tensor.uniform_: _uniform_method,
    torch.nn.init.uniform_: _uniform,
    torch.Tensor.normal_: _normal_method,
    torch.nn.init.normal_: _normal_method,
    torch.Tensor.random_: _random_method,
    torch.Tensor.bernoulli_: _bernoulli_method,
    torch.randint: _from_zero(torch.randint),
    torch.randint_like: _from_zero(torch.randint_like),
    torch.normal: _normal,
    torch.randperm: _permutation,
    torch.multinomial: _multinomial,
    torch.Tensor.multinomial: _multinomial,
    torch.nn.functional.rrelu: _rrelu,
}


def respelled(
    function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Any:
    """Calls `function`, or its other spelling if it has one."""
    # The seed of the run takes the place of every generator.
    kwargs = {key: value for key, value in kwargs.items() if key != "generator"}
    return _SPELLINGS.get(function, function)(*args, **kwargs)
