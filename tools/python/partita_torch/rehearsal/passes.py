# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Remembers the rehearsals that have passed."""

import functools
import types
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch

from .. import driver
from ..cache_notes import CacheNote
from ..digests import digest_of
from ..exporting.snapshot import Snapshot


def _parts_of(code: types.CodeType) -> Iterator[Any]:
    yield from (code.co_code, repr(code.co_names))
    for each in code.co_consts:
        is_code = isinstance(each, types.CodeType)
        yield from _parts_of(each) if is_code else [repr(each)]


def digest_of_code(root: torch.nn.Module) -> str:
    """Two steps with one graph may differ in what the graph has lost."""
    return digest_of(x for f in Snapshot({"": root}).code for x in _parts_of(f))


@functools.cache
def _digest_of_file(path: str) -> str:
    return digest_of([Path(path).read_bytes()])


class Pass(CacheNote):
    """An empty note stands for a rehearsal that has passed."""

    def __init__(self, cache: Any, *digests: str) -> None:
        compiler = _digest_of_file(str(driver.find_partita()))
        name = digest_of([compiler, torch.__version__, *digests])
        super().__init__(cache, ".rehearsals", name)
