# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""What the benchmarks share to run commands, and to print their figures."""

import argparse
import math
import platform
import re
import subprocess
import sys
from pathlib import Path


class Failure(Exception):
    """A model cannot be measured; the others still are."""


def note(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def output_of(*command: object) -> str:
    words = list(map(str, command))
    done = subprocess.run(
        words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    if done.returncode:
        raise Failure(f"'{' '.join(words)}' failed:\n{done.stdout}")
    return done.stdout


def simulated_seconds(report: str) -> float:
    """Returns the step time in a report of partita simulate."""
    found = re.search(r"step time +([\d.]+) (s|ms|us)", report)
    if not found:
        raise Failure(f"partita simulate gives no step time:\n{report}")
    return float(found[1]) * {"s": 1, "ms": 1e-3, "us": 1e-6}[found[2]]


def processor() -> str:
    names = re.findall(
        r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text()
    )
    return str(names[0]) if names else platform.machine()


def print_table(rows: list[dict[str, str]]) -> None:
    print("\n| " + " | ".join(rows[0]) + " |")
    print("|---" * len(rows[0]) + "|")
    for row in rows:
        print("| " + " | ".join(row.values()) + " |")


def milliseconds(seconds: float) -> str:
    return f"{1e3 * seconds:.{0 if seconds >= 0.01 else 2}f}"


def positive(text: str) -> float:
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError(f"found {text}, expected more than 0")
    return float(text)


def count(text: str) -> int:
    positive(text)
    return int(text)
