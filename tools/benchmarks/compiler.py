# ===- compiler - what the compiler itself costs ---------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Measures the compiler's own CPU time and peak memory on large models.

Each usual case is a `partita simulate` of Llama 70B on 1,024 H100, with 256 rows of
8,192 tokens. It imports, plans, partitions, schedules and verifies the step:

  search  leaves the plan open
  found   is given the plan file of that search, which is written beforehand
  hand    is given four ranks for each row, and ZeRO 3 in groups of 32

The weights are holes in a sparse file. One more case runs only on request:

  chains  compiles chains of 1,000, 2,000 and 4,000 equal links to source

A link is a point-wise node (tanh), a linear layer (layer), a sum that reads its
operand twice (noise), two reshapes (view), or a layer with a --split rule of
its own (rule). Where the time is linear, the time per link does not grow.

With --against, both compilers take turns, and the table says whether their
reports are the same.
"""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

from measuring import processor

ROOT = Path(__file__).resolve().parents[2]
LLAMA_CASES = ("search", "found", "hand")
LINKS = ("tanh", "layer", "noise", "view", "rule")
LARGE = (
    "--blocks=80 --width=8192 --heads=64 --kv-heads=8 --mlp=28672 "
    "--vocabulary=128256 --sequence=8192"
)
SMALL = (
    "--blocks=1 --width=256 --heads=4 --kv-heads=4 --mlp=512 "
    "--vocabulary=512 --sequence=256"
)
TRAINING = (
    "--loss causal_lm --init zeros --optimizer adamw --clip-norm 1 "
    "--precision bf16 --attention fast --target cuda"
)
RANKS_OF_ROW = 4


class Cost(NamedTuple):
    seconds: float
    peak_bytes: int
    report: bytes


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--against",
        type=Path,
        metavar="PATH",
        help="another partita executable to compare with",
    )
    parser.add_argument(
        "--cases",
        nargs="+",
        choices=(*LLAMA_CASES, "chains"),
        default=LLAMA_CASES,
        help="default all but chains",
    )
    parser.add_argument(
        "--rounds",
        type=int,
        choices=range(1, 100),
        metavar="N",
        default=1,
        help="runs of each case, of which the median counts; default 1",
    )
    parser.add_argument(
        "--quick",
        action="store_true",
        help="one small block on 8 ranks, and short chains",
    )


def measure(*command: str | Path) -> Cost:
    with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as errors:
        try:
            process = subprocess.Popen(command, stdout=out, stderr=errors)
        except OSError as error:
            sys.exit(f"bench: error: cannot run {command[0]}: {error.strerror}")
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        out.seek(0)
        errors.seek(0)
        if process.returncode:
            sys.exit(
                f"bench: error: {' '.join(map(str, command))} failed:\n"
                + errors.read().decode(errors="replace")
            )
        seconds = usage.ru_utime + usage.ru_stime
        return Cost(seconds, 1024 * usage.ru_maxrss, out.read())


def write_job(folder: Path, sizes: str, ranks: int) -> list[str]:
    """Writes the model and the machine, and returns the flags of all cases."""
    model, machine = folder / "llama.onnx", folder / "machine.yaml"
    writer = ROOT / "test" / "Inputs" / "python" / "llama_shapes.py"
    measure(sys.executable, writer, model, *sizes.split())
    machine.write_text(
        f"groups: [{{nodes: {ranks // 8}, devices: 8, kind: h100}}]\n"
        "links:\n"
        "  inside: nvlink-4\n"
        "  between: {kind: infiniband-400, sharing: device}\n"
    )
    batch = f"--batch={ranks // RANKS_OF_ROW}"
    return [str(model), f"--machine={machine}", batch, *TRAINING.split()]


def hand_layout(ranks: int) -> list[str]:
    rows = min(ranks, 32) // RANKS_OF_ROW
    return [f"--layout=fsdp={rows},cp={RANKS_OF_ROW}", "--recompute=layers"]


def print_row(case: str, cells: list[str]) -> None:
    print(f"{case:6}" + "".join(f"{each:>14}" for each in cells), flush=True)


def head_of(compilers: list[Path]) -> list[str]:
    other = ["other seconds", "other MB", "time ratio", "reports"]
    return ["CPU seconds", "peak MB", *(other if compilers[1:] else [])]


def compare(
    compilers: list[Path], words: list[str], count: int
) -> tuple[float, list[str]]:
    """Returns the first compiler's seconds, and the cells under `head_of`."""
    rounds = [
        [measure(each, *words) for each in compilers] for _ in range(count)
    ]
    cells, times = [], []
    for costs in zip(*rounds, strict=True):
        times.append(statistics.median(each.seconds for each in costs))
        peak = max(each.peak_bytes for each in costs)
        cells += [f"{times[-1]:.2f}", f"{peak / 1e6:.0f}"]
    if compilers[1:]:
        own, other = rounds[0]
        cells.append(f"{times[0] / times[1]:.2f}")
        cells.append("same" if own.report == other.report else "differ")
    return times[0], cells


def time_llama(
    cases: list[str],
    compilers: list[Path],
    folder: Path,
    arguments: argparse.Namespace,
) -> None:
    sizes, ranks = (SMALL, 8) if arguments.quick else (LARGE, 1024)
    job = write_job(folder, sizes, ranks)
    plan = folder / "plan.json"
    if "found" in cases:
        # The other compiler may be older, and this one reads older plan files.
        measure(compilers[-1], "compile", *job, "--emit=plan-file", "-o", plan)
    flags = {
        "search": [],
        "found": [f"--plan={plan}"],
        "hand": hand_layout(ranks),
    }
    print_row("case", head_of(compilers))
    for case in cases:
        words = ["simulate", *job, *flags[case]]
        _, cells = compare(compilers, words, arguments.rounds)
        print_row(case, cells)


def write_chain(folder: Path, link: str, length: int) -> list[str]:
    """Writes the model, and returns the arguments that compile it."""
    model = folder / "chain.onnx"
    writer = ROOT / "test" / "passes" / "Phases" / "chains.py"
    kind = "layer" if link == "rule" else link
    measure(sys.executable, writer, kind, str(length), model)
    words = ["compile", str(model), "--batch=8", "--ranks=2"]
    if link == "rule":
        words += [f"--split=layers.{i}=n:data" for i in range(length)]
    return [*words, "--emit=source", "-o", str(folder / "chain.src")]


def time_chains(
    compilers: list[Path], folder: Path, arguments: argparse.Namespace
) -> None:
    print_row("link", ["links", "ms per link", *head_of(compilers)])
    for link in LINKS:
        for length in (10, 20) if arguments.quick else (1000, 2000, 4000):
            words = write_chain(folder, link, length)
            seconds, cells = compare(compilers, words, arguments.rounds)
            per_link = f"{1000 * seconds / length:.2f}"
            print_row(link, [str(length), per_link, *cells])


def run(arguments: argparse.Namespace) -> None:
    folder = arguments.folder / "compiler"
    folder.mkdir(parents=True, exist_ok=True)
    compilers = [arguments.build / "bin" / "partita"]
    if arguments.against:
        compilers.append(arguments.against)
    print(f"user and system time on {processor()}, measured")
    if cases := [each for each in arguments.cases if each in LLAMA_CASES]:
        time_llama(cases, compilers, folder, arguments)
    if "chains" in arguments.cases:
        time_chains(compilers, folder, arguments)
