# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Chooses the run directory of a call of train(), and reads its results.

`partita train` owns the directory. A call adds only a folder of its own inputs,
and the run's config.yaml names that once the command has accepted the call.
"""

import contextlib
import itertools
import json
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

_PREFIX = "call-"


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


class Run:
    """A run directory, and what its last accepted call has noted there."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._inputs = directory / "inputs"

    @property
    def notes(self) -> dict[str, Any]:
        """They have the seed, the folder of the model, and digests: of the call,
        the graph, the weights at the start and those that the module got back."""
        return _read(self.accepted() / "call.json")

    def accepted(self) -> Path:
        """Returns the folder of the last call that the run has accepted."""
        config = _text_of(self.directory / "config.yaml")
        if found := re.search(rf"(?m)^data: .*({_PREFIX}\w+)/datasets", config):
            return self._inputs / found[1]
        # The config may be the user's own. Version 0.2.0 had no folder per call.
        calls = self._inputs.glob(f"{_PREFIX}*/call.json")
        ended = [each for each in calls if "result" in _read(each)]
        if not ended:
            return self._inputs
        return max(ended, key=lambda each: each.stat().st_mtime).parent

    def is_finished(self) -> bool:
        return (
            _read(self.directory / "status.json").get("outcome") == "finished"
        )

    def last_checkpoint(self, folder: Any = None) -> Path | None:
        """`folder` is that of the option `checkpoint`, if it is given."""
        found = Path(folder or self.directory / "checkpoints").glob(
            "step-*[0-9]"
        )
        return max(found, key=lambda x: (len(x.name), x.name), default=None)

    def folder_of(self, name: str) -> Path:
        return self._inputs / name

    @contextlib.contextmanager
    def offering(self, scratch: Path) -> Iterator[Path]:
        """Moves a call's files into the run, and removes those that it drops."""
        before = {self.accepted().name, self.notes.get("model", "")}
        folder = self._inputs / (_PREFIX + scratch.name.rpartition("-")[2])
        folder.mkdir(parents=True)
        try:
            for file in list(scratch.iterdir()):
                file.replace(folder / file.name)
            yield folder
        finally:
            configs = self.directory.glob("earlier/*/config.yaml")
            named = "".join(map(_text_of, configs))
            needed = {self.accepted().name, self.notes.get("model")}
            for name in {*before, folder.name} - needed:
                if name.startswith(_PREFIX) and name not in named:
                    shutil.rmtree(self._inputs / name, ignore_errors=True)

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


def write_notes(folder: Path, notes: dict[str, Any]) -> None:
    (folder / "call.new").write_text(json.dumps(notes))
    (folder / "call.new").replace(folder / "call.json")


def read_metrics(path: Path) -> dict[str, Any]:
    """Returns the last value of each figure, and all lines as "history"."""
    lines = path.read_text().splitlines() if path.is_file() else []
    rows = [json.loads(line) for line in lines]
    history = [row for row in rows if "training_seconds" not in row]
    last = {key: value for row in history for key, value in row.items()}
    return last | {"history": history}
