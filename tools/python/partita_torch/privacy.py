# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Keeps a user's files from other accounts, and theirs from being executed.

tools/launcher/Run/Privacy.h has the same rules for `partita`.
"""

import contextlib
import itertools
import os
import re
import stat
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from .errors import InputError
from .workers.guard import STOP_SIGNALS

# Calls and `partita-torch train` give their folders in RUN/inputs such names.
_MADE_FOLDER = re.compile(r"(call|changes)-\w{8}|(model|data)-[0-9a-f]{8,}")
# This process sees the end of its input however the script ends.
_REMOVER = """
import contextlib, os, signal, sys
for number in signal.SIGINT, *map(int, sys.argv[1].split()):
    signal.signal(number, signal.SIG_IGN)
sys.stdin.buffer.read()
for file in sys.argv[2:]:
    with contextlib.suppress(OSError):
        os.unlink(file)
"""


def _makes_files_of(owner: int, folder: Path) -> bool:
    try:
        with tempfile.TemporaryFile(dir=folder) as file:
            return os.fstat(file.fileno()).st_uid == owner
    except OSError:
        return False


def is_foreign(path: Path) -> bool:
    """True if `path`, or the target of its link, is another account's.

    Where a file system gives this user's new files another owner, as NFS does
    for root, that owner counts as this user.
    """
    for examine in os.lstat, os.stat:
        with contextlib.suppress(OSError):
            status = examine(path)
            folder = path if stat.S_ISDIR(status.st_mode) else path.parent
            if status.st_uid != os.geteuid() and not _makes_files_of(
                status.st_uid, folder
            ):
                return True
    return False


def close_to_others(path: Path) -> None:
    """Leaves alone a link, another's folder, and a file system without modes."""
    with contextlib.suppress(OSError):
        if not path.is_symlink() and not is_foreign(path):
            path.chmod(stat.S_IMODE(path.stat().st_mode) & ~0o077)


def make_private(folder: Path) -> None:
    """Makes a folder that only its owner may enter, or closes one that exists."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    close_to_others(folder)


def refuse_foreign_run(run: Path, advice: str) -> None:
    """A run has pickles and a program, so it must be the user's, or named."""
    places = [run, *(run / x for x in (".partita", "program", "inputs"))]
    paths = itertools.chain(places, (run / "inputs").rglob("*"))
    if found := next(filter(is_foreign, paths), None):
        raise InputError(
            f"'{found}' belongs to another account, which could choose what "
            f"this process executes; {advice}"
        )


def is_readable_run(run: Path) -> bool:
    return all(
        os.access(each, os.R_OK | os.X_OK) or not os.path.exists(each)
        for each in (run, run / "inputs")
    )


def close_inputs(run: Path) -> None:
    """Releases up to 0.5.0 left the inputs of a run open to other accounts.

    A run directory such as "." may have the user's own folder of that name,
    which keeps its mode.
    """
    inputs = run / "inputs"
    if not is_readable_run(run):
        raise InputError(
            f"'{inputs}' is private to the account that began the run; ask for "
            "a copy of the run, or use another run directory"
        )
    if not inputs.is_dir():
        return
    entries = list(inputs.iterdir())
    made = [x for x in entries if _MADE_FOLDER.fullmatch(x.name)]
    # Version 0.2.0 kept the files of a call in the folder itself.
    if len(made) == len(entries) or (inputs / "call.json").is_file():
        made.append(inputs)
    for each in made:
        close_to_others(each)


@contextlib.contextmanager
def removing(*files: Path) -> Iterator[None]:
    """Removes the files after the block, even if a signal kills this process."""
    paths = [each.absolute() for each in files]
    signals = " ".join(str(int(each)) for each in STOP_SIGNALS)
    with subprocess.Popen(
        [sys.executable, "-ISc", _REMOVER, signals, *paths],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    ) as remover:
        try:
            yield
        finally:
            for each in paths:
                with contextlib.suppress(OSError):
                    each.unlink()
            # A DataLoader's workers may have inherited the pipe, and live on.
            remover.kill()
