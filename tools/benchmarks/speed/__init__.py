# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Times every interface of Partita against the fastest peer that does its job.

A row is an interface, a model that the seed draws, a precision and a number of
ranks. Its sides get the same weights, data, optimizer and cores, must agree on
the first loss or on the outputs, and take turns. The worst rows come first.
The exit code is 1 if a row fails. docs/reference/benchmarks.md has the method.
"""

import argparse
import sys
from pathlib import Path

from measuring import count, positive

from . import rows

# This also finds the package from a checkout in which it is not installed.
PYTHON_PATH = [str(Path(__file__).parents[2] / "python")]
sys.path[:0] = PYTHON_PATH


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group("rows").add_argument
    add("--seed", type=int, default=0, help="draws models and the sample")
    add("--sample", type=count, metavar="N", help="run only so many rows")
    for flag, usual in rows.AXES.items():
        choices = [*usual, "tiny"] if flag == "sizes" else usual
        kind = type(usual[0])
        add(f"--{flag}", nargs="+", type=kind, choices=choices, default=usual)
    add(
        "--models",
        nargs="+",
        type=rows.model_name,
        metavar="NAME",
        help="these in place of drawn ones, such as timm.resnet26 or text.bert",
    )
    add(
        "--first-step",
        action="store_true",
        help="time a small GPT's first step through compile and train instead, "
        "with an empty and with a warm cache",
    )
    add("--list", action="store_true", help="only print the rows")
    add = parser.add_argument_group("measuring").add_argument
    add("--peers", nargs="+", choices=rows.PEERS, default=rows.PEERS)
    add("--rounds", type=count, default=3, help="default: 3")
    add(
        "--seconds",
        type=positive,
        default=0.5,
        help="of steps in a side's turn (default 0.5); one step at least",
    )
    add(
        "--timeout",
        type=positive,
        default=30,
        metavar="MINUTES",
        help="after which a row fails (default 30)",
    )
    add = parser.add_argument_group("results").add_argument
    add("--json", type=Path, metavar="FILE", help="write all figures")
    add(
        "--against",
        type=Path,
        metavar="FILE",
        help="add the ratios of an earlier --json, as of another build",
    )
    add("--kernels", action="store_true", help="programs' time by kernel")
    add(
        "--simulate",
        type=positive,
        nargs="?",
        const=0.3,
        metavar="MINUTES",
        help="the simulator's error for programs of one rank, after partita "
        "profile has run for this long (default 0.3)",
    )
    add(
        "--keep",
        action="store_true",
        help="keep the programs and logs of all rows, not only of failed ones",
    )


def run(arguments: argparse.Namespace) -> None:
    # The library's loop is in this package too, and must not load PyTorch.
    from . import command

    command.run(arguments)
