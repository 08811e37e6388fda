# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Knows whether this thread is inside a call that PyTorch has to run."""

import contextlib
import threading
from collections.abc import Iterator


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
