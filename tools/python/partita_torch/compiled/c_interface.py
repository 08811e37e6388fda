# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Declares the types of partita/library.h for ctypes."""

import ctypes as c
import enum
from typing import Any

INTERFACE_VERSION = 1
CPU, CUDA = 1, 2
THREADS, MPI, NCCL, MESSAGES = range(4)
BAD_CALL, BAD_VALUES, FAILED = 1, 2, 3
NCCL_ID_BYTES = 128
_INTEGERS = c.POINTER(c.c_int64)


class Kind(enum.IntEnum):
    INPUT = 0
    LABELS = 1
    OUTPUT = 2
    WEIGHT = 3
    BUFFER = 4
    STATE = 5
    OPTIMIZER_STATE = 6
    METRIC = 7
    OUTPUT_GRADIENT = 8
    INPUT_GRADIENT = 9
    WEIGHT_GRADIENT = 10


def _fields(**types: Any) -> list[tuple[str, Any]]:
    return list(types.items())


class DataType(c.Structure):
    _fields_ = _fields(code=c.c_uint8, bits=c.c_uint8, lanes=c.c_uint16)


class Tensor(c.Structure):
    _fields_ = _fields(
        data=c.c_void_p,
        device_type=c.c_int,
        device_id=c.c_int,
        ndim=c.c_int,
        dtype=DataType,
        shape=_INTEGERS,
        strides=_INTEGERS,
        byte_offset=c.c_uint64,
    )


class TensorInfo(c.Structure):
    _fields_ = _fields(
        name=c.c_char_p,
        kind=c.c_int,
        dtype=DataType,
        ndim=c.c_int,
        shape=_INTEGERS,
        tile_start=_INTEGERS,
        tile_shape=_INTEGERS,
        in_forward=c.c_int,
        in_backward=c.c_int,
        onnx_name=c.c_char_p,
        onnx_transposed=c.c_int,
    )


class Description(c.Structure):
    _fields_ = _fields(
        version=c.c_int,
        name=c.c_char_p,
        device_type=c.c_int,
        ranks=c.c_int,
        planned_device=c.c_int,
        is_function=c.c_int,
        has_backward=c.c_int,
        tensor_count=c.c_int,
        tensors=c.POINTER(TensorInfo),
        saved_bytes=c.c_size_t,
        temporary_bytes=c.c_size_t,
        batch=c.c_int64,
        sample_count=c.c_int64,
        samples=_INTEGERS,
    )


BEGIN = c.CFUNCTYPE(
    c.c_int,
    c.c_void_p,
    c.c_int,
    c.c_int,
    c.c_void_p,
    c.c_size_t,
    c.POINTER(c.c_void_p),
)
WAIT = c.CFUNCTYPE(c.c_int, c.c_void_p, c.c_void_p)


class Messages(c.Structure):
    _fields_ = _fields(context=c.c_void_p, send=BEGIN, receive=BEGIN, wait=WAIT)


class Options(c.Structure):
    _fields_ = _fields(
        weights=c.c_char_p,
        folder=c.c_char_p,
        seed=c.c_uint64,
        threads=c.c_int,
        gpus=c.POINTER(c.c_int),
        through_host=c.c_int,
        connection=c.c_int,
        mpi_comm=c.c_void_p,
        rank=c.c_int,
        nccl_id=c.c_char_p,
        messages=c.POINTER(Messages),
    )


class RankCall(c.Structure):
    _fields_ = _fields(
        tensors=c.POINTER(Tensor),
        tensor_count=c.c_int,
        saved=c.c_void_p,
        saved_bytes=c.c_size_t,
        temporaries=c.c_void_p,
        temporary_bytes=c.c_size_t,
        stream=c.c_void_p,
        seed=c.c_uint64,
        step=c.c_int64,
        ticket=c.c_uint64,
        forward_seed=c.c_uint64,
        forward_step=c.c_int64,
    )
