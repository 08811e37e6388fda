# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Writes files so that a failure leaves earlier results as they were."""

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path


def _move_into(scratch: Path, folder: Path) -> None:
    for file in list(scratch.iterdir()):
        if file.is_dir() and (folder / file.name).is_dir():
            _move_into(file, folder / file.name)
        else:
            file.replace(folder / file.name)


@contextlib.contextmanager
def scratch_in(folder: Path) -> Iterator[Path]:
    """Yields a temporary folder. A failure also removes those made for it."""
    missing = [each for each in (folder, *folder.parents) if not each.exists()]
    folder.mkdir(parents=True, exist_ok=True)
    try:
        with tempfile.TemporaryDirectory(
            dir=folder, prefix=".partita-"
        ) as name:
            yield Path(name)
    except BaseException:
        with contextlib.suppress(OSError):
            for each in missing:
                each.rmdir()
        raise


@contextlib.contextmanager
def staged(folder: Path) -> Iterator[Path]:
    """Yields a scratch folder whose files move into `folder` on success."""
    with scratch_in(folder) as scratch:
        yield scratch
        _move_into(scratch, folder)
