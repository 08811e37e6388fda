# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Points to the lines of the model's code."""

import contextlib
import linecache
import sys
import traceback
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from types import FrameType
from typing import Any

from ..workers.user_code import is_of_model


def at_line(file: str, number: int) -> str:
    """Leaves out the folder, since the text may be stored in the model."""
    line = linecache.getline(file, number).strip()
    return f" at {Path(file).name}:{number}" + (f" (`{line}`)" if line else "")


def calling_frame(start: FrameType | None = None) -> FrameType | None:
    """Returns the innermost frame of the model's code."""
    frames = (x for x, _ in traceback.walk_stack(start or sys._getframe()))
    for frame in frames:
        # What lies further out has only started the export.
        if frame.f_code.co_name == "_take_step":
            break
        if is_of_model(frame.f_code.co_filename):
            return frame
    return None


def at_caller() -> str:
    frame = calling_frame()
    return at_line(frame.f_code.co_filename, frame.f_lineno) if frame else ""


def at_definition(function: Any) -> str:
    for wrapper in ("hook", "func", "__wrapped__"):
        function = getattr(function, wrapper, function)
    code = getattr(function, "__code__", None)
    return at_line(code.co_filename, code.co_firstlineno) if code else ""


@contextlib.contextmanager
def finding_lines(
    tests: Mapping[str, Callable[[], bool]],
) -> Iterator[dict[str, str]]:
    """Notes for each test the line of the block after which it first holds."""
    found: dict[str, str] = {}
    last = "", 0

    def watch(frame: FrameType, event: str, _value: object) -> Any:
        nonlocal last
        if len(found) == len(tests) or not is_of_model(
            frame.f_code.co_filename
        ):
            return None
        for name in tests.keys() - found.keys():
            if tests[name]():
                found[name] = at_line(*last)
        if event == "return":
            frame = calling_frame(frame.f_back) or frame
        last = frame.f_code.co_filename, frame.f_lineno
        return watch

    debugger = sys.gettrace()
    sys.settrace(watch)
    try:
        yield found
    finally:
        sys.settrace(debugger)
