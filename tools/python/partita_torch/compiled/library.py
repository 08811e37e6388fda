# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Calls a compiled function on PyTorch's tensors, through partita/library.h.

The function owns no memory but its constants. Its outputs, gradients, saved
values and temporaries are all tensors of PyTorch's allocator.
"""

import ctypes as c
import dataclasses
import os
import threading
import weakref
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, distributed

from ..errors import InputError
from . import c_interface as interface
from .c_interface import Kind
from .memory import SPARE_BLOCKS, fitted, new_result, shaped_like
from .peers import Peers

# These are by DLPack's code and the number of bits.
_TYPES = {
    (0, 8): torch.int8,
    (0, 16): torch.int16,
    (0, 32): torch.int32,
    (0, 64): torch.int64,
    (1, 8): torch.uint8,
    (2, 16): torch.float16,
    (2, 32): torch.float32,
    (4, 16): torch.bfloat16,
    (6, 8): torch.bool,
}
_OLDEST = {"cuDNN": (9, 10), "NCCL": (2, 28)}
_GRADIENTS = Kind.INPUT_GRADIENT, Kind.WEIGHT_GRADIENT
_RESULTS = Kind.OUTPUT, *_GRADIENTS
_VARIABLES = Kind.WEIGHT, Kind.BUFFER, Kind.STATE
Tensors = Mapping[str, Tensor]


class BrokenAssumptionError(RuntimeError):
    """The values of a call take another path through Python than the trace."""


class PassError(RuntimeError):
    """A pass has failed, as on an index that is out of range."""


@dataclasses.dataclass(frozen=True, slots=True)
class Listed:
    """A tensor that a pass takes on some rank."""

    index: int
    name: str
    kind: Kind
    dtype: torch.dtype
    # This is the shape of the whole tensor, of which the rank has some `rows`.
    shape: tuple[int, ...]
    rows: slice | None


class _Rank:
    """What one rank takes in each pass, and on which device."""

    def __init__(
        self,
        description: Any,
        device: torch.device,
        is_first: bool,
        takes_tiles: bool,
    ) -> None:
        """With `takes_tiles`, the caller has only this rank's parts."""
        self.device, self._is_first = device, is_first
        self.saved_bytes: int = description.saved_bytes
        self.temporary_bytes: int = description.temporary_bytes
        self.forward: list[Listed] = []
        self.backward: list[Listed] = []
        self._array = interface.Tensor * description.tensor_count
        self._descriptors = self._array()
        for index, info in enumerate(
            description.tensors[: len(self._descriptors)]
        ):
            if not info.in_forward and not info.in_backward:
                continue
            shape = tuple(
                (info.tile_shape if takes_tiles else info.shape)[: info.ndim]
            )
            rows = None
            if shape and info.tile_shape[0] < shape[0]:
                first = info.tile_start[0]
                rows = slice(first, first + info.tile_shape[0])
            listed = Listed(
                index,
                info.name.decode(),
                Kind(info.kind),
                _TYPES[info.dtype.code, info.dtype.bits],
                shape,
                rows,
            )
            self.forward += [listed] * info.in_forward
            self.backward += [listed] * info.in_backward
            self._descriptors[index] = interface.Tensor(
                device_type=description.device_type,
                device_id=device.index or 0,
                ndim=info.ndim,
                dtype=info.dtype,
                shape=info.tile_shape,
            )

    def tiles_of(
        self,
        wholes: Mapping[int, Tensor],
        is_forward: bool,
        written: Collection[str],
        returns: list[tuple[Tensor, Tensor]],
    ) -> dict[int, Tensor]:
        """Returns this rank's parts of the caller's tensors, by their indices.

        On a CPU these are views. `returns` gets those that have to be copies
        and are written, each after the view that it stands for.
        """
        tiles = {}
        for each in self.forward if is_forward else self.backward:
            whole = wholes[each.index]
            is_written = each.kind in _RESULTS or each.name in written
            if each.rows:
                view = whole.detach().view(each.shape)[each.rows]
                tile = fitted(view, each.dtype, self.device)
                returns += [(view, tile)] * (is_written and tile is not view)
            else:
                tile = whole.to(
                    self.device, copy=is_written and not self._is_first
                )
            tiles[each.index] = tile
        return tiles

    def call_on(
        self, tensors: Mapping[int, Tensor], saved: Tensor, temporaries: Tensor
    ) -> interface.RankCall:
        descriptors = self._array.from_buffer_copy(self._descriptors)
        # The address is the first word of a descriptor.
        words = memoryview(descriptors).cast("B").cast("Q")
        stride = c.sizeof(interface.Tensor) // words.itemsize
        for index, each in tensors.items():
            words[index * stride] = each.data_ptr()
        is_on_gpu = self.device.type == "cuda"
        return interface.RankCall(
            tensors=descriptors,
            tensor_count=len(descriptors),
            saved=saved.data_ptr(),
            saved_bytes=len(saved),
            temporaries=temporaries.data_ptr(),
            temporary_bytes=len(temporaries),
            stream=is_on_gpu
            and torch.cuda.current_stream(self.device).cuda_stream
            or None,
        )


