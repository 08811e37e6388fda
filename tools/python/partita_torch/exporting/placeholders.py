# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gives the meta tensors of a module placeholders on the CPU, for an export.

A trace needs one device, and should take the paths of a module with weights.
A placeholder has addresses but no memory. Its zeros mean nothing, so whatever
reads or writes the values of a tensor asks `lacks_values` first.
"""

import contextlib
import mmap
import weakref
from collections.abc import Callable, Iterator
from typing import Any

import onnx_ir as ir
import torch
from torch import nn

from ..errors import InputError
from .snapshot import Snapshot
from .torch_internals import TorchDispatchMode, tree_leaves

# This flag of Linux allows a mapping that is larger than the host's memory.
_MAP_NORESERVE = 0x4000
_UNKNOWN: weakref.WeakSet[torch.UntypedStorage] = weakref.WeakSet()


def lacks_values(tensor: object) -> bool:
    if not isinstance(tensor, torch.Tensor) or nn.parameter.is_lazy(tensor):
        return False
    if tensor.is_meta or not _UNKNOWN or tensor.layout != torch.strided:
        return bool(tensor.is_meta)
    return tensor.untyped_storage() in _UNKNOWN


def placeholder_of(value: ir.Value) -> torch.Tensor | None:
    """Returns None unless `value` is an initializer that lacks its values."""
    tensor = getattr(value.const_value, "raw", None)
    return tensor if lacks_values(tensor) else None


def require_weights(module: nn.Module, purpose: str, remedy: str) -> None:
    for name, each in (*module.named_parameters(), *module.named_buffers()):
        if lacks_values(each):
            raise InputError(
                f"{purpose} needs weights, but '{name}' is on the meta device; "
                f"{remedy}"
            )


def placeholder_like(tensor: torch.Tensor) -> torch.Tensor:
    size = max(tensor.untyped_storage().size(), 1)
    memory = mmap.mmap(-1, size, mmap.MAP_PRIVATE | _MAP_NORESERVE)
    storage = torch.frombuffer(memory, dtype=torch.uint8).untyped_storage()
    _UNKNOWN.add(storage)
    empty = torch.empty(0, dtype=tensor.dtype, device="cpu")
    return empty.set_(storage, *_layout(tensor))


def _layout(tensor: torch.Tensor) -> tuple[Any, ...]:
    return tensor.storage_offset(), tensor.shape, tensor.stride()


@contextlib.contextmanager
def with_placeholders(module: nn.Module) -> Iterator[None]:
    """Replaces each meta tensor that the module reaches, for the block."""
    made: dict[object, torch.Tensor] = {}

    def replace(old: torch.Tensor) -> torch.Tensor:
        if not old.is_meta or nn.parameter.is_lazy(old):
            return old
        # Under init_empty_weights, tied parameters share only their storage.
        key = old.untyped_storage(), old.dtype, type(old), _layout(old)
        if key not in made:
            new = placeholder_like(old) if old.numel() else _empty_like(old)
            if isinstance(old, nn.Parameter):
                new = nn.Parameter(new, old.requires_grad)
            vars(new).update(vars(old))
            made[key] = new
        return made[key]

    with contextlib.ExitStack() as undo:
        if torch.get_default_device().type == "meta":
            undo.enter_context(torch.device("cpu"))
        snapshot = Snapshot({"": module})
        undo.callback(snapshot.restore)
        with torch.inference_mode(False):
            snapshot.replace_tensors(replace)
        yield


def _empty_like(tensor: torch.Tensor) -> torch.Tensor:
    """A tensor without elements lacks nothing."""
    return torch.empty_like(tensor.detach(), device="cpu")


class _Spreading(TorchDispatchMode):  # type: ignore[misc]
    def __torch_dispatch__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        result = function(*args, **kwargs or {})
        if any(map(lacks_values, tree_leaves((args, kwargs)))):
            for each in filter(torch.is_tensor, tree_leaves(result)):
                _UNKNOWN.add(each.untyped_storage())
        return result


def following_placeholders() -> contextlib.AbstractContextManager[object]:
    """What the block copies or computes from a placeholder lacks values too.

    Code that runs outside a trace needs this, such as a layer's own train().
    """
    return _Spreading() if _UNKNOWN else contextlib.nullcontext()
