# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Says which sides do the job of a row."""

from collections.abc import Callable

from . import (
    compiled,
    first_step,
    from_python,
    models,
    peers,
    pretrained,
    scripts,
)
from .rows import Row
from .task import Task

Side = Callable[[Task], None]
OURS: dict[str, Side] = {
    "program": compiled.program,
    "library": compiled.library,
    "train": from_python.train,
    "compile": from_python.compile_module,
    "partita-torch": pretrained.command,
    "predictions": compiled.library,
}


def peers_of(row: Row) -> dict[str, Side]:
    """A name with a plus is a side that two peers make up together."""
    found: dict[str, Side]
    if row.predicts:
        found = dict.fromkeys(["eager", "torch.compile"], peers.predict)
        # On CPUs, onnxruntime has no kernels for bf16.
        if row.precision == "fp32":
            found["onnxruntime"] = peers.predict_by_onnxruntime
        return found
    if row.kind == "scripts":
        return dict.fromkeys(["eager", "torch.compile"], scripts.run_script)
    if row.chats:
        names = ["trl", "trl+ddp"] if row.ranks > 1 else ["trl"]
        return dict.fromkeys(names, pretrained.train_by_trl)
    found = dict.fromkeys(["eager", "torch.compile"], peers.train)
    batch = (
        models.SIZES[row.size].volumes[0]
        if row.kind == "volumes"
        else models.BATCH
    )
    if 1 < row.ranks <= batch:
        found |= dict.fromkeys(["ddp", "torch.compile+ddp"], peers.train_by_ddp)
    return found


def sides_of(row: Row, allowed: list[str]) -> dict[str, Side]:
    if row.cache:
        return dict.fromkeys(["partita", "torch.compile"], first_step.start)
    ours = scripts.run_script if row.kind == "scripts" else OURS[row.interface]
    return {"partita": ours} | {
        name: side
        for name, side in peers_of(row).items()
        if set(name.split("+")) <= set(allowed)
    }
