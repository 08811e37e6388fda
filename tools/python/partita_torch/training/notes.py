# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Writes and reads call.json, by which a repeated call recognises its run.

A *call* is one call of `train`, and a *run* is a folder with checkpoints that
later calls may continue. Each call keeps its inputs in a folder of the run,
such as `inputs/call-X`. The call.json there has its *notes*: mainly *digests*,
or hashes, of the graph, data, options and weights. A later call continues the
run only if it matches them. The *export* is the module's ONNX file.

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

# INPUTS is a folder of the run. The names of its subfolders begin with CALL for
# a call's inputs, and with CHANGES for what callbacks have changed.
INPUTS, CALL, CHANGES = "inputs", "call-", "changes-"
NOTES = "call.json"
# A call's folder has its pickled data only while the call lasts.
DATASETS = "datasets.pkl"
# Up to version 0.3.0, a call's digest covered all keywords except these.
_NOT_OF_OLD_CALLS = "epochs", "steps", "workers", "quiet", "validation_split"


@dataclasses.dataclass
class CallFacts:
    """The properties of a new call that are compared with a run's notes."""

    # The digests of the graph, of the step's code and of the weights. Only a
    # call with a DataLoader has `code`.
    graph: str
    code: str | None
    weights: str
    # The lengths to which a DataLoader's batches are padded.
    lengths: str | None
    # The length of the data, and the bytes of the first sample or batch.
    data: list[Any]
    # The options that identify a run, and all keywords that were given.
    options: Mapping[str, Any]
    keywords: Mapping[str, Any]
    # If the loss has tensors too, this returns a digest of only the module's.
    weights_without_loss: Callable[[], str] | None = None

    def digest(self, graph: str) -> str:
        """Returns the call's digest. `graph` is that of its graph or code."""
        options = [(key, str(each)) for key, each in self.options.items()]
        return digest_of([graph, repr(sorted(options)), *self.data])

    def digest_of_keywords(self, graph: str) -> str:
        """Returns the call's digest as versions up to 0.3.0 computed it."""
        given = self.keywords.items()
        identifying = [x for x in given if x[0] not in _NOT_OF_OLD_CALLS]
        return digest_of([graph, repr(sorted(identifying)), *self.data])


@dataclasses.dataclass
class Notes:
    """The digests and folder names that match a repeated call to its run."""

    # The digests of the call and of its graph. With a DataLoader, `code` is the
    # call's digest with the step's code in place of the graph. It is compared
    # if the padded `lengths` differ.
    call: str = ""
    graph: str = ""
    code: str | None = None
    lengths: str | None = None
    # The digests of the weights in the export, and of the trained weights that
    # were last loaded into the module.
    start: str = ""
    result: str = ""
    # The name of the folder with the export, and the step after which the
    # export was made.
    model: str = ""
    model_step: int = 0
    # False if the run pads its short batches to one shape.
    has_shapes: bool = False
    seed: int = 0
    # Digests of the optimizers and schedulers at the start and now, and their
    # step.
    optimizer: dict[str, Any] | None = None
    # The name of the folder with what callbacks have changed. A new process of
    # the script lacks those changes, so it matches `first`, which has the
    # "call", "graph" and "start" from before them.
    changes: str = ""
    first: dict[str, str] = dataclasses.field(default_factory=dict)
    # An old digest cannot be converted, so `read` sets these flags to say how
    # it was computed. They are not stored.
    _may_digest_keywords: bool = False
    _omits_weights_of_loss: bool = False

    @staticmethod
    def of(call: CallFacts) -> "Notes":
        code = call.code and call.digest(call.code)
        return Notes(call.digest(call.graph), call.graph, code, call.lengths)

    @staticmethod
    def read(folder: Path) -> "Notes":
        """Reads the notes of any release. Damaged notes give empty ones."""
        found = read_record(folder / NOTES)
        known = {x: found[x] for x in _STORED if found.get(x) is not None}
        notes = Notes(**known)
        # A call writes and deletes in these folders, so accept only plain
        # names.
        for name, prefix in (notes.model, CALL), (notes.changes, CHANGES):
            if name != "" and not _is_name(name, prefix):
                return Notes()
        # Version 0.2.0 noted no seed, and took the loss's tensors for constants.
        notes._omits_weights_of_loss = "seed" not in known
        # No release that writes "has_shapes" digests the keywords.
        notes._may_digest_keywords = "has_shapes" not in known
        return notes

    def write(self, folder: Path) -> None:
        stored = {key: getattr(self, key) for key in _STORED}
        (folder / "call.new").write_text(json.dumps(stored))
        (folder / "call.new").replace(folder / NOTES)

    def match(self, call: CallFacts) -> bool:
        """True if the call trains the same, from weights the run has had."""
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
        return is_same and self.knows(weights)

    def knows(self, weights: str) -> bool:
        """True if the run began with these weights, or has last handed them out."""
        return weights in (self.start, self.result, self.first.get("start"))


_STORED = [x.name for x in dataclasses.fields(Notes) if x.name[0] != "_"]


def _is_name(name: object, prefix: str) -> bool:
    return isinstance(name, str) and bool(re.fullmatch(prefix + r"\w+", name))


def recorded_call(run: Path) -> str | None:
    """Returns the name of the folder whose data a run has accepted last.

    It is "" if the data are not in a call's folder, and None if the run has no
    record of its data.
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
    # kept the last call's folder, and the one with that call's export. So
    # choose a folder with a result that no other folder names as its export.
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
    """Returns the --data of a config. `_content` is only a key of the cache."""
    try:
        return str(driver.read_words([], {"config": config})[0].get("data", ""))
    except InputError:
        return None
