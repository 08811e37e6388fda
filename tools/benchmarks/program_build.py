# ===- program_build - what it costs to build a deep program ---------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Measures g++ and nvcc on the programs of transformers of several depths.

The blocks have 1,024 features, and eight ranks train them with AdamW under
ZeRO 3. Each line has the lines and statements of the source, and the CPU time
and the peak memory of the compiler, with the flags of `partita compile` and
without linking. The CUDA program is in bf16, for sm_90.
"""

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path

import deep_models

INCLUDE = Path(__file__).resolve().parents[2] / "runtime" / "include"
TRAINING = (
    "--loss causal_lm --optimizer adamw --batch 64 --ranks 8 --zero 3 "
    "--search off --quiet --emit source"
)
# For each target: the flags of Partita, the source, and the compiler's command.
TARGETS = {
    "cpu": (
        "",
        "train.cpp",
        "g++ -O3 -march=native -ffp-contract=fast -fno-math-errno "
        "-fno-trapping-math -fopenmp",
    ),
    "cuda": (
        "--precision bf16 --arch sm_90",
        "train.cu",
        "nvcc -O0 -gencode=arch=compute_90,code=sm_90 "
        "-gencode=arch=compute_90,code=compute_90",
    ),
}


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--blocks", type=int, nargs="+", default=[8, 32, 80], help="the depths"
    )
    parser.add_argument(
        "--targets", nargs="+", choices=list(TARGETS), default=list(TARGETS)
    )


def measure(command: list[str]) -> tuple[float, int]:
    """Returns the CPU seconds of a command, and its largest process in MB."""
    child = os.posix_spawnp(command[0], command, os.environ)
    _, status, usage = os.wait4(child, 0)
    if status != 0:
        sys.exit(f"bench: error: {' '.join(command)} failed")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1024 // 10**6


def emit(arguments: argparse.Namespace, target: str, blocks: int) -> Path:
    """Returns the source of a program."""
    flags, source, _ = TARGETS[target]
    folder: Path = arguments.folder / "program_build"
    folder.mkdir(parents=True, exist_ok=True)
    model, output = folder / "model.onnx", folder / f"{target}{blocks}.src"
    deep_models.transformer(model, blocks, width=1024, tokens=512)
    # Weights of zeros need no file.
    flags += f" --train-constants --init zeros {TRAINING} --target {target}"
    partita = arguments.build / "bin" / "partita"
    command = [partita, "compile", model, *flags.split(), "-o", output]
    subprocess.run(command, check=True)
    return output / source


def run(arguments: argparse.Namespace) -> None:
    os.environ["PATH"] += os.pathsep + "/usr/local/cuda/bin"
    line = "{:8}{:>7}{:>8}{:>12}{:>7}{:>9}{:>7}".format
    print(line("", "blocks", "lines", "statements", "CPU s", "of first", "MB"))
    for target in arguments.targets:
        compiler, *flags = TARGETS[target][2].split()
        if not shutil.which(compiler):
            print(f"{compiler} is not installed, so {target} is left out")
            continue
        flags += ["-std=c++17", f"-I{INCLUDE}", "-c"]
        first = 0.0
        for blocks in arguments.blocks:
            source = emit(arguments, target, blocks)
            output = str(source.parent.with_suffix(".o"))
            seconds, peak = measure(
                [compiler, *flags, str(source), "-o", output]
            )
            first = first or seconds
            text = source.read_text()
            sizes = blocks, text.count("\n"), text.count(";")
            times = f"{seconds:.1f}", f"{seconds / first:.2f}"
            print(line(compiler, *sizes, *times, peak), flush=True)
