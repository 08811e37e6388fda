# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Writes and reads call.json, by which a repeated call recognises its run.

This is the only module that knows what earlier releases have stored.
docs/internals/runs.md describes the files.
"""

import dataclasses
import functools
import json
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from .. import driver
from ..digests import digest_of
from ..errors import InputError
from ..status import read_record

# A run keeps the folders of its calls in INPUTS. Their names have these prefixes.
INPUTS, CALL, CHANGES = "inputs", "call-", "changes-"
NOTES = "call.json"
# Up to version 0.3.0, all keywords but these told one call from another.
_NOT_OF_OLD_CALLS = "epochs", "steps", "workers", "quiet", "validation_split"


@dataclasses.dataclass
class CallFacts:
    """What a call knows about itself before it has a run."""

    # These are digests. Only a call with a DataLoader has `code`.
    graph: str
    code: str | None
    weights: str
    # These are the lengths to which a DataLoader's batches are padded.
    lengths: str | None
    data: list[Any]
    # These are the options that identify a run, and all that were given.
    options: Mapping[str, Any]
    keywords: Mapping[str, Any]
    # If the loss has tensors too, this returns the digest of the module's alone.
    weights_without_loss: Callable[[], str] | None = None

    def digest(self, graph: str) -> str:
        """Identifies the call. `graph` is the digest of its graph or its code."""
        options = [(key, str(each)) for key, each in self.options.items()]
        return digest_of([graph, repr(sorted(options)), *self.data])

    def digest_of_keywords(self, graph: str) -> str:
        given = self.keywords.items()
        telling = [x for x in given if x[0] not in _NOT_OF_OLD_CALLS]
        return digest_of([graph, repr(sorted(telling)), *self.data])


@dataclasses.dataclass
class Notes:
    """The digests and folder names that match a repeated call to its run."""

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
    # If this is false, the run fills its short batches up to one shape.
    has_shapes: bool = False
    seed: int = 0
    optimizer: dict[str, Any] | None = None
    # This folder has what callbacks have changed. A new process of the script
    # arrives without that, and so with the `call` and the `start` in `first`.
    changes: str = ""
    first: dict[str, str] = dataclasses.field(default_factory=dict)
    # An old digest cannot be converted, so `read` tells how it was computed.
    _may_digest_keywords: bool = False
    _omits_weights_of_loss: bool = False

    @staticmethod
    def of(call: CallFacts) -> "Notes":
        code = call.code and call.digest(call.code)
        return Notes(call.digest(call.graph), call.graph, code, call.lengths)

    @staticmethod
    def read(folder: Path) -> "Notes":
        """Takes the notes of any release. Damaged notes count as none."""
        found = read_record(folder / NOTES)
        known = {x: found[x] for x in _STORED if found.get(x) is not None}
        notes = Notes(**known)
        # The names lead to folders in which a call writes and deletes.
        for name, prefix in (notes.model, CALL), (notes.changes, CHANGES):
            if name != "" and not _is_name(name, prefix):
                return Notes()
        # Version 0.2.0 noted no seed, and took the loss's tensors for constants.
        notes._omits_weights_of_loss = "seed" not in known
        # The key came after the releases that digested the keywords.
        notes._may_digest_keywords = "has_shapes" not in known
        return notes

    def write(self, folder: Path) -> None:
        stored = {key: getattr(self, key) for key in _STORED}
        (folder / "call.new").write_text(json.dumps(stored))
        (folder / "call.new").replace(folder / NOTES)

    def match(self, call: CallFacts) -> bool:
        """True if the call computes the same, from weights that the run knows."""
        graph, weights, noted = call.graph, call.weights, self.call
        if self._omits_weights_of_loss and call.weights_without_loss:
            graph, weights = self.graph, call.weights_without_loss()
        # Another max_length changes the graph, but not what it trains.
        if call.code and call.lengths != self.lengths:
            graph, noted = call.code, self.code or ""
        is_same = (
            noted == call.digest(graph)
            or self.first.get("call") == call.digest(call.graph)
            or (
                self._may_digest_keywords
                and noted == call.digest_of_keywords(graph)
            )
        )
        known = self.start, self.result, self.first.get("start")
        return is_same and weights in known


_STORED = [x.name for x in dataclasses.fields(Notes) if x.name[0] != "_"]


def _is_name(name: object, prefix: str) -> bool:
    return isinstance(name, str) and bool(re.fullmatch(prefix + r"\w+", name))


def recorded_call(run: Path) -> str | None:
    """Returns the name of the folder whose data a run has accepted last.

    It is "" if the data are not in such a folder, and None if nothing tells.
    """
    data = read_record(run / ".partita/inputs.json").get("--data")
    # Earlier releases recorded the data only as an option in the run's config.
    if data is None and (config := run / "config.yaml").is_file():
        data = _data_of(config.absolute(), config.read_bytes())
    if not isinstance(data, str):
        return None
    name = Path(data).parent.name
    return name if _is_name(name, CALL) else ""


def accepted_call(run: Path) -> str:
    """Returns the name of the folder with the run's notes.

    It is "" for version 0.2.0, which kept the files of a call in INPUTS itself.
    """
    name = recorded_call(run)
    if name or (run / ".partita/inputs.json").exists():
        return name or ""
    # An earlier release recorded nothing if the config was the user's own. It
    # kept the last call's folder, and the one with that call's export.
    folders = (x.parent for x in (run / INPUTS).glob(f"{CALL}*/{NOTES}"))
    calls = {x.name: Notes.read(x) for x in folders if _is_name(x.name, CALL)}
    ended = {name: notes for name, notes in calls.items() if notes.result}
    exports = {x.model for name, x in ended.items() if x.model != name}
    return max(
        ended.keys() - exports,
        key=lambda x: ((ended[x].optimizer or {}).get("step", 0), x),
        default="",
    )


@functools.lru_cache(maxsize=64)
def _data_of(config: Path, _content: bytes) -> str | None:
    """Returns the --data of a config. Its content is an argument for the cache."""
    try:
        return str(driver.read_words([], {"config": config})[0].get("data", ""))
    except InputError:
        return None
