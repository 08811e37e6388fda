# ===- judge.py - the real cuDNN judges our graphs of attention ------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Compares Partita's rules and the emulation with the real cuDNN.

usage: judge.py support [SOURCE...]     all layers, and those of these programs
       judge.py compile SM,... [LAYER...]    backward kernels and workspaces

It needs no GPU, and checks no computed number.
"""

import functools
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

from passes import LAYERS, Pass, passes_in, passes_of

# For each compute capability: the multiprocessors, their resident blocks and
# threads, and the KiB of shared memory that a block may have.
GPUS = {
    75: (40, 16, 1024, 64),
    80: (108, 32, 2048, 163),
    86: (82, 16, 1536, 99),
    89: (128, 24, 1536, 99),
    90: (132, 32, 2048, 227),
    100: (148, 32, 2048, 227),
    120: (170, 24, 1536, 99),
}
# The obstacles that are Partita's own choice, where cuDNN might accept. Its
# manual ends at heads of 256 features.
CHOSEN = re.compile("dropout masks|on Hopper for|MiB|heads of 512")
MOST_CALL_BYTES = 512 << 20


class Verdict(NamedTuple):
    obstacle: str
    objection: str
    score_bytes: int
    workspace: int


def properties_of(capability: int) -> str:
    """Returns the JSON in which cuDNN describes a device."""
    multiprocessors, blocks, threads, shared = GPUS[capability]
    unused = """cudaDeviceId pciDeviceId isTccDriver smCountOrigin
        oversizedSharedMemoryPerBlock""".split()
    return json.dumps(
        {
            **dict.fromkeys(unused, 0),
            "deviceName": f"sm_{capability}",
            "deviceVer": 10 * capability,
            "driverVer": 13000,
            "l2CacheSize": 32 << 20,
            "maxBlockSize": [1024, 1024, 64],
            "maxCtasPerSM": blocks,
            "maxGridSize": [2**31 - 1, 65535, 65535],
            "maxRegistersPerSM": 65536,
            "maxSharedMemoryPerBlock": 48 << 10,
            "maxSharedMemoryPerBlockOptin": shared << 10,
            "maxThreadsPerBlock": 1024,
            "maxThreadsPerSM": threads,
            "memClockRateKHz": 1500000,
            "memoryBusWidth": 512,
            "multiProcessorCount": multiprocessors,
            "regsPerBlock": 65536,
            "reservedSharedMemoryPerBlock": 1024 * (capability >= 80),
            "smClockRateKHz": 1500000,
            "supportCoopLaunch": 1,
            "totalGlobalMem": 16 << 30,
            "warpSize": 32,
        }
    )


@functools.cache
def environment_for(libraries: Path) -> dict[str, str]:
    """The cuDNN in this folder needs a driver, so it gets one without GPUs."""
    names = {
        name.decode()
        for part in ("graph", "engines_runtime_compiled")
        for name in re.findall(
            rb"\0(cu[A-Z]\w+)",
            (libraries / f"libcudnn_{part}.so.9").read_bytes(),
        )
    }
    source = "enum { kNoDevice = 100 };\n"
    for name in sorted(names):
        result = "*n = 0" if name == "cuDeviceGetCount" else "kNoDevice"
        source += f"int {name}(int *n) {{ return {result}; }}\n"
    # Each version of cuDNN asks the driver for other functions.
    folder = tempfile.mkdtemp(prefix="driver-", dir=Path.cwd())
    command = [*"cc -shared -fPIC -x c - -o".split(), f"{folder}/libcuda.so.1"]
    subprocess.run(command, input=source, text=True, check=True)
    inherited = os.environ.get("LD_LIBRARY_PATH", "")
    return {
        **os.environ,
        "LD_LIBRARY_PATH": f"{folder}:{libraries}:{inherited}",
    }


def linked_cudnn() -> Path:
    """Returns the folder of the cuDNN that programs of this build load."""
    program = shutil.which("cudnn-judge")
    assert program, "this build has no cudnn-frontend; run tools/run-tests"
    listed = subprocess.check_output(["ldd", program], text=True)
    return Path(re.findall(r"=> (.+)/libcudnn\.so", listed)[0])


def ask(
    program: str, mode: str, capability: int, passes: list[Pass]
) -> tuple[str, list[Verdict]]:
    """Returns the version of cuDNN, and its verdicts."""
    environment = environment_for(linked_cudnn())
    version, *lines = subprocess.check_output(
        [program, mode, str(capability), properties_of(capability)],
        input="".join(each.line() for each in passes),
        env={**environment, "PARTITA_EMULATION_ARCH": str(capability)},
        text=True,
    ).splitlines()
    rows = (line.split("\t") for line in lines)
    return version, [Verdict(a, b, int(c), int(d)) for a, b, c, d in rows]


def complaint(capability: int, asked: Pass, text: str) -> str:
    which = "backward" if asked.is_backward else "forward"
    fast = ", fast" if asked.layer.fast else ""
    return f"sm_{capability}, {asked.name}, {which}{fast}: {text}"


def check_support(capability: int, passes: list[Pass]) -> list[str]:
    version, verdicts = ask("cudnn-judge", "support", capability, passes)
    pairs = list(zip(passes, verdicts, strict=True))
    accepted = sum(not each.objection for each in verdicts)
    print(f"sm_{capability}: cuDNN accepts {accepted} of {len(passes)} passes")
    wrong = [
        complaint(capability, asked, real.objection)
        for asked, real in pairs
        if real.objection and not real.obstacle
    ]
    # Other versions may accept more than the rules and the emulation know.
    emulated_version, _ = ask("emulated-cudnn-judge", "support", capability, [])
    if version[:-2] != emulated_version[:-2]:
        return wrong
    listed = []
    for asked, real in pairs:
        if CHOSEN.search(real.obstacle):
            continue
        # With dropout, the forward pass shares the obstacle of the backward one.
        is_own = asked.is_backward or not asked.layer.ratio
        if real.obstacle and not real.objection and is_own:
            # An engine that supports a graph may still fail to compile it.
            _, (real,) = ask("cudnn-judge", "compile", capability, [asked])
            if not real.objection:
                text = f"cuDNN accepts it, but the rules say: {real.obstacle}"
                wrong.append(complaint(capability, asked, text))
        # The emulation ends the program at heads that no manual lists.
        if asked.layer.depth % 8 == 0 and asked.layer.depth <= 256:
            listed.append((asked, real))
    _, emulated = ask(
        "emulated-cudnn-judge", "support", capability, [p for p, _ in listed]
    )
    for (asked, real), own in zip(listed, emulated, strict=True):
        if bool(real.objection) != bool(own.objection):
            text = f"found '{own.objection}', expected '{real.objection}'"
            wrong.append(complaint(capability, asked, f"emulation: {text}"))
    return wrong


def check_kernels(capability: int, passes: list[Pass]) -> list[str]:
    """The workspace holds the scores that the rules expect, and no others."""
    wrong = []
    _, verdicts = ask("cudnn-judge", "compile", capability, passes)
    for asked, real in zip(passes, verdicts, strict=True):
        if real.obstacle:
            continue
        text = real.objection or (
            f"{real.workspace >> 20} MiB of workspace for "
            f"{real.score_bytes >> 20} MiB of scores"
        )
        print(complaint(capability, asked, text))
        beside = real.workspace - real.score_bytes
        if real.objection or not 0 <= beside <= 1.25 * MOST_CALL_BYTES:
            wrong.append(complaint(capability, asked, text))
    return wrong


def main() -> None:
    mode, *rest = sys.argv[1:]
    wrong = []
    if mode == "compile":
        names = rest[1:] or LAYERS
        passes = [passes_of(name, LAYERS[name])[1] for name in names]
        for capability in map(int, rest[0].split(",")):
            wrong += check_kernels(capability, passes)
    else:
        passes = [
            each
            for name, layer in LAYERS.items()
            for fast in (0, 1)
            for each in passes_of(name, layer._replace(fast=fast))
        ]
        for source in rest:
            emitted = list(passes_in(source, Path(source).read_text()))
            assert {p.is_backward for p in emitted} == {False, True}, source
            passes += {each.line(): each for each in emitted}.values()
        for capability in GPUS:
            wrong += check_support(capability, passes)
    sys.exit("\n".join(wrong) or None)


if __name__ == "__main__":
    main()
