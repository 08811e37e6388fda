# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Pickles data for workers, which never use a GPU."""

import ctypes
import functools
import operator
import os
import pickle
from collections.abc import Callable
from typing import Any, BinaryIO

import cloudpickle  # type: ignore[import-untyped]
import numpy as np
import torch

from ..workers.readers import is_connection
from . import redirect

# Workers on other hosts lack this package.
cloudpickle.register_pickle_by_value(redirect)


class _Call:
    """Is unpickled as the result of a call."""

    def __init__(self, function: Callable[..., Any], *arguments: Any) -> None:
        self._reduced = function, arguments

    def __reduce__(self) -> tuple[Any, ...]:
        return self._reduced


class _HostPickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Writes a storage as its bytes, whatever its device and address."""

    # If pickling fails, this is the object that it has failed on.
    latest: Any = None

    def reducer_override(self, thing: Any) -> Any:
        kind, self.latest = type(thing), thing
        if is_connection(thing):
            raise TypeError(f"cannot pickle {kind.__name__!r} object")
        if kind is torch.TypedStorage:
            wrap = functools.partial(  # type: ignore[misc]
                torch.TypedStorage,
                wrap_storage=thing._untyped_storage,
                dtype=thing.dtype,
                _internal=True,
            )
            return operator.methodcaller("__call__"), (wrap,)
        if kind is torch.UntypedStorage and thing.device.type != "meta":
            return _reduce_storage(thing)
        if kind is torch.Generator and redirect.is_gpu(thing.device):
            return redirect.generator_on_host(thing).__reduce__()
        reduced = super().reducer_override(thing)
        if issubclass(kind, type) and reduced is not NotImplemented:
            # Pickling an instance adds this to its class, for the next time.
            for members, _ in reduced[2:3]:
                members.pop("__slotnames__", None)
        return reduced


def _reduce_storage(storage: torch.UntypedStorage) -> tuple[Any, ...]:
    if not storage.size():
        return torch.UntypedStorage, ()
    # NumPy would pin the storage's size for good, and so gets only its address.
    host = storage.cpu()
    memory = (ctypes.c_char * host.size()).from_address(host.data_ptr())
    vars(memory)["owner"] = host
    as_bytes = functools.partial(torch.frombuffer, dtype=torch.uint8)
    tensor = _Call(as_bytes, pickle.PickleBuffer(memory))
    return operator.methodcaller("untyped_storage"), (tensor,)


def find_unpicklable(value: Any) -> Any:
    """Returns the first object in `value` that has no pickle, or None."""
    with open(os.devnull, "wb") as nowhere:
        pickler = _HostPickler(nowhere, protocol=5)
        try:
            pickler.dump(value)
        except Exception:
            return pickler.latest
    return None


def fits(value: Any, most_bytes: int) -> bool:
    """True if `value` has a pickle of at most this size."""

    class Counter:
        size = 0

        def write(self, data: Any) -> None:
            self.size += memoryview(data).nbytes
            if self.size > most_bytes:
                raise OverflowError

    class Pickler(_HostPickler):
        def reducer_override(self, thing: Any) -> Any:
            # Its pickle would first read the whole file.
            if issubclass(type(thing), np.memmap):
                raise OverflowError
            return super().reducer_override(thing)

    try:
        Pickler(Counter(), protocol=5).dump(value)
    except Exception:
        return False
    return True


def dump(value: Any, file: BinaryIO, for_workers: bool = True) -> None:
    """Like cloudpickle.dump, but equal values give equal bytes.

    `file.write` also gets buffers that are not `bytes`.
    """
    # Any function might call .cuda(). Counting devices does not start CUDA.
    if for_workers and torch.cuda.device_count():
        set_up = _Call(redirect.keep_worker_on_host)
        value = _Call(operator.itemgetter(1), (set_up, value))
    _HostPickler(file, protocol=5).dump(value)
