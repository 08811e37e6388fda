# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Joins the copies of a command that a scheduler has started.

`partita` reads the scheduler's variables and holds the connections. Copy 0 does
the work, and the others wait for its end.
"""

import contextlib
import ctypes
import functools
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NoReturn

from . import driver
from .errors import InputError
from .options import TrainOptions

_VARIABLE = "PARTITA_COPIES"
# With this, `partita train` ignores the scheduler that has started its caller.
ALONE = {_VARIABLE: "off"}
_SET_DEATH_SIGNAL = 1
# While copy 0 works, this has the directory through which it reaches the others.
_JOINED: list[str] = []


def have_joined() -> bool:
    return bool(_JOINED)


def environment() -> dict[str, str]:
    """Returns the variable that gives `partita train` the hosts of all copies."""
    return {_VARIABLE: _JOINED[-1]} if _JOINED else {}


@contextlib.contextmanager
def working(directory: str | None = None) -> Iterator[None]:
    """Keeps the scheduler from the block's children, such as a rehearsal's.

    By default, the copies are those that a `partita join` above has joined.
    """
    before = os.environ.get(_VARIABLE)
    directory = directory or before
    outer = [*_JOINED]
    _JOINED.extend([directory] if directory and directory != "off" else [])
    os.environ.update(ALONE)
    try:
        yield
    finally:
        _JOINED[:] = outer
        os.environ.pop(_VARIABLE, None)
        os.environ.update({_VARIABLE: before} if before else {})


def refuse_hosts(rank: int, size: int) -> NoReturn:
    raise InputError(
        f"this is copy {rank} of {size}, and each would start a job on the "
        "given hosts; leave those out, and the copies become one job"
    )


def texts_of(flags: Mapping[str, Any]) -> list[str]:
    """Spells options as the texts that all copies must share."""
    return [
        f"--{key.replace('_', '-')}={each}"
        for key, each in sorted(flags.items())
    ]


def require_safe_network(options: TrainOptions) -> None:
    """Raises before the export what `partita train` would raise after it."""
    if not (options.hosts or have_joined()):
        return
    answer = driver.ask_for_network(options.flags, ALONE | environment())
    if answer["refusal"]:
        raise InputError(answer["refusal"])


def _join_command(same: Sequence[str], options: TrainOptions) -> list[str]:
    words = [f"--same={each}" for each in same]
    if options.host_timeout:
        words.append(f"--host-timeout={options.host_timeout}")
    if options.trust_network:
        words.append("--trust-network")
    return [driver.find_partita(), "join", *words]


def run_once(
    words: Sequence[str], same: Sequence[str], options: TrainOptions
) -> NoReturn:
    """Replaces this process, so that only copy 0 runs `partita-torch WORDS`."""
    command = [sys.executable, "-m", __package__, *words]
    join = _join_command(same, options)
    os.execv(join[0], [*join, "--", *command])


def stopping_with_parent() -> Callable[[], object]:
    """The run of a script that is killed saves, and leaves it to the next."""
    return functools.partial(
        ctypes.CDLL(None).prctl, _SET_DEATH_SIGNAL, int(signal.SIGTERM)
    )


class Join:
    """Is the `partita join` beside one copy of a script."""

    def __init__(
        self,
        same: Sequence[str],
        options: TrainOptions,
        variables: Mapping[str, str],
    ) -> None:
        self.process = subprocess.Popen(
            _join_command(same, options),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            encoding="utf-8",
            errors="replace",
            env=os.environ | variables,
            start_new_session=True,
            preexec_fn=stopping_with_parent(),
        )
        self._said = ""

    def await_others(self) -> str | None:
        """Returns on copy 0 the directory for `working`, unless the join fails."""
        assert self.process.stdout
        self._said = self.process.stdout.readline()
        kind, _, directory = self._said.strip().partition(" ")
        return directory if kind == "joined" else None

    def end(self, code: int) -> tuple[int, str]:
        """Tells the exit code of the work. Returns that of all, and any error."""
        assert self.process.stdin and self.process.stdout
        with contextlib.suppress(BrokenPipeError), self.process.stdin:
            self.process.stdin.write(f"{code}\n")
        with self.process.stdout:
            said = self._said + self.process.stdout.read()
        return self.process.wait(), said.partition("error ")[2].strip()


def start_session(
    directory: str, rank: int, command: str
) -> subprocess.Popen[bytes]:
    """Starts a shell command in another copy, with a pipe to its input."""
    return subprocess.Popen(
        [Path(directory, "rsh"), f"#{rank}", command],
        stdin=subprocess.PIPE,
        start_new_session=True,
    )