def _devices_for(ranks: int, home: torch.device) -> list[torch.device]:
    if home.type == "cpu":
        return [home] * ranks
    gpus = [torch.device("cuda", i) for i in range(torch.cuda.device_count())]
    if ranks > len(gpus):
        raise InputError(
            f"the plan has {ranks} ranks, and PyTorch sees {len(gpus)} GPUs; "
            "pass fewer ranks="
        )
    return [home, *(x for x in gpus if x != home)][:ranks]


def _require_versions() -> None:
    """A function gets the cuDNN and the NCCL that PyTorch has loaded."""
    found = {}
    if cudnn := torch.backends.cudnn.version():
        found["cuDNN"] = cudnn // 10000, cudnn // 100 % 100
    if distributed.is_available() and distributed.is_nccl_available():
        found["NCCL"] = torch.cuda.nccl.version()[:2]
    for name, version in found.items():
        if version < (oldest := _OLDEST[name]):
            raise InputError(
                f"PyTorch {torch.__version__} has loaded {name} "
                f"{version[0]}.{version[1]}, expected {oldest[0]}.{oldest[1]} "
                "or newer; upgrade PyTorch, or use train()"
            )


def _load(path: Path, device: torch.device) -> c.CDLL:
    """ctypes binds all symbols at once, so a missing one fails here."""
    if device.type == "cuda":
        _require_versions()
    try:
        return c.CDLL(str(path))
    except OSError as error:
        advice = "set TMPDIR to a folder in which programs may run"
        if device.type == "cuda":
            advice = (
                "it uses the cuBLAS, cuDNN and NCCL that PyTorch "
                f"{torch.__version__} has loaded; upgrade PyTorch, or use train()"
            )
        raise InputError(
            f"the compiled module cannot be loaded ({error}); {advice}"
        ) from None


def _close(library: c.CDLL, handle: c.c_void_p, owner: int) -> None:
    # A forked child lacks the threads that this would wait for.
    if os.getpid() == owner:
        library.partita_close(handle)


