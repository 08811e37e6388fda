# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Keeps small files in the user's cache, from one run for the next."""

import contextlib
import os
import tempfile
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
        # The owner of the folder could replace the file after this check.
        places = self._file, self._file.parent
        return os.path.exists(self._file) and not any(map(is_foreign, places))

    def read(self) -> bytes:
        with contextlib.suppress(OSError):
            return self._file.read_bytes() if self.is_known() else b""
        return b""

    def remember(self, content: bytes = b"") -> None:
        """Another process sees either the whole content or none of it."""
        folder = self._file.parent
        with contextlib.suppress(OSError):
            if self._named:
                self._named.mkdir(mode=0o700, parents=True, exist_ok=True)
            make_private(folder)
            if is_foreign(folder):
                return
            with tempfile.NamedTemporaryFile(dir=folder, delete=False) as file:
                try:
                    file.write(content)
                    file.flush()
                    os.replace(file.name, self._file)
                finally:
                    Path(file.name).unlink(missing_ok=True)

    def keep_among(self, most: int) -> None:
        """Counts as a use of this note, and removes all but the last used."""
        with contextlib.suppress(OSError):
            if self.is_known():
                os.utime(self._file)
                notes = sorted(
                    self._file.parent.iterdir(), key=os.path.getmtime
                )
                for each in notes[:-most]:
                    each.unlink()
