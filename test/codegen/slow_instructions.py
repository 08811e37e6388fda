# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Looks for fp64 and 64-bit division in the PTX of the kernels of transformers.

usage: slow_instructions.py NVCC RUNTIME_DIRECTORY [SOURCE...]

nvcc divides for the trip count of a grid-stride loop that it unrolls, although
most threads take one trip. `#pragma unroll 1` prevents that.
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

SOURCES = (
    "CausalConv CopyBoxes Dequantize DropoutMask Gather LayerNorm "
    "LinearAttention LinearCrossEntropy Movement Pad Reduce Rotary Slice "
    "Softmax TopK Transpose"
)


def kernels_of(nvcc: str, runtime: Path, source: str) -> list[str]:
    with tempfile.NamedTemporaryFile("r", suffix=".ptx") as ptx:
        flags = (
            f"-I{runtime}",
            f"-I{runtime}/include",
            "-std=c++20",
            "-arch=sm_80",
        )
        path = runtime / f"kernels/cuda/{source}.cu"
        subprocess.run([nvcc, *flags, "-ptx", "-o", ptx.name, path], check=True)
        return Path(ptx.name).read_text().split(".entry ")[1:]


def faults_of(kernel: str) -> list[str]:
    name = kernel[: kernel.index("(")]
    found = re.findall(r"\b(?:div|rem)\.[su]64", kernel)
    if "AddedSquares" in name:
        # A group of 32 elements becomes three doubles: sum, error and scale.
        loads = len(re.findall(r"\bld\.global\S*\.[fbu](?:16|32)", kernel))
        if 32 * kernel.count("cvt.f64.f32") > 3 * loads:
            found.append("cvt.f64.f32")
    # No transformer multiplies along an axis.
    elif "Product" not in name:
        found += re.findall(r"\S+\.f64", kernel)
    return [f"{name}: {instruction}" for instruction in sorted(set(found))]


def main(nvcc: str, runtime: str, *sources: str) -> None:
    faults = []
    for source in sources or SOURCES.split():
        kernels = kernels_of(nvcc, Path(runtime), source)
        assert kernels, source
        faults += [fault for kernel in kernels for fault in faults_of(kernel)]
    assert not faults, "\n".join(faults)


if __name__ == "__main__":
    main(*sys.argv[1:])
