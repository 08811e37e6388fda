# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Knows where this thread is: inside a call that PyTorch has to run, and at
which line of the script."""

import contextlib
import sys
import threading
import traceback
import warnings
from collections.abc import Iterator

from ..workers.user_code import is_of_model


class _Context(threading.local):
    # While this is set, no module is compiled.
    is_eager = False


CONTEXT = _Context()


@contextlib.contextmanager
def in_pytorch() -> Iterator[None]:
    """Leaves all modules that the block calls to PyTorch."""
    outer, CONTEXT.is_eager = CONTEXT.is_eager, True
    try:
        yield
    finally:
        CONTEXT.is_eager = outer


def warn(text: str) -> None:
    """The warning points to the script's call of the module."""
    frames = traceback.walk_stack(sys._getframe())
    files = enumerate((x.f_code.co_filename for x, _ in frames), start=1)
    depth = next((depth for depth, file in files if is_of_model(file)), 1)
    warnings.warn(text, stacklevel=depth)
