# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Remembers the rehearsals that have passed."""

import contextlib
import os
import types
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch

from .. import driver
from ..digests import digest_of
from ..exporting.snapshot import Snapshot
from ..privacy import close_to_others, is_foreign, make_private


def _parts_of(code: types.CodeType) -> Iterator[Any]:
    yield from (code.co_code, repr(code.co_names))
    for each in code.co_consts:
        is_code = isinstance(each, types.CodeType)
        yield from _parts_of(each) if is_code else [repr(each)]


def digest_of_code(root: torch.nn.Module) -> str:
    """Two steps with one graph may differ in what the graph has lost."""
    return digest_of(x for f in Snapshot({"": root}).code for x in _parts_of(f))


class Pass:
    """An empty file in the cache stands for a rehearsal that has passed."""

    def __init__(self, cache: Any, *digests: str) -> None:
        """`cache` is the folder of --cache-dir, or None."""
        home = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser(
            "~/.cache"
        )
        compiler = os.stat(driver.find_partita())
        versions = compiler.st_size, compiler.st_mtime_ns, torch.__version__
        folder = Path(cache or Path(home, "partita"), ".rehearsals")
        self._file = folder / digest_of([repr(versions), *digests])
        close_to_others(folder)
        self._named = Path(cache) if cache else None

    def is_known(self) -> bool:
        return os.path.exists(self._file) and not is_foreign(self._file)

    def remember(self) -> None:
        with contextlib.suppress(OSError):
            if self._named:
                self._named.mkdir(mode=0o700, parents=True, exist_ok=True)
            make_private(self._file.parent)
            self._file.touch()
