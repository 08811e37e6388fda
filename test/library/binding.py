# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Calls partita/library.h with NumPy arrays, on CPUs or emulated GPUs.

library = build_library("train.src", "cpu")  # or Library("model.so")
with Function(library) as function:
    call = function.forward(function.initial() | {"x": x}, seed=1)
    weights, inputs = function.backward(call, {"y": dy})
    call.outputs["y"], weights["w"], inputs["x"]
"""

import ctypes as c
import shutil
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

import ml_dtypes
import numpy as np
import numpy.typing as npt
import pytest
from partita_torch.compiled.c_interface import (
    BAD_CALL,
    CPU,
    CUDA,
    THREADS,
    DataType,
    Description,
    Kind,
    Options,
    RankCall,
    Tensor,
)
from quick_build import toolchain_for

Array = npt.NDArray[Any]
# These are DLPack's codes of NumPy's kinds, of which V is bfloat16.
TYPE_CODES = {"i": 0, "u": 1, "f": 2, "V": 4, "b": 6}


VARIABLES = Kind.WEIGHT, Kind.BUFFER, Kind.STATE


class LibraryError(Exception):
    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


def refused(status: int, words: str) -> Any:
    return pytest.raises(
        LibraryError, match=words, check=lambda x: x.status == status
    )


@dataclass(frozen=True)
class Listed:
    """A tensor as one rank has it. `tile` indexes the whole, or is None."""

    name: str
    kind: Kind
    dtype: np.dtype[Any]
    shape: tuple[int, ...]
    tile: tuple[slice, ...] | None
    in_forward: bool
    in_backward: bool


def numpy_type(given: DataType) -> np.dtype[Any]:
    kind = next(k for k, code in TYPE_CODES.items() if code == given.code)
    return np.dtype(
        ml_dtypes.bfloat16 if kind == "V" else f"{kind}{given.bits // 8}"
    )


def tensor_of(array: Array) -> Tensor:
    """The result points into the array, which must outlive it."""
    numbers = c.c_int64 * array.ndim
    return Tensor(
        data=array.ctypes.data,
        device_type=CPU,
        ndim=array.ndim,
        dtype=DataType(TYPE_CODES[array.dtype.kind], 8 * array.itemsize, 1),
        shape=numbers(*array.shape),
        strides=numbers(*(step // array.itemsize for step in array.strides)),
    )


class Library:
    def __init__(self, path: str | Path) -> None:
        self.path = Path(path).resolve()
        self.c = c.CDLL(str(self.path))
        self.c.partita_error.restype = c.c_char_p
        self.c.partita_describe.restype = c.POINTER(Description)
        self.ranks: int = self.describe().ranks
        self.on_gpus: bool = self.describe().device_type == CUDA
        if hasattr(self.c, "partita_gpu_stream"):
            self.c.partita_gpu_stream.restype = c.c_void_p
            self.c.partita_gpu_allocate.restype = c.c_void_p

    def call(self, name: str, *arguments: object) -> None:
        if status := getattr(self.c, f"partita_{name}")(*arguments):
            raise LibraryError(status, self.c.partita_error().decode())

    def describe(self, rank: int = 0) -> Description:
        found = self.c.partita_describe(rank)
        if not found:
            raise LibraryError(BAD_CALL, self.c.partita_error().decode())
        description: Description = found.contents
        return description

    def tensors(self, rank: int = 0) -> list[Listed]:
        description = self.describe(rank)
        return [
            Listed(
                each.name.decode(),
                Kind(each.kind),
                numpy_type(each.dtype),
                tuple(each.shape[: each.ndim]),
                tuple(
                    slice(
                        each.tile_start[i],
                        each.tile_start[i] + each.tile_shape[i],
                    )
                    for i in range(each.ndim)
                )
                if each.tile_shape
                else None,
                bool(each.in_forward),
                bool(each.in_backward),
            )
            for each in description.tensors[: description.tensor_count]
        ]

    def find(self, name: str, kinds: Iterable[Kind]) -> Listed:
        return next(
            x for x in self.tensors() if x.name == name and x.kind in kinds
        )

    def samples(self, rank: int) -> list[int]:
        description = self.describe(rank)
        return list(description.samples[: description.sample_count])

    def nccl_id(self) -> bytes:
        identifier = c.create_string_buffer(128)
        self.call("make_nccl_id", identifier)
        return identifier.raw


def new_path_beside(other: str | Path) -> Path:
    """A process loads a path only once, so each library gets a new one."""
    folder = tempfile.mkdtemp(prefix="library-", dir=Path(other).parent)
    return Path(folder, "model.so")


def load_copy(path: str | Path) -> Library:
    """Loads a library that `partita compile` has built, under a new path."""
    copy = new_path_beside(path)
    shutil.copy(path, copy)
    shutil.copytree(f"{path}.src", f"{copy}.src", symlinks=True)
    return Library(copy)


def build_library(folder: str | Path, target: str) -> Library:
    """Builds an emitted folder quickly, for "cpu" or for emulated "cuda"."""
    path = new_path_beside(folder)
    shutil.copytree(folder, f"{path}.src", symlinks=True)
    toolchain_for(target, kind="Library").build(f"{path}.src", str(path))
    return Library(path)


class Handle:
    """The keywords are the fields of PartitaOptions."""

    def __init__(self, library: Library, **options: Any) -> None:
        self.library, self.c = library, c.c_void_p()
        self.options = Options(**{"threads": 1} | options)
        library.call("open", c.byref(self.options), c.byref(self.c))
        has_all = self.options.connection == THREADS
        self.ranks = range(library.ranks) if has_all else [self.options.rank]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.call("close")

    def call(self, name: str, *arguments: object) -> None:
        self.library.call(name, self.c, *arguments)


class Program(Handle):
    def write(self, **arrays: Array) -> None:
        for name, array in arrays.items():
            self.call("write", name.encode(), c.byref(tensor_of(array)), None)

    def read(self, name: str) -> Array:
        listed = self.library.find(name, set(Kind) - {Kind.INPUT, Kind.LABELS})
        array = np.empty(listed.shape, listed.dtype)
        self.call("read", name.encode(), c.byref(tensor_of(array)), None)
        return array

    def step(self) -> float:
        loss = c.c_float()
        self.call("step", c.byref(loss))
        return loss.value

    def set(self, name: str, value: float) -> None:
        self.call("set", name.encode(), c.c_double(value))

    def get(self, name: str) -> float:
        value = c.c_double()
        self.call("get", name.encode(), c.byref(value))
        return value.value


class Buffer:
    """A copy of an array in the memory of a rank's device."""

    def __init__(
        self,
        library: Library,
        array: Array,
        gpu: int = 0,
        stream: int | None = None,
    ) -> None:
        self.native = library.c if library.on_gpus else None
        self.gpu, self.stream = gpu, c.c_void_p(stream)
        self.array = np.array(array, order="C")
        self.tensor = tensor_of(self.array)
        self.bytes = c.c_size_t(self.array.nbytes)
        if self.native:
            self.native.partita_gpu_select(gpu)
            self.tensor.data = self.native.partita_gpu_allocate(
                c.c_size_t(max(self.array.nbytes, 1))
            )
            self.tensor.device_type, self.tensor.device_id = CUDA, gpu
            self.copy("upload", self.tensor.data, self.array.ctypes.data)

    def copy(self, direction: str, to: int, source: int) -> None:
        if self.native and self.array.size:
            self.native.partita_gpu_select(self.gpu)
            getattr(self.native, f"partita_gpu_{direction}")(
                c.c_void_p(to), c.c_void_p(source), self.bytes, self.stream
            )

    def read(self) -> Array:
        self.copy("download", self.array.ctypes.data, self.tensor.data)
        return self.array

    def free(self) -> None:
        if self.native:
            self.native.partita_gpu_select(self.gpu)
            self.native.partita_gpu_free(c.c_void_p(self.tensor.data))


