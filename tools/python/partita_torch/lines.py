# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tells routine output from the lines that a user must see."""


class Routine(str):
    """A line that reports normal progress, and that `quiet=True` hides."""
