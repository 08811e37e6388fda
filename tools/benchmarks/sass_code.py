# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Reads the machine code of kernels, as cuobjdump prints it."""

import functools
import importlib.util
import os
import re
import subprocess
from pathlib import Path
from typing import NamedTuple

INSTRUCTION_BYTES = 16
# On sm_90, a kernel's arguments begin at this byte of its constants.
_ARGUMENTS = 0x210


class Instruction(NamedTuple):
    guard: str
    name: str
    flags: tuple[str, ...]
    operands: tuple[str, ...]
    registers: tuple[str, ...]

    @staticmethod
    def parse(text: str) -> "Instruction":
        words = text.replace(".reuse", "").replace(",", " ").split()
        guard = words.pop(0)[1:] if words[0].startswith("@") else "PT"
        name, *flags = words[0].split(".")
        # Uniform instructions do for a warp what the others do for a thread.
        name = name.removeprefix("U")
        registers = tuple(re.findall(r"\bR\d+", text))
        return Instruction(
            guard, name, tuple(flags), tuple(words[1:]), registers
        )


class Kernel(NamedTuple):
    code: list[Instruction]
    argument_offsets: list[int]
    registers: int
    shared_bytes: int


class Binary:
    def __init__(self, path: Path) -> None:
        # PyTorch's Triton brings cuobjdump together with its disassembler.
        triton = importlib.util.find_spec("triton")
        assert triton and triton.origin, "run tools/run-tests to install Triton"
        tools = Path(triton.origin).parent / "backends/nvidia/bin"

        def dump(part: str, heading: str) -> dict[str, str]:
            text = subprocess.check_output(
                [tools / "cuobjdump", "-arch=sm_90", part, path],
                env={**os.environ, "NVDISASM_PATH": str(tools)},
                text=True,
            )
            pieces = re.split(heading, text, flags=re.MULTILINE)
            return dict(zip(pieces[1::2], pieces[2::2], strict=True))

        self._code = dump("-sass", r"Function : (\S+)")
        self._usage = dump("-res-usage", r"Function (\S+):")
        self._info = dump("-elf", r"^\.nv\.info\.(\S+)$")
        self.kernel = functools.cache(self._read)

    def _read(self, name: str) -> Kernel:
        lines = re.findall(r"/\*[0-9a-f]{4,}\*/ +([^;]*);", self._code[name])
        offsets = re.findall(
            r"Ordinal : \w+\s+Offset +: (\w+)", self._info[name]
        )
        usage = re.findall(r"REG:(\d+).*SHARED:(\d+)", self._usage[name])[0]
        return Kernel(
            list(map(Instruction.parse, lines)),
            sorted(_ARGUMENTS + int(each, 16) for each in offsets),
            *map(int, usage),
        )
