# ===- random_programs.py - random networks under random plans -------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Trains random networks under random plans, and compares them with PyTorch.

A seed decides an ONNX graph, its twin in PyTorch, the data, the options and a
plan. Three steps must give the twin's losses, updates, running statistics and
predictions. The twin computes in fp64, and a second run of it in the program's
precision says how much rounding can explain. A network with dropout is compared
with one rank of Partita instead.

modes:
  compile    stops at the proven source; half of the seeds target CUDA
  quick      trains programs that are built with -O0
  optimized  trains programs that partita builds, as it does for users
  emulated   trains CUDA programs on the emulation
  traced     fixes the file's batch at 1, and compares the predictions for a
             batch with those of onnxruntime for each sample
  pins       gives printed splits back as pins, which must leave the schedule as
             it is, and pins another split, which must be in the plan

With --short, a network has local or global batch norm, a balancing loss or a
metric across samples, and its devices are too small for data parallelism.

With --function, it is compiled to a function on 1 to 4 ranks. Three calls are
alive at once, and must give the twin's outputs, gradients and running statistics.

verdicts, of which those in capitals fail the run:
  ok         the program is right
  refused    the compiler gave a reason that is meant for users
  unstable   the twin does not agree with itself, so the numbers say nothing
  INTERNAL   a crash, a failed verifier or proof, or a failed run
  HANG       no end within the time limit
  WRONG      other numbers than the twin's
"""

import argparse
import collections
import os
import re
import shutil
import sys
from pathlib import Path

import torch
from function_trial import FunctionCase, FunctionTrial
from pin_trial import PinTrial
from plans import Case, ShortCase, joined
from random_network import Network
from short_trial import ShortTrial
from traced_trial import TracedTrial
from trial import Trial

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "sweep"))
from quick_build import toolchain_for

TARGETS = {"quick": "cpu", "emulated": "cuda", "traced": "cpu"}
TRIALS = {"traced": TracedTrial, "pins": PinTrial}


def reason(verdict, seen):
    """What results of one cause have in common."""
    return verdict, seen.split(":")[0] if verdict == "WRONG" else re.sub(
        r"'[^']*'|\[.*?\]|[\w.]*\d[\w.]*", "_", seen
    )[:70]


def shrink(case, judge, result):
    """Leaves out each block and option of a case that its result does not need."""

    def attempt(network, options):
        before = case.network, case.options
        names = {*network.stored, *(node.proto.name for node in network.nodes)}
        case.network = network
        case.options = [
            o
            for o in options
            if names.issuperset(re.findall(r"(?:stem|head|layers\.\d)\.\w+", o))
        ]
        if reason(*judge()) != reason(*result):
            case.network, case.options = before

    for block in reversed(case.network.blocks):
        without = set(range(10)) - set(case.network.blocks) | {block}
        net = case.network
        attempt(
            Network(
                case.seed,
                net.whole_batch,
                net.large,
                net.is_step,
                without,
                net.coupling,
            ),
            case.options,
        )
    for option in case.options[:0:-1]:
        attempt(
            case.network, [other for other in case.options if other != option]
        )


def seeds(text):
    ranges = [part.split("..") for part in text.split(",")]
    return [
        seed
        for ends in ranges
        for seed in range(int(ends[0]), int(ends[-1]) + 1)
    ]


def parse_arguments(words):
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    add = parser.add_argument
    add("mode", choices=["compile", "optimized", "pins", *TARGETS])
    add("seeds", type=seeds, help="A..B with both ends, or a list with commas")
    add("workdir", type=Path, help="keeps the files of each seed that fails")
    add("--large", action="store_true", help="add a tensor of 36 MB")
    add("--short", action="store_true", help="make the search save memory")
    add("--function", action="store_true", help="compile to a function")
    add("--shrink", action="store_true", help="reduce each seed that fails")
    add("--perturb", action="store_true", help="falsify an update of the twin")
    return parser.parse_args(words)


def main(words):
    arguments = parse_arguments(words)
    os.environ["PARTITA_EMULATION_DEVICES"] = "8"
    torch.set_num_threads(1)
    torch.backends.mkldnn.enabled = False
    workdir, target = arguments.workdir.resolve(), TARGETS.get(arguments.mode)
    toolchain = target and not arguments.function and toolchain_for(target)
    counts = collections.Counter()
    for seed in arguments.seeds:
        drawn, usual = (
            (FunctionCase, FunctionTrial)
            if arguments.function
            else (ShortCase, ShortTrial)
            if arguments.short
            else (Case, Trial)
        )
        case = drawn(seed, arguments.mode, arguments.large)
        folder = workdir / str(seed)

        def judge(case=case, folder=folder, usual=usual):
            kind = TRIALS.get(arguments.mode, usual)
            return kind(case, folder, arguments, toolchain).judge()

        verdict, seen = judge()
        if not verdict.isupper():
            shutil.rmtree(folder)
        elif arguments.shrink:
            shrink(case, judge, (verdict, seen))
            verdict, seen = judge()
        counts[verdict] += 1
        print(f"{verdict:9}{seed:<7}{case.kind:9}{seen}"[:260], flush=True)
    print(
        joined((f"{n} {verdict}" for verdict, n in counts.most_common()), ", ")
    )
    # A compiler that refused everything must not pass.
    is_mostly_ok = counts["ok"] >= 0.7 * counts.total()
    return int(any(map(str.isupper, counts)) or not is_mostly_ok)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
