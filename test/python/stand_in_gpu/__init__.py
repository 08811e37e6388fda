# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gives PyTorch's CUDA build a GPU whose memory and kernels are the host's.

Start Python with `environment()`, and call `install()` there. Dispatch,
autocast, the allocator and pickling are then PyTorch's own. The stand-in shows
neither cuDNN nor a GPU's rounding, apart from that of TF32 matmuls.
"""

import os
import shutil
import subprocess
from pathlib import Path


def environment(folder):
    """Builds the runtime in `folder`, and returns the variables that load it."""
    nvcc = Path(shutil.which("nvcc") or "/usr/local/cuda/bin/nvcc").resolve()
    here = Path(__file__).parent
    # PyTorch also opens the driver, by this name.
    library = Path(folder).absolute() / "libcuda.so.1"
    subprocess.run(
        ["c++", "-std=c++17", "-shared", "-fPIC", f"-Wl,-soname,{library.name}"]
        + [f"-I{nvcc.parents[1]}/include", "-I/usr/local/cuda/include"]
        + [here / "Runtime.cpp", "-o", library],
        check=True,
    )
    path = [str(here.parent), *filter(None, [os.environ.get("PYTHONPATH")])]
    return {"LD_PRELOAD": str(library), "PYTHONPATH": os.pathsep.join(path)}


def install():
    """Registers the kernels. Without them, tensors can only be copied."""
    from . import functions, kernels

    kernels.register()
    functions.install()
