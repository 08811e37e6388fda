# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Forks the children of the server."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import traceback
from collections.abc import Callable
from multiprocessing.connection import Connection, Pipe
from typing import Any

from .fields import DatasetError


class Child:
    """A copy of this process that runs `main` on its end of a pipe."""

    def __init__(self, main: Callable[[Connection], None]) -> None:
        self.pipe, theirs = Pipe()
        sys.stdout.flush()
        self.pid = os.fork()
        if self.pid:
            theirs.close()
            return
        try:
            self.pipe.close()
            # The workers fill the cores between them.
            if cv2 := sys.modules.get("cv2"):
                cv2.setNumThreads(0)
            with contextlib.suppress(EOFError, ConnectionError):
                main(theirs)
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(1)

    def end(self) -> str:
        """Kills the child if it lives, and returns how it has ended."""
        self.pipe.close()
        os.kill(self.pid, signal.SIGKILL)
        code = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        if code >= 0:
            return f"exited with {code}"
        text = f"was killed by signal {-code}"
        if -code == signal.SIGKILL:
            text += ", as when memory runs out; try fewer --workers"
        return text


def in_child(function: Callable[[], Any]) -> Any:
    """Returns the result of `function`, which runs in a copy of this process."""
    child = Child(lambda pipe: pipe.send(function()))
    try:
        result = child.pipe.recv()
    except EOFError:
        raise DatasetError(
            f"fails at its start: the process that made sample 0 {child.end()}"
        ) from None
    child.end()
    return result
