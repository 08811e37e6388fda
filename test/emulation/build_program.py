#!/usr/bin/env python3
#===- build_program - an emitted program for GPUs, emulated --------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Compiles the folder of an emitted program for GPUs against the emulation.

usage: build_program.py LINK-FILE FOLDER PROGRAM [SOURCE]

LINK-FILE is lib/PartitaEmulatedRuntime.link of a build, SOURCE train.cu unless
it says measure.cu.
"""

import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)),
                                "..", "sweep"))
import exactness  # noqa: E402


def main():
    if len(sys.argv) not in (4, 5):
        print(__doc__, file=sys.stderr)
        return 2
    link, folder, program = sys.argv[1:4]
    source = sys.argv[4] if len(sys.argv) == 5 else "train.cu"
    exactness.Toolchain(link, source).build(folder, program)
    os.remove(program + ".o")
    return 0


if __name__ == "__main__":
    sys.exit(main())
