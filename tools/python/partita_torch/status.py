# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Reads the JSON files in which `partita train` and its program record a run."""

import dataclasses
import json
from pathlib import Path
from typing import Any


def read_record(path: Path) -> dict[str, Any]:
    """Returns {} for a file that is missing or holds no JSON object."""
    try:
        found = json.loads(path.read_bytes())
    except (OSError, ValueError):
        return {}
    return found if isinstance(found, dict) else {}


@dataclasses.dataclass(frozen=True)
class Status:
    """The file of --status. It is missing if a process has died or hung."""

    outcome: str = ""
    step: int = 0
    # The program has written its checkpoint and its weights after this step.
    saved_step: int | None = None
    # Code decides by the cause. The message is only for people.
    cause: str = ""
    message: str = ""

    @staticmethod
    def read(path: Path) -> "Status":
        found = read_record(path)
        known = {each.name for each in dataclasses.fields(Status)}
        return Status(**{key: found[key] for key in known & found.keys()})
