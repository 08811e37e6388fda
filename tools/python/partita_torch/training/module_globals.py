# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Sends the workers what a script has assigned in its other files.

A pickle has only the names of the classes and functions of such a file, and a
worker imports the file anew. After

    import config, corpus
    config.size = 64

the worker's `corpus` would read the size that config.py itself assigns. So the
globals and class attributes that the data's code names travel with the data, and
are assigned after those imports. A value that is large or has no pickle, such as
an open file, stays as the import makes it.
"""

import dis
import sys
import types
from typing import Any

from ..devices import pickling
from ..workers.readers import variables_reached
from ..workers.seeding import seeder_of

_MOST_BYTES = 1 << 26
_METHODS = types.MethodType, types.BuiltinMethodType

# This has the name of a module or else a class, the variable, and its value.
_Assignment = tuple[Any, str, Any]


def _module_of(holder: Any) -> str | None:
    """Returns the imported module that has these globals, or defines this class."""
    if isinstance(holder, dict):
        name = holder.get("__name__")
    elif isinstance(holder, type) and "<locals>" not in holder.__qualname__:
        name = holder.__module__
    else:
        return None
    # The script itself is pickled by value, and hosts may lack this package.
    is_left_out = str(name).partition(".")[0] in ("__main__", "partita_torch")
    return name if name in sys.modules and not is_left_out else None


def _is_setting(name: str, value: Any, module: str) -> bool:
    """False for the module's own code, and for what a copy cannot stand for."""
    if name.startswith("__") or type(value) is object:
        return False
    # The run seeds generators, also those behind `from random import shuffle`.
    if seeder_of(value) or type(value) in _METHODS:
        return False
    is_code = isinstance(value, type | types.FunctionType)
    return not (is_code and value.__module__ == module)


def _globals_stored_by(objects: list[Any]) -> set[tuple[str, str]]:
    return {
        (function.__module__, each.argval)
        for function in objects
        if type(function) is types.FunctionType
        for each in dis.get_instructions(function)
        if each.opname == "STORE_GLOBAL"
    }


class ModuleGlobals:
    """Assigns the variables that `data` refer to, when it is unpickled."""

    def __init__(self, data: Any) -> None:
        variables, objects = variables_reached(data)
        self._assignments: list[_Assignment] = []
        incomplete = set()
        for each in variables:
            module, value = _module_of(each.holder), each.get()
            if not (module and _is_setting(each.name, value, module)):
                continue
            owner = module if isinstance(each.holder, dict) else each.holder
            if pickling.fits(value, _MOST_BYTES):
                self._assignments.append((owner, each.name, value))
            else:
                incomplete.add(module)
        # If the data have opened a file on their first use, their note that it is
        # open must not travel without it.
        stored = _globals_stored_by(objects) if incomplete else set()
        self._assignments = [
            (owner, name, value)
            for owner, name, value in self._assignments
            if not (owner in incomplete and (owner, name) in stored)
        ]

    def __reduce__(self) -> tuple[Any, ...]:
        # A local function is pickled by value, for hosts that lack this package.
        def assign(assignments: list[Any]) -> None:
            for owner, name, value in assignments:
                # Code that came by value has brought its globals along.
                is_module = isinstance(owner, str)
                holder = sys.modules.get(owner) if is_module else owner
                if holder is not None and vars(holder).get(name) is not value:
                    setattr(holder, name, value)

        return assign, (self._assignments,)
