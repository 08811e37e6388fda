# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Moves a script's tensors to the host and back, in place."""

import weakref
from collections.abc import Hashable, Iterable, Iterator
from typing import Any

import torch
from torch import Tensor, nn
from torch.optim import Optimizer
from torch.utils.weak import WeakIdKeyDictionary

from ..exporting.torch_internals import DisableTorchFunction
from .reach import reached_by

_HOST = torch.device("cpu")


class Transfer:
    """Replaces the data of tensors, so that every reference stays valid.

    Each storage moves once, which keeps views and tied weights.
    """

    def __init__(self, roots: Iterable[Any]) -> None:
        self._roots = list(roots)
        self._homes = WeakIdKeyDictionary()
        self._owners: list[nn.Module | Optimizer] = []
        # This has the device of each slot, for a tensor that is put in later.
        self._slots: dict[Hashable, torch.device] = {}
        # A tensor that the roots do not reach, as in a state dict, may keep a
        # storage alive. Values return there, so that it remains an alias.
        self._origins: dict[Any, weakref.ref[torch.UntypedStorage]] = {}

    def to_host(self) -> None:
        tensors, self._owners = [], []
        for each in reached_by(self._roots):
            if issubclass(type(each), nn.Module | Optimizer):
                self._owners.append(each)
            elif issubclass(type(each), Tensor) and each.is_cuda:
                tensors.append(each)
        self._slots = {slot: x.device for slot, x, _ in self._filled_slots()}
        copies: dict[Any, torch.UntypedStorage] = {}
        try:
            for each in tensors:
                # A subclass with its own dispatch has no plain storage.
                if type(each).__torch_dispatch__ is Tensor.__torch_dispatch__:
                    self._homes[each] = each.device
                    _move(each, _HOST, copies)
        finally:
            origins = {new: weakref.ref(old) for old, new in copies.items()}
            copies.clear()
            self._origins = {new: x for new, x in origins.items() if x()}
        torch.clear_autocast_cache()
        torch.cuda.empty_cache()

    def to_devices(self) -> None:
        """After an error, a second call or `to_host` completes the work."""
        self._adopt_new_tensors()
        copies: dict[torch.device, dict[Any, torch.UntypedStorage]] = {}
        for storage, origin in self._origins.items():
            if (old := origin()) is not None and old.size() == storage.size():
                copies.setdefault(old.device, {})[storage] = old.copy_(storage)
        for each, device in list(self._homes.items()):
            if each.is_cpu:
                _move(each, device, copies.setdefault(device, {}))
        self._homes.clear()
        self._origins, self._slots = {}, {}

    def _adopt_new_tensors(self) -> None:
        homes = self._homes
        for slot, each, owner in self._filled_slots():
            device = self._slots.get(slot)
            if device is None and owner is not None:
                device = homes.get(owner)
            if device not in (None, _HOST):
                homes.setdefault(each, device)
        for each, device in list(homes.items()):
            if each.is_leaf and each.grad is not None:
                homes.setdefault(each.grad, device)

    def _filled_slots(self) -> Iterator[tuple[Hashable, Tensor, Tensor | None]]:
        """Yields slots with their tensors, and the parameter of a state."""
        for owner in self._owners:
            if isinstance(owner, nn.Module):
                # A module that is still being built has no registries.
                members = vars(owner)
                tables = members.get("_parameters"), members.get("_buffers")
                for table in filter(None, (members, *tables)):
                    for name, each in _tensors_in(table):
                        yield (id(owner), name), each, None
                continue
            for index, group in enumerate(vars(owner).get("param_groups", ())):
                for name, each in _tensors_in(group):
                    yield (id(owner), index, name), each, None
                # This is the rule of Optimizer.load_state_dict.
                counts_there = group.get("fused") or group.get("capturable")
                for weight in group["params"]:
                    for name, each in _tensors_in(owner.state.get(weight, {})):
                        follows = name != "step" or counts_there
                        slot = id(owner), id(weight), name
                        yield slot, each, weight if follows else None


def _tensors_in(table: dict[Any, Any]) -> Iterator[tuple[Any, Tensor]]:
    for name, value in table.items():
        for each in value if type(value) in (list, tuple) else [value]:
            if issubclass(type(each), Tensor):
                yield name, each


def _move(
    tensor: Tensor,
    device: torch.device,
    copies: dict[Any, torch.UntypedStorage],
) -> None:
    """`copies` maps the storages that have moved to their new ones."""
    with DisableTorchFunction(), torch.inference_mode(tensor.is_inference()):
        data = tensor.data
        is_plain = not (data.is_conj() or data.is_neg() or data.is_quantized)
        if data.layout != torch.strided or data.is_nested or not is_plain:
            tensor.data = data.to(device)
            return
        old = data.untyped_storage()
        if old not in copies:
            new = torch.UntypedStorage(old.size(), device=device)
            copies[old] = new.copy_(old)
        moved = torch.empty(0, dtype=data.dtype, device=device)
        offset = data.storage_offset()
        tensor.data = moved.set_(copies[old], offset, data.shape, data.stride())
