# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Copies the examples out of an installation."""

import argparse
import os
import shutil
from pathlib import Path

from ..errors import InputError

_PACKAGE = Path(__file__).resolve().parents[1]


def _find() -> Path:
    # The package is installed with the examples, or lies in a checkout.
    for folder in _PACKAGE / "examples", _PACKAGE / "../../../examples":
        if (folder / "chats.yaml").is_file():
            return folder
    raise InputError(
        "this installation has no examples; take them from examples/ of the "
        "source, or install the package with pip install -e"
    )


def copy_examples(flags: argparse.Namespace) -> None:
    """Keeps the files that are there, since the user may have edited them."""
    files = [each for each in _find().iterdir() if each.is_file()]
    flags.folder.mkdir(parents=True, exist_ok=True)
    new = [x for x in files if not os.path.lexists(flags.folder / x.name)]
    for file in new:
        shutil.copyfile(file, flags.folder / file.name)
    kept = len(files) - len(new)
    print(
        f"copied    {len(new)} files to {flags.folder}"
        + (f", and kept {kept} that were there" if kept else "")
    )
