# ===- mixed_drift.py - a host slows down during a run ---------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Trains on two test hosts from --hosts alone, and then slows the second.

Busy loops on its core take their share of it. The steps count once partita train
has planned again by itself.
"""

import contextlib
import json
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import network

LONGEST_SECONDS = 900


@contextlib.contextmanager
def competitors(core: int, count: int) -> Iterator[None]:
    # Linux shares a core between sessions first, so each loop has its own.
    command = ["taskset", "-c", str(core), "sh", "-c", "while :; do :; done"]
    loops = [
        subprocess.Popen(
            command, start_new_session=True, preexec_fn=network.die_with_parent
        )
        for _ in range(count)
    ]
    try:
        yield
    finally:
        for loop in loops:
            loop.kill()
            loop.wait()


def seconds_of_steps(run: Path) -> list[float]:
    """Returns when the steps of the latest start have ended."""
    metrics = run / "metrics.jsonl"
    seconds: list[float] = []
    for line in (metrics.read_text() if metrics.exists() else "").split("\n")[
        :-1
    ]:
        row = json.loads(line)
        seconds = [*seconds, row["seconds"]] if "seconds" in row else []
    return seconds


def measure(
    train: list[str],
    run: Path,
    steps: int,
    slowdown: float,
    alone: Callable[[int], float],
) -> tuple[float, float]:
    """Returns the steps per second under the new plan, and of both hosts alone."""
    network.check_rights()
    shutil.rmtree(run, ignore_errors=True)
    log = run.with_suffix(".log")
    with network.Cluster(2) as hosts, log.open("w") as output:
        flags = ["--hosts", f"{hosts.address(0)},{hosts.address(1)}"]
        flags += [
            "--ssh",
            f"{hosts.folder}/agent",
            "--remote-dir",
            f"{hosts.folder}/remote",
        ]
        flags += ["--run-dir", str(run), "--steps", "1000000", "--threads", "1"]
        job = hosts.start(
            0, [*train, *flags], stdout=output, stderr=output, cwd=run.parent
        )
        deadline = time.monotonic() + LONGEST_SECONDS

        def wait_until(condition: Callable[[], bool]) -> None:
            while not condition():
                if job.poll() is not None or time.monotonic() > deadline:
                    sys.exit(
                        f"{log.read_text()}bench: error: the run did not plan again"
                    )
                time.sleep(0.5)

        wait_until(lambda: len(seconds_of_steps(run)) > 1)
        with competitors(hosts.cores[1][0], round(slowdown) - 1):
            wait_until(lambda: "planning again" in log.read_text())
            wait_until(lambda: len(seconds_of_steps(run)) > steps)
            seconds = seconds_of_steps(run)
            job.terminate()
            job.wait()
            together = (len(seconds) - 1) / (seconds[-1] - seconds[0])
            return together, sum(alone(cores[0]) for cores in hosts.cores)
