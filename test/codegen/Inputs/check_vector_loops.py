#===- check_vector_loops - whether loops of programs use vectors ---------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Asks GCC which loops marked with 'simd' it has vectorised, for CPUs with
vectors of 32 and of 64 bytes.

usage: check_vector_loops.py RUNTIME-INCLUDE SOURCE...
"""

import re
import subprocess
import sys

FLAGS = ["-std=c++17", "-O3", "-ffp-contract=fast", "-fno-math-errno",
         "-fno-trapping-math", "-fopenmp", "-fopt-info-vec-optimized", "-c",
         "-o", "/dev/null", "-x", "c++", "-"]


def marked_loops(lines):
    """First and last line of each loop, counted from 1."""
    for number, line in enumerate(lines, 1):
        if not re.match(r"#pragma omp .*simd", line) or "declare" in line:
            continue
        begin = next(i for i in range(number, len(lines))
                     if lines[i].lstrip().startswith("for "))
        indent = re.match(" *", lines[begin]).group(0)
        end = lines.index(indent + "}", begin)
        yield begin + 1, end + 1


def kernels_of(text):
    """The generated kernels without the program, visible to others so that GCC
    keeps them."""
    end = text.index("\n// ====", text.index("// ==== Generated kernels"))
    return text[:end].replace("namespace {", "namespace kernels {") + "\n}\n"


include, *sources = sys.argv[1:]
count, missed = 0, []
for source in sources:
    with open(source) as file:
        text = kernels_of(file.read())
    lines = text.split("\n")
    for machine in ["haswell", "skylake-avx512"]:
        result = subprocess.run(
            ["g++", "-march=" + machine, "-I" + include, *FLAGS], input=text,
            capture_output=True, text=True, check=True)
        vectorised = {int(line) for line in re.findall(
            r"<stdin>:(\d+):\d+: optimized: loop vectorized",
            result.stderr)}
        for begin, end in marked_loops(lines):
            count += 1
            if not vectorised & set(range(begin, end + 1)):
                missed.append(f"{source}:{begin}: not vectorised for {machine}:"
                              f"\n{lines[begin]}")
print(*missed, sep="\n")
print(f"{count - len(missed)} of {count} loops vectorised")
sys.exit(bool(missed) or count == 0)
