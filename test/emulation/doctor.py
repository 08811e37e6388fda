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
import shutil
import subprocess
import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS / "sweep"), str(TESTS / "tools" / "train")]
import stand_ins  # noqa: E402
from quick_build import Toolchain  # noqa: E402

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
    "rate": ("train.cu", r"s/AttentionDropout\{0.5f/AttentionDropout{0.4f/"),
    "masks": ("train.cu", r"0,/DropoutDraw\{rank.seed/s//& + 1/"),
    "cast": ("../../comm/nccl/Casts.cu", r"s/To>\(x\[i\]/To>(x[i - i % 2]/"),
    "shape": ("train.cu", r"s/(fusedAdd\(compute, 4), 16,/\1, 15,/"),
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


def emulate_measuring(link_file):
    """Returns a partita beside which the program that measures is emulated."""
    build = Path(shutil.which("partita")).resolve().parents[1]
    Path("prefix/bin").mkdir(parents=True, exist_ok=True)
    for each in *build.iterdir(), *(build / "bin").iterdir():
        link = "prefix" / each.relative_to(build)
        if (
            each.name not in ("partita", "partita-measure-cuda")
            and not link.exists()
        ):
            link.symlink_to(each)
    Toolchain(link_file, "measure.cu").build(
        str(build / "tools" / "partita-measure"),
        "prefix/bin/partita-measure-cuda",
    )
    # The program finds its helpers from its own place, behind any link.
    return shutil.copy(build / "bin" / "partita", "prefix/bin")


def emulate_host(link_file, card, fault="none"):
    """Gives this process and its children the GPUs and their compilers."""
    place, edit = FAULTS[fault]
    dropped = edit if place == "a call" else ""
    card, count = getattr(stand_ins, card), 1 if dropped else 2
    stand_ins.install(*[card] * count)
    tools = Toolchain(link_file, "train.cu")
    if place and (KERNELS / place).exists():
        tools.link[:0] = build_changed(tools, place, edit)
    edit = edit if place == "train.cu" else ""
    compiler = shlex.join([*tools.compiler, *tools.include])
    # A compilation ends in its own files, and a link begins with them.
    os.environ["CUDACXX"] = write_script(
        "nvcc",
        '[[ " $* " == *" -c "* ]] || exit 1\n'
        f'sed -E -i {shlex.quote(edit)} "${{@: -3:1}}"\n'
        f'exec {compiler} -x c++ "${{@: -4}}"',
    )
    os.environ["CXX"] = write_script(
        "c++",
        '[[ $* == *libPartitaKernelsCuda* ]] || exec c++ "$@"\n'
        "for ((n = 1; n < $#; ++n)); do [[ ${!n} == -o ]] && break; done\n"
        f'exec {tools.linker} "${{@:1:n+1}}" {shlex.join(tools.link)}',
    )
    os.environ.update(
        PARTITA_EMULATION_DEVICES=str(count),
        PARTITA_EMULATION_DROP=dropped,
        PARTITA_EMULATION_PATIENCE="300000",
        PARTITA_EMULATION_ARCH=card[1].replace(".", ""),
        PARTITA_EMULATION_CUDNN_VERSION="92800",
    )


def main(link_file, card, fault, *arguments):
    emulate_host(link_file, card, fault)
    calibrates = "calibration" in arguments
    partita = emulate_measuring(link_file) if calibrates else "partita"
    os.execvp(partita, ["partita", "doctor", *arguments])


if __name__ == "__main__":
    main(*sys.argv[1:])
