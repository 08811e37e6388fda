# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs the functions of compiled modules on emulated GPUs.

The stand-in and the emulation each have a memory of their own. So each pass gets
copies of its tensors, which return to PyTorch when it has ended.
"""

import ctypes as c
import shutil
import sys
from pathlib import Path

from partita_torch import driver
from partita_torch.compiled.library import Library

sys.path.append(str(Path(__file__).parents[2] / "sweep"))
from quick_build import toolchain_for


def build_emulated(run):
    def build(words, *args, **kwargs):
        if "--function" not in words:
            return run(words, *args, **kwargs)
        place = words.index("-o") + 1
        library, words = words[place], [x for x in words if x != "--cached"]
        words[place] = source = f"{library}.src"
        result = run([*words, "--emit=source"], *args, **kwargs)
        if not result[1]:
            toolchain_for("cuda", kind="Library").build(source, library)
            shutil.copy(Path(source, "train.cu"), ".")
        return result

    return build


def call_on_copies(library, function):
    """Wraps partita_forward or partita_backward, for one rank."""
    gpu, homes = library._c, vars(library).setdefault("homes", {})
    gpu.partita_gpu_allocate.restype = gpu.partita_gpu_stream.restype = (
        c.c_void_p
    )
    stream = c.c_void_p(gpu.partita_gpu_stream())

    def upload(address, size):
        # A block of saved values must keep its place.
        if (address, size) not in homes:
            homes[address, size] = gpu.partita_gpu_allocate(c.c_size_t(size))
        words = (
            c.c_void_p(homes[address, size]),
            c.c_void_p(address),
            c.c_size_t(size),
        )
        gpu.partita_gpu_upload(*words, stream)
        copies.append(words)
        return homes[address, size]

    def call(handle, calls):
        (own,) = calls
        own.stream = stream
        for each in own.tensors[: own.tensor_count]:
            if each.data:
                size = each.dtype.bits // 8
                for extent in each.shape[: each.ndim]:
                    size *= extent
                each.data = upload(each.data, size)
        if own.saved_bytes:
            own.saved = upload(own.saved, own.saved_bytes)
        if own.temporary_bytes:
            own.temporaries = upload(own.temporaries, own.temporary_bytes)
        status = function(handle, calls)
        while copies:
            copy, original, size = copies.pop()
            gpu.partita_gpu_download(original, copy, size, stream)
        return status

    copies = []
    return call


def install():
    start = Library.__init__

    def start_emulated(library, *args):
        start(library, *args)
        for name in "partita_forward", "partita_backward":
            function = getattr(library._c, name)
            setattr(library._c, name, call_on_copies(library, function))

    driver.run, Library.__init__ = build_emulated(driver.run), start_emulated
