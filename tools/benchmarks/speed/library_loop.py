# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Calls partita/library.h in a process without PyTorch, as a C program would.

Each step and each prediction includes the copies of its inputs and results.
"""

import ctypes as c
from typing import Any

import numpy as np
from measuring import Failure
from partita_torch.compiled import c_interface
from partita_torch.compiled.c_interface import Kind

from .task import Task, handed_over


def reference_to(array: Any) -> Any:
    """Describes a contiguous array of integers or floats to DLPack."""
    code = {"i": 0, "f": 2}[array.dtype.kind]
    tensor = c_interface.Tensor(
        data=array.ctypes.data,
        device_type=c_interface.CPU,
        ndim=array.ndim,
        dtype=c_interface.DataType(code, 8 * array.itemsize, 1),
        shape=(c.c_int64 * array.ndim)(*array.shape),
    )
    return c.byref(tensor)


class Handle:
    def __init__(self, task: Task) -> None:
        self.library = c.CDLL(str(task.folder / "libmodel.so"))
        self.library.partita_error.restype = c.c_char_p
        describe = self.library.partita_describe
        describe.restype = c.POINTER(c_interface.Description)
        whole = describe(0).contents
        tensors = whole.tensors[: whole.tensor_count]
        given = [Kind.INPUT] if task.row.predicts else [Kind.INPUT, Kind.LABELS]
        self.batch = {
            each.name: np.load(task.folder / f"data/{each.name.decode()}.npy")
            for each in tensors
            if each.kind in given
        }
        output = next(each for each in tensors if each.kind == Kind.OUTPUT)
        self.output_name = output.name
        self.output = np.empty(output.shape[: output.ndim], np.float32)
        self.handle, options = c.c_void_p(), c_interface.Options(threads=1)
        self.call("open", c.byref(options), c.byref(self.handle))

    def call(self, name: str, *arguments: object) -> None:
        if getattr(self.library, f"partita_{name}")(*arguments):
            raise Failure(self.library.partita_error().decode())

    def write(self) -> None:
        for name, array in self.batch.items():
            self.call("write", self.handle, name, reference_to(array), None)

    def step(self) -> float:
        loss = c.c_float()
        self.write()
        self.call("step", self.handle, c.byref(loss))
        return loss.value

    def predict(self) -> Any:
        self.write()
        self.call("predict", self.handle)
        output = reference_to(self.output)
        self.call("read", self.handle, self.output_name, output, None)
        return self.output


if __name__ == "__main__":
    task = handed_over()
    if task.row.predicts:
        task.predict(Handle(task).predict)
    task.train(Handle(task).step)
