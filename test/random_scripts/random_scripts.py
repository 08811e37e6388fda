# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Sets partita_torch.train or compile beside the plain loop of random scripts.

A seed decides a tiny network, its data, optimizers, schedulers, wrappers,
callbacks and device, a plan, and perhaps a kill. After three epochs, and in
each callback, all of the script's objects must be as in its own loop. Scripts
on `cuda` come last; they run on a stand-in GPU, which needs nvcc's headers.

verdicts, of which those in capitals fail the run:
  follows  the call gives what the loop gives
  refused  the call raised an InputError
  WRONG    something differs; the seed's file `differences` lists all
  BROKE    another exception, a crash or no end; see the seed's logs
"""

import argparse
import collections
import gc
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path += [str(TESTS / name) for name in ("sweep", "python", "runner")]

import partita_torch
import stand_in_gpu
import torch
from python_fixtures import parse_torchlib_once
from quick_build import toolchain_for
from script_features import draw
from script_trial import Trial


def seeds(text):
    ranges = [part.split("..") for part in text.split(",")]
    return [
        x for ends in ranges for x in range(int(ends[0]), int(ends[-1]) + 1)
    ]


def parse_arguments(words):
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    add = parser.add_argument
    add("seeds", type=seeds, help="A..B with both ends, or a list with commas")
    add("folder", type=Path, help="keeps the files of seeds that do not follow")
    add(
        "--loop-alone",
        action="store_true",
        help="compare each loop with itself after noise, to test the generator",
    )
    add("--compile", action="store_true", help="let every script use compile()")
    add("--has-stand-in", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args(words)


def write_quick_compiler(folder):
    """Returns a compiler for Partita that builds as quick_build.py does."""
    tools, path = toolchain_for("cpu"), folder / "quick-c++"
    gold = "-fuse-ld=gold" * ("-fuse-ld=gold" in tools.link)
    path.write_text(
        '#!/bin/sh\ncase " $* " in *" -c "*)\n'
        '  while [ "$1" != -c ]; do shift; done\n'
        f'  exec {shlex.join(tools.compiler + tools.include)} "$@"\n'
        f'esac\nexec {tools.linker} {gold} "$@"\n'
    )
    path.chmod(0o755)
    return path


def warm_up(scripts, folder, exports):
    """Does once what each fork would else do on its first use of a library."""
    torch.set_num_threads(1)
    torch.optim.SGD([torch.zeros(1)])
    if exports:
        parse_torchlib_once()
    if scripts[0].device == "cuda":
        # A fork cannot use a GPU that has been started, as tracing would do.
        stand_in_gpu.install()
        return
    if any(each.wrapper == "accelerate" for each in scripts):
        import accelerate  # noqa: F401
    if any(each.wrapper == "compile" for each in scripts):
        torch.compile(torch.sin, backend="eager")(torch.zeros(1))
    if exports:
        example = torch.nn.Linear(2, 2), torch.zeros(2, 2)
        partita_torch.export(*example, folder / "warm.onnx")


def run_here(scripts, arguments, scratch):
    """Yields a line for each script."""
    warm_up(scripts, scratch, not arguments.loop_alone)
    if not arguments.loop_alone:
        os.environ["CXX"] = str(write_quick_compiler(scratch))
    # A collection in a fork would copy all of this process's objects.
    gc.freeze()
    for features in scripts:
        trial = Trial(features, arguments.folder.resolve() / str(features.seed))
        verdict, seen = trial.judge(arguments.loop_alone)
        if verdict == "follows":
            shutil.rmtree(trial.folder)
        said = f"{verdict}: {seen[:300]}" if seen else verdict
        yield f"{features.seed:<5} {said}  [{features}]"
    gc.unfreeze()


def run_on_stand_in(scripts, arguments, scratch):
    """Does the same in a process that has the stand-in for a GPU."""
    waiting = [str(each.seed) for each in scripts]
    command = [sys.executable, __file__, ",".join(waiting), arguments.folder]
    command += ["--has-stand-in"] + ["--loop-alone"] * arguments.loop_alone
    command += ["--compile"] * arguments.compile
    variables = os.environ | stand_in_gpu.environment(scratch)
    with subprocess.Popen(
        command, env=variables, stdout=subprocess.PIPE, text=True
    ) as process:
        for line in process.stdout:
            # The last line is the tally.
            if waiting:
                del waiting[0]
                yield line.rstrip()
    for seed in waiting:
        yield f"{seed:<5} BROKE: exit status {process.returncode}"


def main(words):
    arguments, counts = parse_arguments(words), collections.Counter()
    arguments.folder.mkdir(parents=True, exist_ok=True)
    scripts = [draw(seed, arguments.compile) for seed in arguments.seeds]
    here = [x for x in scripts if x.device == "cpu" or arguments.has_stand_in]
    apart = [x for x in scripts if x not in here]
    with tempfile.TemporaryDirectory(dir=arguments.folder.resolve()) as scratch:
        for run, share in (run_here, here), (run_on_stand_in, apart):
            for line in run(share, arguments, Path(scratch)) if share else ():
                counts[line.split()[1].rstrip(":")] += 1
                print(line, flush=True)
    print(", ".join(f"{n} {verdict}" for verdict, n in counts.most_common()))
    return int(any(map(str.isupper, counts)))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
