# ===- throttle - runs a command at a fraction of its speed ---------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: throttle.py FACTOR COMMAND...

Lets a command and its children run for 1 / FACTOR of the time, in periods of
about 15 ms, by SIGSTOP and SIGCONT. The command is told nothing.

Equal sleeps would not slow all programs alike. A program whose main thread only
waits computes on after SIGSTOP until that thread gets the core, and sleeps end
late. So each pause is corrected by what happened in the periods before it.
"""

import contextlib
import os
import signal
import subprocess
import sys
import time

PERIOD = 0.015
# Pauses that were too long are made up for, by at most so many seconds.
MOST_CREDIT = 0.05


class GroupClock:
    """The processor time of a process group."""

    def __init__(self, group: int) -> None:
        self.group = group
        self.seconds: dict[int, float] = {}

    def lap(self) -> float:
        """Seconds used since the last call."""
        before, self.seconds = self.seconds, {}
        for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
            with contextlib.suppress(OSError):
                if os.getpgid(pid) == self.group:
                    # What clock_getcpuclockid gives on Linux; Python lacks it.
                    self.seconds[pid] = time.clock_gettime(~pid << 3 | 2)
        return sum(now - before.get(pid, 0) for pid, now in self.seconds.items())


def main(factor: float, command: list[str]) -> int:
    child = subprocess.Popen(command, process_group=0)
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda *_: sys.exit(1))
    try:
        clock = GroupClock(child.pid)
        resumed, owed = time.perf_counter(), 0.0
        while child.poll() is None:
            time.sleep(PERIOD / factor)
            os.killpg(child.pid, signal.SIGSTOP)
            allowed = time.perf_counter() - resumed
            time.sleep(max(owed + (factor - 1) * allowed, 0))
            used = clock.lap()
            now = time.perf_counter()
            ran = max(allowed, used / len(os.sched_getaffinity(0)))
            owed = max(owed + factor * ran - (now - resumed), -MOST_CREDIT)
            resumed = now
            os.killpg(child.pid, signal.SIGCONT)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(child.pid, signal.SIGKILL)
    return child.returncode


if __name__ == "__main__":
    sys.exit(main(float(sys.argv[1]), sys.argv[2:]))
