# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Writes files so that a failure leaves earlier results as they were."""

import contextlib
import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

# The names of temporary folders begin with this.
SCRATCH = ".partita-"


def is_stream(path: Path) -> bool:
    """True for a device, a pipe or a socket, and for a link to one."""
    if path.exists() and not (path.is_file() or path.is_dir()):
        return True
    # /dev/stdout may lead to a regular file that the shell holds open.
    return path.is_symlink() and path.parent in (Path("/dev"), Path("/dev/fd"))


def _move_into(scratch: Path, folder: Path, follows_links: bool) -> None:
    for file in list(scratch.iterdir()):
        target = folder / file.name
        if file.is_dir() and target.is_dir():
            _move_into(file, target, follows_links)
        elif file.is_file() and is_stream(target):
            with file.open("rb") as source, target.open("wb") as stream:
                shutil.copyfileobj(source, stream)
        elif follows_links and target.is_symlink():
            # The link stays, and may lead to another file system.
            real = Path(os.path.realpath(target))
            with scratch_in(real.parent) as near:
                Path(shutil.move(file, near / real.name)).replace(real)
        else:
            file.replace(target)


@contextlib.contextmanager
def scratch_in(folder: Path) -> Iterator[Path]:
    """Yields a temporary folder. A failure also removes those made for it."""
    missing = [each for each in (folder, *folder.parents) if not each.exists()]
    folder.mkdir(parents=True, exist_ok=True)
    try:
        with tempfile.TemporaryDirectory(dir=folder, prefix=SCRATCH) as name:
            yield Path(name)
    except BaseException:
        with contextlib.suppress(OSError):
            for each in missing:
                each.rmdir()
        raise


@contextlib.contextmanager
def staged(folder: Path, follows_links: bool = True) -> Iterator[Path]:
    """Yields a scratch folder whose files move into `folder` on success.

    A file is written through a device, a pipe or a link of its name. Where
    Partita has chosen the names, a link may lead into a cache, and must be
    replaced instead.
    """
    with scratch_in(folder) as scratch:
        yield scratch
        _move_into(scratch, folder, follows_links)
