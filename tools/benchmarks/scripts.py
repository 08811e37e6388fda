# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains each of some usual scripts by its own loop, and by one call in its place.

Both get the same cores, and make their batches on them. The exit code is 1 if
the losses or the metrics differ. With --shapes, only the time from the call to its
first step is measured, each time in a new process and without caches. With
--compile, the script keeps its loop, and compiles its module.
"""

import argparse
import contextlib
import io
import multiprocessing
import os
import re
import statistics
import sys
import tempfile
import threading
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any

import psutil
import torch
from finetune import processor
from usual_scripts import SCRIPTS, STEPS, Script, loop

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "python"))
import partita_torch

WARM_UP, TOLERANCE = STEPS // 2, 5e-3
Lines = list[dict[str, Any]]


def column(lines: Lines, key: str) -> list[float]:
    return [line[key] for line in lines if key in line]


def step_seconds(lines: Lines) -> float:
    seconds = column(lines, "seconds")
    return (seconds[-1] - seconds[WARM_UP - 1]) / (STEPS - WARM_UP)


def largest_difference(ours: Lines, theirs: Lines) -> float:
    return max(
        abs(found - right) / (abs(right) or 1)
        for key in ("loss", "eval_f1")
        for found, right in zip(
            column(ours, key), column(theirs, key), strict=True
        )
    )


def positions_in(log: str) -> float:
    """Returns how many positions the call computes for one of the loop."""
    padding = re.search(r"padding is (\d+)%", log)
    return 100 / (100 - int(padding[1])) if padding else 1


def new_script(name: str) -> Script:
    torch.manual_seed(0)
    return SCRIPTS[name]()


def by_loop(script: Script) -> Lines:
    return loop(script, partita_torch.SeededLoader(script["dataset"]))


def by_call(
    script: Script, folder: str, log: io.StringIO, **options: Any
) -> Lines:
    with contextlib.redirect_stdout(log):
        lines: Lines = partita_torch.train(
            **script,
            **options,
            steps=STEPS,
            seed=0,
            run_dir=f"{folder}/run",
            cache_dir=f"{folder}/cache",
        )["history"]
    return lines


def by_compiled_loop(
    script: Script, folder: str, log: io.StringIO, **options: Any
) -> Lines:
    partita_torch.compile(
        script["module"], **options, cache_dir=f"{folder}/cache"
    )
    with contextlib.redirect_stdout(log):
        return by_loop(script)


def kill_after(
    steps: int, script: Script, folder: str, **options: Any
) -> float:
    """Kills the processes of a call after so many steps, and returns its seconds."""
    metrics, has_ended = Path(folder, "run/metrics.jsonl"), threading.Event()
    others = set(psutil.Process().children(recursive=True))
    times = [time.perf_counter()]

    def watch() -> None:
        while not (
            metrics.exists() and f'"step":{steps},' in metrics.read_text()
        ):
            if has_ended.wait(0.02):
                return
        times.append(time.perf_counter())
        for each in set(psutil.Process().children(recursive=True)) - others:
            with contextlib.suppress(psutil.NoSuchProcess):
                each.kill()

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        by_call(script, folder, io.StringIO(), **options)
    except RuntimeError:
        if len(times) == 1:
            raise
        return times[1] - times[0]
    finally:
        has_ended.set()
        watcher.join()
    raise RuntimeError("the call has ended before it could be killed")


def seconds_to_first_step(name: str, parent: Path, **options: Any) -> float:
    with tempfile.TemporaryDirectory(dir=parent) as folder:
        return kill_after(1, new_script(name), folder, **options)


def print_first_steps(arguments: argparse.Namespace) -> None:
    print("| script | max_shapes | first step after, s | ratio |")
    context = multiprocessing.get_context("spawn")
    for name in arguments.scripts:
        times: list[float] = []
        for most in arguments.shapes:
            with ProcessPoolExecutor(1, context) as process:
                call = process.submit(
                    seconds_to_first_step,
                    name,
                    arguments.folder,
                    ranks=arguments.ranks,
                    max_shapes=most,
                )
                times.append(call.result())
            ratio = times[-1] / times[0]
            print(f"| {name} | {most} | {times[-1]:.0f} | {ratio:.2f} |")


def measure(name: str, arguments: argparse.Namespace) -> tuple[float, ...]:
    """Returns the step of the loop and of the call, the call's positions, the rest
    of its time, and how far their results differ."""
    theirs = by_loop(new_script(name))
    train = by_compiled_loop if arguments.compile else by_call
    script, log, began = new_script(name), io.StringIO(), time.perf_counter()
    with tempfile.TemporaryDirectory(dir=arguments.folder) as folder:
        try:
            ours = train(script, folder, log, ranks=arguments.ranks)
        finally:
            (arguments.folder / f"script-{name}.log").write_text(log.getvalue())
    rest = time.perf_counter() - began - STEPS * step_seconds(ours)
    return (
        step_seconds(theirs),
        step_seconds(ours),
        positions_in(log.getvalue()),
        rest,
        largest_difference(ours, theirs),
    )


def run(arguments: argparse.Namespace) -> None:
    arguments.folder.mkdir(parents=True, exist_ok=True)
    os.environ["PATH"] = f"{arguments.build.resolve()}/bin:{os.environ['PATH']}"
    print(
        f"{processor()}, {torch.get_num_threads()} threads against {arguments.ranks} rank(s)"
    )
    if arguments.shapes:
        print_first_steps(arguments)
        return
    print(
        "| script | loop, ms | Partita, ms | ratio | positions | rest of the call, s | largest difference |"
    )
    ratios, worst = [], 0.0
    for name in arguments.scripts:
        rounds = [measure(name, arguments) for _ in range(arguments.rounds)]
        theirs, ours, positions, rest, differences = zip(*rounds, strict=True)
        ratios.append(statistics.median(theirs) / statistics.median(ours))
        worst = max(worst, *differences)
        print(
            f"| {name} | {1e3 * statistics.median(theirs):.0f} | {1e3 * statistics.median(ours):.0f} "
            f"| {ratios[-1]:.2f} | {max(positions):.2f} | {max(rest):.0f} | {max(differences):.1e} |",
            flush=True,
        )
    print(f"geometric mean {statistics.geometric_mean(ratios):.2f}")
    if not worst <= TOLERANCE:
        sys.exit("bench: error: a script does not follow its loop")


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--scripts", nargs="+", choices=list(SCRIPTS), default=list(SCRIPTS))
    add("--rounds", type=int, default=2, help="default: 2")
    add("--shapes", type=int, nargs="+", help="values of max_shapes, as 1 2 4")
    add("--compile", action="store_true", help="time partita_torch.compile")
    add("--ranks", type=int, default=2, help="default: 2")
