# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Chooses the run directory of a call of train(), and reads its results."""

import hashlib
import itertools
import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import onnx_ir as ir
import torch


def digest_of(parts: Iterable[Any]) -> str:
    digest = hashlib.sha256()
    for part in parts:
        if isinstance(part, torch.Tensor):
            part = (
                part.detach()
                .cpu()
                .contiguous()
                .view(-1)
                .view(torch.uint8)
                .numpy()
            )
        digest.update(part.encode() if isinstance(part, str) else part)
    return digest.hexdigest()


def digest_of_weights(module: torch.nn.Module) -> str:
    return digest_of(filter(torch.is_tensor, module.state_dict().values()))


def digest_of_graph(model: Path, module: torch.nn.Module) -> str:
    """Identifies what an export computes, whatever weights the module has."""
    graph = ir.load(model).graph
    state = module.state_dict()
    parts: list[Any] = [str(each.shape) for each in graph.inputs]
    for node in graph.all_nodes():
        parts += [
            node.op_type,
            str([each and each.name for each in node.inputs]),
        ]
        parts += (
            each.value.tobytes()
            if each.type == ir.AttributeType.TENSOR
            else str(each)
            for each in node.attributes.values()
        )
    parts += (
        each.const_value.tobytes()
        for name, each in graph.initializers.items()
        if name not in state and each.const_value is not None
    )
    return digest_of(parts)


def _read(path: Path) -> dict[str, Any]:
    try:
        return dict(json.loads(path.read_text()))
    except (OSError, ValueError):
        return {}


class Run:
    """A run directory, and what train() has noted there."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.inputs = directory / "inputs"
        # It has digests of the call, of the graph, of the module's weights at the
        # start, and of those that the module got back.
        self.notes = _read(self.inputs / "call.json")

    def note(self, **digests: str) -> None:
        self.notes |= digests
        (self.inputs / "call.json").write_text(json.dumps(self.notes))

    def continues(self, call: str, weights: str) -> bool:
        """True if this is an unfinished run of the same call on this module."""
        return (
            self.notes.get("call") == call
            and weights in (self.notes.get("start"), self.notes.get("result"))
            and _read(self.directory / "status.json").get("outcome")
            != "finished"
        )

    @staticmethod
    def choose(name: str, call: str, weights: str) -> "Run":
        """Returns the run that a call continues, or else a new one."""
        for directory in sorted(Path().glob(f"{name}*.run")):
            if (run := Run(directory)).continues(call, weights):
                return run
        names = itertools.chain(
            [name], (f"{name}-{i}" for i in itertools.count(2))
        )
        folders = (Path(f"{each}.run") for each in names)
        return Run(next(each for each in folders if not each.exists()))


def read_metrics(path: Path) -> dict[str, Any]:
    """Returns the last value of each figure, and all lines as "history"."""
    lines = path.read_text().splitlines() if path.is_file() else []
    rows = [json.loads(line) for line in lines]
    history = [row for row in rows if "training_seconds" not in row]
    last = {key: value for row in history for key, value in row.items()}
    return last | {"history": history}
