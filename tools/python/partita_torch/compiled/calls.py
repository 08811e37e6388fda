# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Describes one call of a module: its arguments, its settings and its tensors.

A *variable* is a place that the module reads, such as `self.hidden`, whose
value has been seen to change between calls. It is treated like an argument.
"""

import dataclasses
import functools
import inspect
import itertools
import types
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np
import torch
from torch import Tensor, nn

from ..devices.mixed_precision import active_autocast
from ..devices.settings import allows_tf32
from ..exporting.snapshot import is_plain
from . import nests
from .reach import Place, digest_of_array

if TYPE_CHECKING:
    from .joint import Team

# This is the first key in the path of a leaf.
ARGS, KWARGS, VARIABLES = range(3)


@dataclasses.dataclass(frozen=True)
class Settings:
    """What PyTorch's global state says about a call."""

    device: torch.device
    has_gradients: bool
    autocast: torch.dtype | None
    has_tf32: bool
    # These identify the forward hooks that all modules have.
    hooks: tuple[int, ...]

    @classmethod
    def of(cls, module: nn.Module) -> "Settings":
        device, source = next(module.parameters()).device, nn.modules.module
        return cls(
            device,
            torch.is_grad_enabled(),
            active_autocast(device.type),
            device.type == "cuda" and allows_tf32(),
            (*source._global_forward_hooks, *source._global_forward_pre_hooks),
        )

    def difference_from(self, old: "Settings") -> str:
        if self.has_gradients != old.has_gradients:
            return f"gradients are {'on' if self.has_gradients else 'off'}"
        if self.device != old.device:
            return f"the module is on {self.device}"
        if self.hooks != old.hooks:
            return "the forward hooks of all modules have changed"
        return "the precision of autocast or of matmuls has changed"


def kind_of_tensor(tensor: Tensor) -> Hashable:
    return tensor.shape, tensor.dtype, tensor.requires_grad, tensor.device


def kind_of(value: Any) -> Any:
    """Returns what must stay equal of a leaf that a trace has read."""
    if isinstance(value, Tensor):
        return kind_of_tensor(value)
    if is_plain(value) or isinstance(value, slice | range):
        return repr(value)
    if isinstance(value, np.ndarray):
        return digest_of_array(value)
    if isinstance(value, set | frozenset):
        return frozenset(value)
    if isinstance(value, torch.device | types.MethodType):
        return value
    # The object keeps its id from being used again.
    return id(value), value


def in_words(value: Any) -> str:
    if not isinstance(value, Tensor):
        return (
            repr(value)[:40]
            if is_plain(value)
            else f"another {type(value).__name__}"
        )
    kind = str(value.dtype).removeprefix("torch.")
    return f"{list(value.shape)} of {kind}" + " with gradients" * bool(
        value.requires_grad
    )


def aliasing_of(tensors: Iterable[Any]) -> list[int]:
    """Returns for each tensor the index of its first occurrence."""
    first: dict[int, int] = {}
    return list(map(first.setdefault, map(id, tensors), itertools.count()))


class Call:
    """The arguments and variables of a call, flattened into `leaves`."""

    def __init__(
        self,
        module: nn.Module,
        forward: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        variables: Sequence[Place],
        team: "Team | None",
    ) -> None:
        """With a `team`, this is one process's part of a joint call."""
        self.module, self.forward, self.team = module, forward, team
        self.variables = tuple(variables)
        self.settings = Settings.of(module)
        self.nest = args, kwargs, [x.get() for x in variables]
        self.flat = nests.Flat(self.nest)
        self.leaves = self.flat.leaves

    @functools.cached_property
    def _positional_names(self) -> list[str]:
        parameters = inspect.signature(self.forward).parameters.values()
        return [x.name for x in parameters if x.kind <= x.POSITIONAL_OR_KEYWORD]

    def name_of(self, index: int) -> str:
        """Returns the name of a leaf, as `forward` would write it."""
        group, key, *rest = self.flat.paths[index]
        if group == VARIABLES:
            key = self.variables[key].path
        elif group == ARGS:
            key = dict(enumerate(self._positional_names)).get(
                key, f"args[{key}]"
            )
        return nests.spell(key, tuple(rest))

    def roots(self) -> dict[str, Any]:
        """Returns the objects from which `forward` reaches all others."""
        functions = {
            self.name_of(i): x for i, x in enumerate(self.leaves) if callable(x)
        }
        return functions | {"self": self.module}
