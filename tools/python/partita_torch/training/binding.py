# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Decides which fields of a sample `forward` and the loss get, without `step=`."""

import dataclasses
import inspect
from collections.abc import Callable, Mapping
from typing import Any

import torch

from ..errors import InputError
from ..workers import fields
from .batches import FieldPath, children_of, fields_in, spell

Loss = str | Callable[..., Any]
_BEST_TARGETS = "labels", "label", "target", "targets", "y"


class Parameters:
    """Describes what a function takes."""

    def __init__(self, function: Any) -> None:
        try:
            own = getattr(function, "forward", function)
            every = list(inspect.signature(own).parameters.values())
        except ValueError:
            every = []
        kinds = {each.kind for each in every}
        self.takes_more = inspect.Parameter.VAR_POSITIONAL in kinds
        self.takes_keywords = inspect.Parameter.VAR_KEYWORD in kinds
        named = [x for x in every if not x.kind.name.startswith("VAR_")]
        self.names = [x.name for x in named]
        self.required = [x.name for x in named if x.default is x.empty]

    def take_keys(self, keys: list[Any]) -> bool:
        is_meant = not set(keys).isdisjoint(self.names) or self.takes_keywords
        return set(self.required) <= set(keys) and is_meant


@dataclasses.dataclass
class Binding:
    # These map the name of each argument to its part of the sample.
    positional: dict[str, FieldPath]
    keywords: dict[str, FieldPath]
    targets: list[FieldPath]

    def parts(self) -> dict[str, FieldPath]:
        targets = {
            f"labels_{i}" if i else "labels": path
            for i, path in enumerate(self.targets)
        }
        arguments = self.positional | self.keywords
        return {
            f"{name}_input" if name in targets else name: path
            for name, path in arguments.items()
        } | targets

    def describe(self, module: torch.nn.Module, loss: Loss) -> str:
        arguments = [
            *map(spell, self.positional.values()),
            *(f"{name}={spell(x)}" for name, x in self.keywords.items()),
        ]
        call = f"{type(module).__name__}({', '.join(arguments)})"
        if isinstance(loss, str) and loss.startswith("output:"):
            return call
        name = loss if isinstance(loss, str) else "loss"
        return f"{name}({', '.join([call, *map(spell, self.targets)])})"


def _keys_with_numbers(value: Any, path: FieldPath = ()) -> list[Any]:
    children = children_of(value, path) or {}
    return [k for k, x in children.items() if any(fields_in(x, (*path, k)))]


def bind(module: torch.nn.Module, sample: Any, loss: Loss) -> Binding:
    takes, keys = Parameters(module), _keys_with_numbers(sample)
    if callable(loss):
        targets = max(1, len(Parameters(loss).required) - 1)
    else:
        targets = int(not loss.startswith("output:") and loss != "causal_lm")
    if children_of(sample, ()) is None:
        binding = Binding({[*takes.names, "input_0"][0]: ()}, {}, [])
    elif isinstance(sample, list | tuple):
        binding = _by_place(takes, sample, keys, targets)
    else:
        binding = _by_key(takes, keys, targets, loss)
    count = len(binding.positional | binding.keywords)
    if count < max(1, len(takes.required)) or len(binding.targets) < targets:
        holds = fields.describe(fields.arrays_of(sample)) or "no numbers"
        raise InputError(
            f"sample 0 has {holds}, expected the arguments of "
            f"forward({', '.join(takes.required)})"
            + (" and then a target" if targets else "")
            + "; or pass step=, a function of the module and the batch"
        )
    return binding


def _by_place(
    takes: Parameters, sample: Any, keys: list[int], targets: int
) -> Binding:
    paths: list[FieldPath] = [(key,) for key in keys]
    inner = _keys_with_numbers(sample[keys[0]], paths[0]) if keys else []
    # The arguments may come together, as in (inputs, target).
    if (
        inner
        and isinstance(sample[keys[0]], Mapping)
        and takes.take_keys(inner)
    ):
        keywords = _keywords(takes, inner, paths[0])
        return Binding({}, keywords, paths[1 : 1 + targets])
    spread = len(inner) + len(paths) - 1 - targets
    if inner and (spread <= len(takes.names) or takes.takes_more):
        paths[:1] = [(*paths[0], key) for key in inner]
    count = max(0, len(paths) - targets)
    if not takes.takes_more:
        count = min(count, len(takes.names))
    names = takes.names + [f"input_{i}" for i in range(len(takes.names), count)]
    positional = dict(zip(names, paths[:count], strict=False))
    return Binding(positional, {}, paths[count : count + targets])


def _keywords(
    takes: Parameters, keys: list[Any], path: FieldPath = ()
) -> dict[str, FieldPath]:
    return {
        key: (*path, key)
        for key in keys
        if key in takes.names or (takes.takes_keywords and isinstance(key, str))
    }


def _by_key(
    takes: Parameters, keys: list[Any], count: int, loss: Loss
) -> Binding:
    def rank(key: Any) -> tuple[bool, ...]:
        is_argument = key in takes.names and key not in ("label", "labels")
        is_named = (key != name for name in _BEST_TARGETS)
        is_last = key == keys[-1] and not fields.names_target(key)
        return is_argument, *is_named, not fields.names_target(key), not is_last

    # The loss's own names for its arguments come first.
    named = Parameters(loss).required[1:] if callable(loss) else []
    ranked = iter(sorted((x for x in keys if x not in named), key=rank))
    chosen = [
        x if x in keys else next(ranked, None) for x in named or [""] * count
    ]
    targets: list[FieldPath] = [(key,) for key in chosen if key is not None]
    is_own = isinstance(loss, str) and loss.startswith("output:")
    others = [
        key
        for key in keys
        if key in takes.required
        or (key not in chosen and (is_own or key != "labels"))
    ]
    # A wrapper's (*args, **kwargs) says nothing about a single input.
    is_vague = not takes.names and takes.takes_more and len(others) == 1
    if takes.take_keys(others) and not is_vague:
        return Binding({}, _keywords(takes, others), targets)
    if takes.required == ["batch"] and len(others) > 1:
        return Binding({"": ()}, {}, targets)
    spare = iter(x for x in others if x not in takes.required)
    filled = (
        x if x in others else next(spare, None) for x in takes.required or [""]
    )
    return Binding({str(x): (x,) for x in filled if x is not None}, {}, targets)
