# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs the usual scripts of the benchmarks by their loops, and by one call."""

import contextlib
import io
import threading
from pathlib import Path
from typing import Any

import partita_torch
import psutil
from usual_scripts import STEPS, Script, loop

Lines = list[dict[str, Any]]


def column(lines: Lines, key: str) -> list[float]:
    return [line[key] for line in lines if key in line]


def largest_difference(ours: Lines, theirs: Lines) -> float:
    return max(
        abs(found - right) / (abs(right) or 1)
        for key in ("loss", "eval_f1")
        for found, right in zip(
            column(ours, key), column(theirs, key), strict=True
        )
    )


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


def kill_after(steps: int, script: Script, folder: str, **options: Any) -> None:
    """Kills the processes of a call after so many steps."""
    metrics, has_ended = Path(folder, "run/metrics.jsonl"), threading.Event()
    others = set(psutil.Process().children(recursive=True))
    is_killed = threading.Event()

    def watch() -> None:
        while not (
            metrics.exists() and f'"step":{steps},' in metrics.read_text()
        ):
            if has_ended.wait(0.02):
                return
        is_killed.set()
        for each in set(psutil.Process().children(recursive=True)) - others:
            with contextlib.suppress(psutil.NoSuchProcess):
                each.kill()

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        by_call(script, folder, io.StringIO(), **options)
    except RuntimeError:
        if not is_killed.is_set():
            raise
        return
    finally:
        has_ended.set()
        watcher.join()
    raise RuntimeError("the call has ended before it could be killed")
