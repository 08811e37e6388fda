# ===- doctor.py - partita doctor --full on emulated GPUs ------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Runs the doctor with compilers that build for the emulation.

usage: doctor.py LINK-FILE CARD FAULT ARGUMENT...

CARD is a name of stand_ins.py, and FAULT one of FAULTS.
The current folder gets the stand-ins.
"""

import os
import shlex
import subprocess
import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS / "sweep"), str(TESTS / "tools" / "train")]
import stand_ins  # noqa: E402
from exactness import Toolchain  # noqa: E402

KERNELS = TESTS.parent / "runtime" / "kernels" / "cuda"
# Each changes a source of the runtime or of the program by a script of sed, or
# names a call that the only GPU leaves undone.
FAULTS = {
    "none": ("", ""),
    "tiles": ("CudnnTiled.cu", r"s/logSums\[i\] = /&0.2F + /"),
    "grouped": ("a call", "cudnnBackendExecute"),
    "scan": (
        "LinearAttention.cu",
        r"s/tensor.load<1>\(at\)/Pack<1>{{0.9F * &.at[0]}}/",
    ),
    "halo": ("train.cu", r"/HaloGrad\.communicate/d"),
    "copy": ("train.cu", r"/rank\.copyToHost\(gather1,/d"),
}


def build_changed(tools, name, edit):
    """Returns the words that link a changed source in place of the runtime's."""
    source = subprocess.check_output(["sed", "-E", edit, KERNELS / name])
    assert source != (KERNELS / name).read_bytes(), f"{name} has no such line"
    Path("changed.cpp").write_bytes(source)
    includes = [f"-I{KERNELS}", f"-I{KERNELS.parents[1]}"]
    subprocess.run(
        [*tools.compiler, *includes, "-c", "changed.cpp"], check=True
    )
    return [os.path.abspath("changed.o"), "-Wl,--allow-multiple-definition"]


def write_script(name, text):
    path = Path(name).resolve()
    path.write_text(f"#!/bin/bash\n{text}\n")
    path.chmod(0o755)
    return str(path)


def main(link_file, card, fault, *arguments):
    place, edit = FAULTS[fault]
    dropped = edit if place == "a call" else ""
    card, count = getattr(stand_ins, card), 1 if dropped else 2
    stand_ins.install(*[card] * count)
    tools = Toolchain(link_file, "train.cu")
    if place and (KERNELS / place).exists():
        tools.link[:0] = build_changed(tools, place, edit)
    edit = edit if place == "train.cu" else ""
    compiler = shlex.join([*tools.compiler, *tools.include])
    # Both commands of a build end in the same words for every program.
    os.environ["CUDACXX"] = write_script(
        "nvcc",
        '[[ " $* " == *" -c "* ]] || exit 1\n'
        f'sed -E -i {shlex.quote(edit)} "${{@: -3:1}}"\n'
        f'exec {compiler} -x c++ "${{@: -4}}"',
    )
    os.environ["CXX"] = write_script(
        "c++",
        '[[ $* == *libPartitaKernelsCuda* ]] || exec c++ "$@"\n'
        f'exec {tools.linker} "${{@:1:3}}" {shlex.join(tools.link)}',
    )
    os.environ.update(
        PARTITA_EMULATION_DEVICES=str(count),
        PARTITA_EMULATION_DROP=dropped,
        PARTITA_EMULATION_PATIENCE="300000",
        PARTITA_EMULATION_ARCH=card[1].replace(".", ""),
        PARTITA_EMULATION_CUDNN_VERSION="92800",
    )
    os.execvp("partita", ["partita", "doctor", *arguments])


if __name__ == "__main__":
    main(*sys.argv[1:])
