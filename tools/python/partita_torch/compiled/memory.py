# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Provides the tensors that a function reads and writes, from PyTorch's memory."""

import ctypes as c
import mmap
import threading
from typing import Any

import torch
from torch import Tensor

_ALIGNMENT, _HUGE_PAGE = 16, 1 << 21
_LIBC = c.CDLL(None)


class _SpareBlocks:
    """Keeps large blocks of host memory from one call for the next.

    PyTorch caches a GPU's memory, but returns the host's to the system, and each
    page of a new block costs a fault.
    """

    _SMALLEST = 1 << 20

    def __init__(self) -> None:
        self._spare: list[torch.UntypedStorage] = []
        self._lock = threading.RLock()

    def take(self, size: int, device: torch.device) -> Tensor:
        block = torch.empty(0, dtype=torch.uint8, device=device)
        if device.type == "cpu" and size >= self._SMALLEST:
            with self._lock:
                self._spare.sort(key=len)
                for i, each in enumerate(self._spare):
                    if len(each) >= size:
                        return block.set_(self._spare.pop(i), 0, (size,))
                # Growing shapes must not leave a block of each size.
                del self._spare[-1:]
        return block.new_empty(size)

    def give(self, block: Tensor) -> None:
        if block.is_cpu and len(block) >= self._SMALLEST:
            with self._lock:
                self._spare.append(block.untyped_storage())

    def clear(self) -> None:
        with self._lock:
            self._spare.clear()


SPARE_BLOCKS = _SpareBlocks()


def new_result(
    shape: tuple[int, ...], dtype: torch.dtype, device: torch.device
) -> Tensor:
    """Asks for huge pages on the host, where each new page costs a fault."""
    tensor = torch.empty(shape, dtype=dtype, device=device)
    skipped = -tensor.data_ptr() % _HUGE_PAGE
    size = (tensor.nbytes - skipped) // _HUGE_PAGE * _HUGE_PAGE
    if tensor.is_cpu and size > 0:
        start = c.c_void_p(tensor.data_ptr() + skipped)
        _LIBC.madvise(start, c.c_size_t(size), mmap.MADV_HUGEPAGE)
    return tensor


def fitted(tensor: Tensor, dtype: torch.dtype, device: torch.device) -> Tensor:
    """Returns the tensor if a kernel can read it, and otherwise a copy."""
    if (
        tensor.dtype is dtype
        and tensor.is_contiguous()
        and tensor.device == device
        and tensor.data_ptr() % _ALIGNMENT == 0
    ):
        return tensor
    tensor = tensor.detach()
    if tensor.is_complex():
        tensor = torch.view_as_real(tensor.resolve_conj())
    return tensor.to(
        device, dtype, copy=True, memory_format=torch.contiguous_format
    )


def shaped_like(values: Tensor, tensor: Any) -> Tensor:
    """Undoes `fitted`. `tensor` may be anything with a dtype and a shape."""
    if tensor.dtype.is_complex:
        values = torch.view_as_complex(values)
    if values.shape != tensor.shape:
        # A view could not be written in place once autograd has returned it.
        values = values.new_empty(0).set_(
            values.untyped_storage(), 0, tensor.shape
        )
    return values.to(tensor.dtype)
