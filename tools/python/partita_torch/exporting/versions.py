# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Knows the versions of the libraries that the exporter has been tested with.

The package sets no upper bound on them, since pip would then replace the user's
PyTorch. It says instead when a version is new to it.
"""

import contextlib
import functools
import importlib
import re
import warnings
from collections.abc import Iterator

from ..errors import InputError

# The oldest and the newest tested version of each library whose internals the
# exporter relies on. They are those of pyproject.toml and tools/constraints.txt.
TESTED = {
    "torch": ("2.11", "2.16"),
    "onnx_ir": ("1.2", "1.2"),
    "onnxscript": ("0.7", "0.7"),
    "transformers": ("5.27", "5.27"),
}
# Every export runs on these.
CORE = "torch", "onnx_ir", "onnxscript"


def _release(version: str) -> list[int]:
    """Returns [2, 11] for "2.11.1+cpu"."""
    return [int(x) for x in re.findall(r"\d+", version)[:2]]


def untested(*libraries: str) -> str:
    """Names those of `libraries` that are installed in an untested version."""
    found = []
    for name in libraries:
        version = str(importlib.import_module(name).__version__)
        oldest, newest = TESTED[name]
        if not _release(oldest) <= _release(version) <= _release(newest):
            known = newest if oldest == newest else f"{oldest} to {newest}"
            found.append(f"{name} {version} (tested: {known})")
    return " and ".join(found)


@functools.cache
def _warn_once(versions: str) -> None:
    warnings.warn(
        f"Partita has not been tested with {versions}; if an export fails, "
        "install a tested version or a newer Partita",
        stacklevel=1,
    )


@contextlib.contextmanager
def checking_versions(*libraries: str) -> Iterator[None]:
    """Warns of untested versions, and names them in each error of the block."""
    if not (versions := untested(*libraries)):
        yield
        return
    for name in filter(untested, libraries):
        _warn_once(untested(name))
    remark = f"Partita has not been tested with {versions}, which may be why"
    try:
        yield
    except InputError as error:
        error.args = (f"{str(error).rstrip('.')}. {remark}",)
        raise
    except Exception as error:
        error.add_note(remark)
        raise
