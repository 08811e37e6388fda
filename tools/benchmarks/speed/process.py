# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs a side in processes that are stopped outside its turns.

So a command that trains without a pause takes turns just as a loop does, and
no waiting thread spins on the cores of another side.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Self

import psutil
from measuring import Failure

from .task import Task

POLL_SECONDS = 0.05
# Cold caches do not show in a step of this length.
LONG_SECONDS = 1.0


class Process:
    def __init__(
        self,
        side: Callable[[Task], None],
        task: Task,
        cores: list[int],
        deadline: float,
    ) -> None:
        self.task, self.deadline = task, deadline
        self.log = task.folder / "log.txt"
        self.steps: list[dict[str, Any]] = []
        self.read_bytes = 0
        self.stopped_at = self.step_seconds = 0.0
        shutil.rmtree(task.folder, ignore_errors=True)
        task.folder.mkdir(parents=True)
        sys.stdout.flush()
        # A fork spares each side the imports, which take longer than its turns.
        self.pid = os.fork()
        if not self.pid:
            try:
                log = os.open(self.log, os.O_WRONLY | os.O_CREAT, 0o666)
                os.dup2(log, 1)
                os.dup2(log, 2)
                os.chdir(task.folder)
                os.sched_setaffinity(0, cores)
                side(task)
            except BaseException:
                os.write(2, traceback.format_exc().encode())
            finally:
                os._exit(1)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.stop()
        self.send(signal.SIGKILL)
        os.waitpid(self.pid, 0)

    def family(self) -> list[Any]:
        first = psutil.Process(self.pid)
        return [first, *first.children(recursive=True)]

    def send(self, number: int) -> None:
        for each in self.family():
            with contextlib.suppress(psutil.NoSuchProcess):
                each.send_signal(number)

    def stop(self) -> None:
        self.send(signal.SIGSTOP)
        self.stopped_at = time.monotonic()
        # This reaches a process that was born during the first signals.
        self.send(signal.SIGSTOP)

    def read(self) -> int:
        """Returns the number of steps so far, and fails if no more will come."""
        has_ended = psutil.Process(self.pid).status() == psutil.STATUS_ZOMBIE
        if has_ended:
            raise Failure(f"{self.task.side}: {self.last_words()}")
        if time.monotonic() > self.deadline:
            raise Failure(f"{self.task.side}: the time of --timeout is over")
        with (
            contextlib.suppress(FileNotFoundError),
            self.task.metrics.open("rb") as file,
        ):
            file.seek(self.read_bytes)
            for line in file:
                if not line.endswith(b"\n"):
                    break
                self.read_bytes += len(line)
                if "step" in (values := json.loads(line)):
                    self.steps.append(values)
        return len(self.steps)

    def last_words(self) -> str:
        lines = self.log.read_text(errors="replace").strip().splitlines()
        errors = [each for each in lines if re.search(r"[Ee]rror: ", each)]
        last = (errors or lines or ["it has ended without a word"])[-1]
        return f"{last[:400]} (see {self.log})"

    def wait_for(self, steps: int) -> None:
        while self.read() < steps:
            time.sleep(POLL_SECONDS)

    def turn(self, cores: list[int], seconds: float, period: int) -> float:
        """Returns the mean step of whole periods, of at least so many seconds."""
        for each in self.family():
            with contextlib.suppress(psutil.NoSuchProcess, ProcessLookupError):
                for thread in each.threads():
                    os.sched_setaffinity(thread.id, cores)
        first, spent = self.read() - 1, 0.0
        step_seconds = self.step_seconds or self.seconds_of(first - 1, 1)
        self.send(signal.SIGCONT)
        pause = time.monotonic() - self.stopped_at
        if step_seconds < LONG_SECONDS:
            # The step that the pause has cut is left out, and warms the caches.
            time.sleep(POLL_SECONDS)
            first, pause = self.read(), 0.0
        while spent < seconds:
            time.sleep(POLL_SECONDS)
            if (count := (self.read() - 1 - first) // period * period) > 0:
                spent = self.seconds_of(first, count) - pause
        self.stop()
        self.step_seconds = spent / count
        return self.step_seconds

    def seconds_of(self, before: int, count: int) -> float:
        ends = self.steps[before], self.steps[before + count]
        return float(ends[1]["seconds"] - ends[0]["seconds"])

    def peak_bytes(self) -> int:
        """Adds up the peak resident sizes of the processes that still run."""
        return sum(peaks_of(self.family()))


def peaks_of(processes: list[Any]) -> Iterator[int]:
    for each in processes:
        with contextlib.suppress(OSError):
            status = Path(f"/proc/{each.pid}/status").read_text()
            yield from (
                1024 * int(x) for x in re.findall(r"VmHWM:\s*(\d+)", status)
            )


def free_cores() -> list[int]:
    """Returns one hardware thread of each core that this process may use."""
    cores: dict[object, int] = {}
    for cpu in sorted(os.sched_getaffinity(0)):
        path = Path(f"/sys/devices/system/cpu/cpu{cpu}/topology/core_cpus")
        cores.setdefault(path.read_text() if path.exists() else cpu, cpu)
    return list(cores.values())
