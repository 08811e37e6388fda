# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tells the user's code from that of libraries, of Python and of Partita."""

from __future__ import annotations

import functools
import importlib.util
import sys
import sysconfig
import types
from pathlib import Path
from typing import Any

_STANDARD, _INSTALLED = map(sysconfig.get_path, ("stdlib", "purelib"))
_TRACER = "torch", "numpy", "sympy", "mpmath"


@functools.cache
def is_ours(file: str) -> bool:
    # The folder is no constant, since a program's copy of this has no file.
    return file.startswith(f"{Path(__file__).parents[1]}/")


@functools.cache
def is_of_model(file: str) -> bool:
    """True for the user's files, and for libraries of models such as timm."""
    if is_ours(file) or file.startswith(("<frozen", "<eval_with_key")):
        return False
    for spec in filter(None, map(importlib.util.find_spec, _TRACER)):
        if Path(file).is_relative_to(Path(str(spec.origin)).parent):
            return False
    return "-packages/" in file or not file.startswith(_STANDARD)


@functools.cache
def _is_users_file(file: str, generous: bool) -> bool:
    if "-packages/" in file:
        return False
    if generous:
        return not file.startswith((_STANDARD, _INSTALLED, "<frozen"))
    # A library may be installed anywhere on the path.
    folders = [x for x in sys.path if x and file.startswith(f"{x}/")]
    is_installed = folders and any(Path(max(folders)).glob("*.dist-info"))
    return is_of_model(file) and not is_installed


def is_users(code: Any, generous: bool = False) -> bool:
    """True for a file name, module, class or function of the user's own.

    The strict answer suits a snapshot, which must not set a library's state
    back. The `generous` one suits the workers, which must not miss a generator
    or a reading position. It excludes only Python's own folders of libraries.
    """
    if isinstance(code, str):
        return _is_users_file(code, generous)
    if isinstance(code, types.FunctionType):
        return _is_users_file(code.__code__.co_filename, generous)
    if isinstance(code, type):
        # A worker does not have the module of a class that was pickled by value.
        module = sys.modules.get(code.__module__)
        return generous if module is None else is_users(module, generous)
    members = getattr(code, "__dict__", {})
    is_script = members.get("__name__") == "__main__"
    if file := members.get("__file__"):
        return _is_users_file(file, generous) or (generous and is_script)
    return is_script
