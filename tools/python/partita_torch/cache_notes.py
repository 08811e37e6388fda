# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Keeps short texts in the user's cache, from one run for the next."""

import contextlib
import os
from pathlib import Path
from typing import Any

from .privacy import close_to_others, is_foreign, make_private


class CacheNote:
    """One file in a folder of the cache. A run can do without it."""

    def __init__(self, cache: Any, folder: str, name: str) -> None:
        """`cache` is the folder of --cache-dir, or None."""
        home = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser(
            "~/.cache"
        )
        self._file = Path(cache or Path(home, "partita"), folder, name)
        close_to_others(self._file.parent)
        self._named = Path(cache) if cache else None

    def is_known(self) -> bool:
        return os.path.exists(self._file) and not is_foreign(self._file)

    def read(self) -> str:
        with contextlib.suppress(OSError):
            return self._file.read_text() if self.is_known() else ""
        return ""

    def remember(self, text: str = "") -> None:
        with contextlib.suppress(OSError):
            if self._named:
                self._named.mkdir(mode=0o700, parents=True, exist_ok=True)
            make_private(self._file.parent)
            self._file.write_text(text)