class Library:
    """An open function. Its ranks are threads, or this process has one of them.

    Attributes:
        weights: The variables that the backward pass reads.
        state: The variables that the forward pass changes by itself.
        shapes: The shape of each tensor of the forward pass, as the caller has it.
        bytes: How much memory a call takes on all ranks.
    """

    def __init__(
        self,
        path: Path,
        home: torch.device,
        threads: int | None,
        peers: Peers | None,
    ) -> None:
        self._peers, self._owner = peers, os.getpid()
        self._c = _load(path, home)
        self._c.partita_error.restype = c.c_char_p
        self._c.partita_describe.restype = c.POINTER(interface.Description)
        first = self._describe(0)
        if first.version != interface.INTERFACE_VERSION:
            raise InputError(
                "the command partita is of another version than partita_torch; "
                "install both from one release"
            )
        devices = [home] if peers else _devices_for(first.ranks, home)
        self._ranks = [
            _Rank(self._describe(i), x, i == 0, takes_tiles=bool(peers))
            for i, x in enumerate(devices, peers.rank if peers else 0)
        ]
        own = self._ranks[0]
        self.weights = [x.name for x in own.backward if x.kind in _VARIABLES]
        self.state = [x.name for x in own.forward if x.kind is Kind.STATE]
        self.shapes = {x.name: x.shape for x in own.forward}
        self.has_backward = bool(first.has_backward)
        self.bytes = sum(x.saved_bytes + x.temporary_bytes for x in self._ranks)

        options = interface.Options(
            threads=threads or max(1, torch.get_num_threads() // len(devices))
        )
        if home.type == "cuda":
            options.gpus = (c.c_int * len(devices))(*(x.index for x in devices))
        self._handle = c.c_void_p()
        try:
            if peers:
                self._connect(options, peers)
            self._check(
                self._c.partita_open(c.byref(options), c.byref(self._handle))
            )
        except PassError as error:
            raise InputError(str(error)) from None
        # The calls of several threads take turns, and none outlives the handle.
        self._lock = threading.RLock()
        self._closing = weakref.finalize(
            self, _close, self._c, self._handle, self._owner
        )

    def _connect(self, options: interface.Options, peers: Peers) -> None:
        options.rank = peers.rank
        if peers.device.type == "cpu":
            options.connection = interface.MESSAGES
            options.messages = c.pointer(peers.messages)
            return
        identifier = c.create_string_buffer(interface.NCCL_ID_BYTES)
        with peers.together("the start of NCCL", PassError):
            if peers.rank == 0:
                self._check(self._c.partita_make_nccl_id(identifier))
        options.connection = interface.NCCL
        options.nccl_id = peers.of_first(identifier.raw)

    @property
    def is_open(self) -> bool:
        return self._closing.alive and self._owner == os.getpid()

    def close(self) -> None:
        with self._lock:
            self._closing()

    def _describe(self, rank: int) -> Any:
        description = self._c.partita_describe(rank)
        self._check(0 if description else interface.BAD_CALL)
        return description.contents

    def _check(self, status: int) -> None:
        if not status:
            return
        message = self._c.partita_error().decode(errors="replace")
        if status == interface.BAD_VALUES:
            raise BrokenAssumptionError(message)
        if self._peers and (failure := self._peers.failure):
            self._peers.failure = None
            raise failure
        raise PassError(f"the compiled module has failed: {message}")

    def _run(
        self,
        is_forward: bool,
        tensors: dict[int, Tensor],
        blocks: Sequence[Tensor],
        seed: int,
        written: Collection[str] = (),
    ) -> None:
        """`tensors` are whole, and by their indices."""
        calls = (interface.RankCall * len(self._ranks))()
        alive: list[Any] = []
        returns: list[tuple[Tensor, Tensor]] = []
        for i, (rank, block) in enumerate(
            zip(self._ranks, blocks, strict=True)
        ):
            own = tensors
            if len(self._ranks) > 1:
                own = rank.tiles_of(tensors, is_forward, written, returns)
            temporaries = SPARE_BLOCKS.take(rank.temporary_bytes, rank.device)
            call = rank.call_on(own, block, temporaries)
            call.seed = call.forward_seed = seed
            call.step = call.forward_step = 1
            if not is_forward:
                call.ticket = vars(block.untyped_storage()).pop("ticket")[1]
            calls[i] = call
            alive.append((temporaries, own, call))
        with self._lock:
            if not self.is_open:
                raise PassError("another thread has closed the compiled module")
            run = (
                self._c.partita_forward
                if is_forward
                else self._c.partita_backward
            )
            status = run(self._handle, calls)
            try:
                self._check(status)
            finally:
                if status == interface.FAILED:
                    self.close()
        for view, tile in returns:
            view.copy_(tile)
        for call, block, (temporaries, *_) in zip(
            calls, blocks, alive, strict=True
        ):
            SPARE_BLOCKS.give(temporaries)
            if is_forward:
                vars(block.untyped_storage())["ticket"] = self, call.ticket
            else:
                SPARE_BLOCKS.give(block)

    def forward(
        self, given: Tensors, written: Collection[str], seed: int
    ) -> tuple[dict[str, Tensor], list[Tensor]]:
        """Returns the outputs, and each rank's block of saved values.

        The `written` ones of the `given` tensors change in place.
        """
        first = self._ranks[0]
        tensors, outputs, copied = {}, {}, []
        for each in first.forward:
            if each.kind is Kind.OUTPUT:
                outputs[each.name] = tensor = new_result(
                    each.shape, each.dtype, first.device
                )
            else:
                tensor = fitted(
                    real := given[each.name], each.dtype, first.device
                )
                if tensor is not real and each.name in written:
                    copied.append((real, tensor))
            tensors[each.index] = tensor
        blocks = [
            SPARE_BLOCKS.take(x.saved_bytes, x.device) for x in self._ranks
        ]
        self._run(True, tensors, blocks, seed, written)
        for real, tensor in copied:
            real.data.copy_(shaped_like(tensor, real))
        return outputs, blocks

    def has_saved_in(self, blocks: Sequence[Tensor]) -> bool:
        """False if the blocks are used up, or are copies that a hook has made."""
        tickets = (
            vars(x.untyped_storage()).get("ticket", [None]) for x in blocks
        )
        return all(x[0] is self for x in tickets)

    def backward(
        self,
        blocks: Sequence[Tensor],
        weights: Tensors,
        incoming: Tensors,
        seed: int,
    ) -> dict[str, Tensor]:
        """Returns the gradients of inputs and weights, and uses up the blocks.

        An output that `incoming` lacks has a gradient of zero.
        """
        first = self._ranks[0]
        tensors, gradients = {}, {}
        for each in first.backward:
            given = (weights if each.kind in _VARIABLES else incoming).get(
                each.name
            )
            if each.kind in _GRADIENTS:
                gradients[each.name] = tensor = new_result(
                    each.shape, each.dtype, first.device
                )
            elif given is None and each.kind is Kind.OUTPUT_GRADIENT:
                tensor = torch.zeros(
                    each.shape, dtype=each.dtype, device=first.device
                )
            else:
                assert given is not None
                tensor = fitted(given, each.dtype, first.device)
            tensors[each.index] = tensor
        self._run(False, tensors, blocks, seed)
        return gradients

    def synchronize(self) -> None:
        """Waits for GPUs, which report a broken assumption only then."""
        with self._lock:
            self._check(self._c.partita_synchronize(self._handle))
