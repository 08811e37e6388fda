# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Chooses the run directory of a call of train(), and reads its results.

`partita train` owns the directory. A call adds only a folder of its own inputs,
and the run's config.yaml names that once the command has accepted the call.
"""

import contextlib
import dataclasses
import fcntl
import functools
import itertools
import json
import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from .. import driver
from ..errors import InputError

_PREFIX, CHANGES = "call-", "changes-"
_SECONDS_TO_SAVE = 20


def _text_of(path: Path) -> str:
    try:
        return path.read_text()
    except (OSError, ValueError):
        return ""


def _read(path: Path) -> dict[str, Any]:
    try:
        return dict(json.loads(_text_of(path)))
    except ValueError:
        return {}


@dataclasses.dataclass
class Notes:
    """Are what a call leaves in its folder. Most are digests."""

    # These identify the call, its graph, and the call with other padded lengths.
    call: str = ""
    graph: str = ""
    code: str | None = None
    lengths: str | None = None
    # These are of the weights in the export, and of those that the module got back.
    start: str = ""
    result: str = ""
    # The export is in the folder of this name, and was made after so many steps.
    model: str = ""
    model_step: int = 0
    # Up to version 0.3.0, a run had one shape, and filled its short batches up.
    has_shapes: bool = False
    # Version 0.2.0 had none.
    seed: int | None = None
    optimizer: dict[str, Any] | None = None
    # This folder has what callbacks have changed. A new process of the script
    # arrives without that, and so with the `call` and the `start` in `first`.
    changes: str = ""
    first: dict[str, str] = dataclasses.field(default_factory=dict)

    @staticmethod
    def read(folder: Path) -> "Notes":
        known = {each.name for each in dataclasses.fields(Notes)}
        found = _read(folder / "call.json")
        return Notes(**{key: found[key] for key in known & found.keys()})

    def write(self, folder: Path) -> None:
        (folder / "call.new").write_text(json.dumps(vars(self)))
        (folder / "call.new").replace(folder / "call.json")


@functools.lru_cache(maxsize=64)
def _data_of(config: Path, _text: str) -> Path:
    """Returns the --data of a run. Its text is an argument for the cache."""
    with contextlib.suppress(InputError):
        return Path(
            driver.read_words([], {"config": config})[0].get("data", "")
        )
    return Path()


class Run:
    """A run directory, and what its last accepted call has noted there."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._inputs = directory / "inputs"

    @property
    def notes(self) -> Notes:
        return Notes.read(self.accepted())

    def accepted(self) -> Path:
        """Returns the folder of the last call that the run has accepted."""
        config = self.directory / "config.yaml"
        if text := _text_of(config):
            name = _data_of(config.absolute(), text).parent.name
            if name.startswith(_PREFIX):
                return self._inputs / name
        # The config may be the user's own. Version 0.2.0 had no folder per call.
        calls = self._inputs.glob(f"{_PREFIX}*/call.json")
        ended = [each for each in calls if Notes.read(each.parent).result]
        if not ended:
            return self._inputs
        return max(ended, key=lambda each: each.stat().st_mtime).parent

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
        return (
            _read(self.directory / "status.json").get("outcome") == "finished"
        )

    def last_checkpoint(self, folder: Any = None) -> Path | None:
        """`folder` is that of the option `checkpoint`, if it is given."""
        steps = Path(folder or self.directory / "checkpoints").glob(
            "step-*[0-9]"
        )
        # In a bucket, a killed run may leave a folder without a valid index.
        found = (each for each in steps if _read(each / "index.json"))
        return max(found, key=lambda x: (len(x.name), x.name), default=None)

    def folder_of(self, name: str) -> Path:
        return self._inputs / name

    @contextlib.contextmanager
    def offering(self, scratch: Path) -> Iterator[Path]:
        """Moves a call's files into the run, and removes those that it drops."""
        before = self._needed()
        folder = self._inputs / (_PREFIX + scratch.name.rpartition("-")[2])
        folder.mkdir(parents=True)
        try:
            for file in list(scratch.iterdir()):
                file.replace(folder / file.name)
            yield folder
        finally:
            configs = self.directory.glob("earlier/*/config.yaml")
            named = "".join(map(_text_of, configs))
            for name in {*before, folder.name} - self._needed():
                if name.startswith((_PREFIX, CHANGES)) and name not in named:
                    shutil.rmtree(self._inputs / name, ignore_errors=True)

    def _needed(self) -> set[str]:
        return {self.accepted().name, self.notes.model, self.notes.changes}

    @staticmethod
    def all_of(name: str) -> list["Run"]:
        return [Run(each) for each in sorted(Path().glob(f"{name}*.run"))]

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
                shutil.rmtree(directory, ignore_errors=True)


def index_of(checkpoint: Path) -> dict[str, Any]:
    return dict(json.loads((checkpoint / "index.json").read_text()))


def read_metrics(path: Path) -> dict[str, Any]:
    """Returns the last value of each figure, and all lines as "history"."""
    lines = path.read_text().splitlines() if path.is_file() else []
    rows = [json.loads(line) for line in lines]
    history = [row for row in rows if "training_seconds" not in row]
    last = {key: value for row in history for key, value in row.items()}
    return last | {"history": history}
