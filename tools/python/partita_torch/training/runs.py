# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Chooses the run directory of a call of train(), and reads its results.

`partita train` owns the directory. A call adds only a folder of its own inputs,
and the command records that folder once it has accepted the call.
docs/internals/runs.md describes the states of both.
"""

import contextlib
import fcntl
import itertools
import json
import os
import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ..errors import InputError
from ..privacy import is_foreign, is_readable_run, make_private, removing
from ..status import Status, read_record
from .notes import (
    CALL,
    CHANGES,
    DATASETS,
    INPUTS,
    NOTES,
    Notes,
    accepted_call,
    recorded_call,
)

_SECONDS_TO_SAVE = 20


class Run:
    """A run directory, and what its last accepted call has noted there."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._inputs = directory / INPUTS

    @property
    def notes(self) -> Notes:
        return Notes.read(self.accepted())

    def accepted(self) -> Path:
        """Returns the folder of the last call that the run has accepted."""
        return self._inputs / accepted_call(self.directory)

    def wait_until_idle(self) -> None:
        """The run of a script that was killed goes on until it has saved."""
        deadline = time.monotonic() + _SECONDS_TO_SAVE
        with (
            contextlib.suppress(OSError),
            (self.directory / ".partita/lock").open() as lock,
        ):
            while time.monotonic() < deadline:
                with contextlib.suppress(BlockingIOError):
                    return fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                time.sleep(0.1)

    def is_finished(self) -> bool:
        return Status.read(self.directory / "status.json").outcome == "finished"

    def checkpoint_folder(self, folder: Any = None) -> Path:
        """`folder` is that of the option `checkpoint`, if it is given."""
        return Path(folder or self.directory / "checkpoints")

    def checkpoints(self, folder: Any = None) -> list[Path]:
        steps = self.checkpoint_folder(folder).glob("step-*[0-9]")
        # In a bucket, a killed run may leave a folder without a valid index.
        return [each for each in steps if read_record(each / "index.json")]

    def last_checkpoint(self, folder: Any = None) -> Path | None:
        found = self.checkpoints(folder)
        return max(found, key=lambda x: (len(x.name), x.name), default=None)

    def folder_of(self, name: str) -> Path:
        return self._inputs / name

    def folder_to_change(self, name: str) -> Path:
        """Returns a folder of the notes in which a call will delete files."""
        if (folder := self.folder_of(name)).is_symlink():
            raise InputError(
                f"'{folder}' is a link, expected the folder that the run has "
                "made; copy its files there, or begin anew with restart=True"
            )
        return folder

    @contextlib.contextmanager
    def offering(self, scratch: Path) -> Iterator[Path]:
        """Moves a call's files into the run, and removes those that it drops."""
        before = self._needed()
        folder = self._inputs / (CALL + scratch.name.rpartition("-")[2])
        # Earlier releases kept their pickles, and so does a power cut.
        calls = self._inputs, *self._inputs.glob(f"{CALL}*")
        left = [
            x for x in calls if (x / NOTES).is_file() and not x.is_symlink()
        ]
        self._inputs.mkdir(mode=0o700, parents=True, exist_ok=True)
        make_private(folder)
        try:
            with removing(folder / DATASETS):
                for file in list(scratch.iterdir()):
                    file.replace(folder / file.name)
                yield folder
        finally:
            needed = self._needed()
            if folder.name not in needed:
                shutil.rmtree(folder, ignore_errors=True)
            else:
                # No other call is running, or this one had been refused.
                for each in left:
                    with contextlib.suppress(OSError):
                        (each / DATASETS).unlink()
            self._remove_unless_archived(before - needed)

    def _needed(self) -> set[str]:
        return self._needed_by(accepted_call(self.directory))

    def _needed_by(self, call: str) -> set[str]:
        notes = Notes.read(self._inputs / call)
        return {call, notes.model, notes.changes} - {""}

    def _remove_unless_archived(self, names: set[str]) -> None:
        """The runs that --restart has moved to `earlier` keep their inputs here."""
        for earlier in self.directory.glob("earlier/*") if names else ():
            call = recorded_call(earlier)
            if call is None and (earlier / "config.yaml").exists():
                return
            names = names - self._needed_by(call) if call else names
        for name in names:
            folder = self._inputs / name
            is_own = name.startswith(CHANGES) or (folder / NOTES).is_file()
            if is_own and not folder.is_symlink():
                shutil.rmtree(folder, ignore_errors=True)

    @staticmethod
    def all_of(name: str) -> list["Run"]:
        """Returns the readable runs in the working directory, of any account."""
        runs = map(Run, sorted(Path().glob(f"{name}*.run")))
        return [each for each in runs if is_readable_run(each.directory)]

    @staticmethod
    def own_of(name: str) -> list["Run"]:
        return [x for x in Run.all_of(name) if not is_foreign(x.directory)]

    @staticmethod
    @contextlib.contextmanager
    def create(name: str) -> Iterator["Run"]:
        """Claims a new directory, and gives it up if no run has begun there."""
        suffixes = itertools.chain([""], (f"-{i}" for i in itertools.count(2)))
        while True:
            directory = Path(f"{name}{next(suffixes)}.run")
            with contextlib.suppress(FileExistsError):
                directory.mkdir()
                break
        try:
            yield Run(directory)
        finally:
            signs = "config.yaml", "checkpoints/step-*", "weights/*"
            if not any(any(directory.glob(each)) for each in signs):
                _give_up(directory)


def _give_up(directory: Path) -> None:
    """Removes what a refused start has left. Files of others keep the directory."""
    lock = directory / ".partita/lock"
    with contextlib.suppress(OSError):
        if lock.exists():
            # This fails if another start has taken the directory meanwhile.
            with lock.open() as file:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            shutil.rmtree(lock.parent)
            (directory / "machine.yaml").unlink(missing_ok=True)
        for folder, _, _ in os.walk(directory, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(folder)


def index_of(checkpoint: Path) -> dict[str, Any]:
    return dict(json.loads((checkpoint / "index.json").read_text()))