def unwritten(shape: Sequence[int], dtype: npt.DTypeLike) -> Array:
    """Returns bytes of 255, which are NaN in every floating-point type."""
    array = np.empty(shape, dtype)
    array.reshape(-1).view(np.uint8).fill(255)
    return array


@dataclass
class Call:
    """A forward call of all ranks of a handle, until its backward call."""

    values: Mapping[str, Array]
    native: Any
    blocks: list[Buffer]
    outputs: dict[str, Array] = field(default_factory=dict)
    state: dict[str, Array] = field(default_factory=dict)


class Function(Handle):
    """Cuts whole arrays into the ranks' tiles, and joins their results.

    By default the handle runs all ranks as threads. Copies of a result must
    agree bit by bit, and what no rank of the handle writes is NaN.
    """

    def __init__(self, library: Library, **options: Any) -> None:
        super().__init__(library, **options)
        order = sorted(
            range(library.ranks),
            key=lambda x: library.describe(x).planned_device,
        )
        given = self.options.gpus
        self.gpus = [
            given[i] if given else order.index(rank)
            for i, rank in enumerate(self.ranks)
        ]
        self.streams: list[int | None] = [None] * len(self.gpus)
        for i, gpu in enumerate(self.gpus if library.on_gpus else []):
            library.c.partita_gpu_select(gpu)
            self.streams[i] = library.c.partita_gpu_stream()

    def buffer(self, place: int, array: Array) -> Buffer:
        return Buffer(
            self.library, array, self.gpus[place], self.streams[place]
        )

    def initial(self, rank: int = -1) -> dict[str, Array]:
        """Returns the initial variables: whole, or the tiles of a rank."""
        values = {}
        for each in self.library.tensors(max(rank, 0)):
            tile = each.tile if rank >= 0 else ()
            if each.kind in VARIABLES and tile is not None:
                array = np.array(unwritten(each.shape, each.dtype)[tile])
                self.call(
                    "read_initial",
                    each.name.encode(),
                    rank,
                    c.byref(tensor_of(array)),
                    None,
                )
                values[each.name] = array
        return values

    def prepare(
        self, values: Mapping[str, Array], seed: int = 0, step: int = 0
    ) -> Call:
        call = Call(values, (RankCall * len(self.ranks))(), [])
        for place, rank in enumerate(self.ranks):
            size = self.library.describe(rank).saved_bytes
            call.blocks.append(self.buffer(place, unwritten([size], np.uint8)))
            native = call.native[place]
            native.saved, native.saved_bytes = call.blocks[-1].tensor.data, size
            native.stream, native.seed, native.step = (
                self.streams[place],
                seed,
                step,
            )
        return call

    def bind(
        self, call: Call, name: str, given: Mapping[Kind, Mapping[str, Array]]
    ) -> list[tuple[Listed, Buffer]]:
        """Gives the call the tiles of the pass `name`, as far as `given`."""
        buffers = []
        for place, rank in enumerate(self.ranks):
            listed = self.library.tensors(rank)
            tensors = (Tensor * len(listed))()
            for index, each in enumerate(listed):
                if each.tile is None or not getattr(each, f"in_{name}"):
                    continue
                if each.kind in given:
                    whole = np.asarray(given[each.kind][each.name], each.dtype)
                else:
                    whole = unwritten(each.shape, each.dtype)
                buffer = self.buffer(
                    place, whole.reshape(each.shape)[each.tile]
                )
                tensors[index] = buffer.tensor
                buffers.append((each, buffer))
            call.native[place].tensors = tensors
            call.native[place].tensor_count = len(listed)
        return buffers

    def run(
        self,
        call: Call,
        name: str,
        given: Mapping[Kind, Mapping[str, Array]],
        results: Sequence[Kind],
    ) -> list[dict[str, Array]]:
        buffers = self.bind(call, name, given)
        try:
            self.call(name, call.native)
            # These copies wait only for the caller's streams.
            tiles = [(each, buffer.read()) for each, buffer in buffers]
            self.call("synchronize")
        finally:
            for _, buffer in buffers:
                buffer.free()
        for each, tile in tiles:
            if each.kind not in results:
                before = np.asarray(given[each.kind][each.name], each.dtype)
                same = (
                    before.reshape(each.shape)[each.tile].tobytes()
                    == tile.tobytes()
                )
                assert same, f"{name} has changed {each.name}"
        return [self.join(kind, tiles) for kind in results]

    def join(
        self, kind: Kind, tiles: Sequence[tuple[Listed, Array]]
    ) -> dict[str, Array]:
        wholes = {
            x.name: unwritten(x.shape, x.dtype)
            for x in self.library.tensors()
            if x.kind == kind
        }
        for each, tile in tiles:
            if each.kind == kind:
                wholes[each.name][each.tile] = tile
        for each, tile in tiles:
            if each.kind == kind:
                same = wholes[each.name][each.tile].tobytes() == tile.tobytes()
                assert same, f"ranks have different copies of {each.name}"
        return wholes

    def forward(
        self, values: Mapping[str, Array], seed: int = 0, step: int = 0
    ) -> Call:
        """`values` has the inputs and the variables, and stays as it is."""
        call = self.prepare(values, seed, step)
        given = dict.fromkeys([Kind.INPUT, *VARIABLES], values)
        call.outputs, call.state = self.run(
            call, "forward", given, [Kind.OUTPUT, Kind.STATE]
        )
        return call

    def backward(
        self, call: Call, gradients: Mapping[str, Array]
    ) -> tuple[dict[str, Array], dict[str, Array]]:
        """Returns the gradients of the weights, and those of the inputs."""
        given = dict.fromkeys(VARIABLES, {**call.values, **call.state})
        weights, inputs = self.run(
            call,
            "backward",
            {**given, Kind.OUTPUT_GRADIENT: gradients},
            [Kind.WEIGHT_GRADIENT, Kind.INPUT_GRADIENT],
        )
        return weights, inputs
