# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs `partita train` beside the script, and passes signals on to it."""

import contextlib
import itertools
import os
import re
import select
import signal
import subprocess
import sys
import sysconfig
import threading
from collections.abc import Callable, Iterator, Mapping
from typing import IO, Any

from .. import copies, driver
from ..options import TrainOptions
from ..targets import FORESEEN
from ..workers.guard import STOP_SIGNALS

_PAUSED = 3


class Terminated(SystemExit):
    """The script has got a stop signal, and the run has saved what it could."""

    def __init__(self) -> None:
        super().__init__(128 + signal.SIGTERM)


class RunError(RuntimeError):
    """`partita train` has failed."""


def _lines_of(
    pipe: IO[str], meanwhile: Callable[[], None] | None
) -> Iterator[str]:
    unread = b""
    while True:
        if meanwhile and not select.select([pipe], [], [], 0.02)[0]:
            meanwhile()
        elif received := os.read(pipe.fileno(), 1 << 16):
            *lines, unread = re.split(rb"\r\n?|\n", unread + received)
            yield from (line.decode(errors="replace") + "\n" for line in lines)
        else:
            yield unread.decode(errors="replace")
            return


@contextlib.contextmanager
def _passing_on_signals(process: subprocess.Popen[str]) -> Iterator[None]:
    """Raises Terminated after the block, if a stop signal has come."""
    received = []

    def handle(number: int, _frame: object) -> None:
        received.append(number)
        process.send_signal(number)

    # Only the main thread may handle signals.
    is_main = threading.current_thread() is threading.main_thread()
    with contextlib.ExitStack() as undo:
        for each in STOP_SIGNALS if is_main else ():
            before = signal.getsignal(each)
            # A script may use the other signals for purposes of its own.
            is_taken = each != signal.SIGTERM and before != signal.SIG_DFL
            if not is_taken and before not in (None, signal.SIG_IGN):
                signal.signal(each, handle)
                undo.callback(signal.signal, each, before)
        yield
    if received:
        raise Terminated


def _environment() -> dict[str, str]:
    """Workers have to find the modules that the pickled data set comes from."""
    libraries = (sys.prefix, sys.base_prefix)
    own = [os.path.abspath(x) for x in sys.path if not x.startswith(libraries)]
    # PYTHONPATH comes before the libraries, unlike what a script has appended.
    first = itertools.takewhile(
        lambda x: x != sysconfig.get_path("purelib"), sys.path
    )
    appended = sorted({*own} - {*map(os.path.abspath, first)})
    defaults = {
        "PARTITA_APPENDED_PATH": os.pathsep.join(appended),
        "PARTITA_PYTHON": sys.executable,
    }
    path = {"PYTHONPATH": os.pathsep.join(own)}
    return defaults | os.environ | path | copies.environment() | FORESEEN


def start_training(
    words: list[Any], options: TrainOptions, variables: Mapping[str, str]
) -> subprocess.Popen[str]:
    """The caller reads the output of the process."""
    # Only this process gets a terminal's Ctrl-C, so that it counts once.
    process = subprocess.Popen(
        driver.command_line(["train", *words], options.flags),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        errors="replace",
        env={**_environment(), **variables},
        start_new_session=True,
        preexec_fn=copies.stopping_with_parent(),
    )
    assert process.stdin
    process.stdin.write(driver.config_text(options.flags))
    process.stdin.close()
    return process


def run_training(
    words: list[Any],
    options: TrainOptions,
    meanwhile: Callable[[], None] | None = None,
) -> bool:
    """Shows the output of the run. Returns False if a callback has paused it.

    `meanwhile` is called often while the run prints nothing.

    Raises:
        KeyboardInterrupt, Terminated: The run has stopped, and has saved what
            it could.
        RunError: The run has failed.
    """
    with (
        driver.ErrorReport() as errors,
        start_training(words, options, errors.variables) as process,
        _passing_on_signals(process),
    ):
        assert process.stdout
        while process.returncode is None:
            try:
                for line in _lines_of(process.stdout, meanwhile):
                    print(line, end="", flush=True)
                process.wait()
            except KeyboardInterrupt:
                process.send_signal(signal.SIGINT)
    if process.returncode == 128 + signal.SIGINT:
        raise KeyboardInterrupt
    if process.returncode not in (0, _PAUSED):
        raise RunError(
            errors.text or f"partita train ended with {process.returncode}"
        )
    return process.returncode != _PAUSED
