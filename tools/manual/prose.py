# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Turns the plain text of help and docstrings into Markdown."""

import re

CODE = r"(`[^`]+`|(?<![\w-])(?:--[a-z][\w=-]*|-o\b))"


def prose(text: str) -> str:
    """Returns one line, with flags as code and other markup escaped."""
    pieces = re.split(CODE, " ".join(text.split()))
    pieces[1::2] = [f"`{code.strip('`')}`" for code in pieces[1::2]]
    pieces[::2] = [
        re.sub(r"[*\\]|\b_|_\b", r"\\\g<0>", plain).replace("<", "&lt;")
        for plain in pieces[::2]
    ]
    return "".join(pieces)
