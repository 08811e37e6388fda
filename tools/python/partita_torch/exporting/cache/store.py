# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Translates a trace only if the cache lacks the translation of an equal one.

The step is traced at each start, so no edit of it can go unnoticed, whether it
is in a function, a global, a file or the environment. The key is the content of
that trace, and of the code that translates it. For example, `x * SCALE` has the
node `mul(x, 0.5)`: another `SCALE` gives another key, and other weights do not.
"""

import contextlib
import contextvars
import io
import sys
from collections.abc import Callable, Iterator
from typing import Any

import onnx_ir as ir

from ...cache_notes import CacheNote
from ...digests import digest_of
from ..versions import CORE, untested
from .entries import is_intact, pack, unpack
from .programs import digest_of_program, tensors_of
from .translator import digest_of_translator

_MOST_ENTRIES = 256
_CACHE: contextvars.ContextVar[Any] = contextvars.ContextVar("cache")


@contextlib.contextmanager
def keeping_translations(cache: Any) -> Iterator[None]:
    """Lets the exports of the block use `cache`, a --cache-dir or None."""
    token = _CACHE.set(cache)
    try:
        yield
    finally:
        _CACHE.reset(token)


def _key_of(program: Any) -> str | None:
    # An untested version may read more of a program than its digest has.
    if _CACHE in contextvars.copy_context() and not untested(*CORE):
        # Whatever cannot be spelled out is translated at each start.
        with contextlib.suppress(Exception):
            parts = digest_of_translator(), digest_of_program(program)
            return digest_of(parts)
    return None


def _with_output(translate: Callable[[], ir.Model]) -> tuple[ir.Model, str]:
    """Holds back what `translate` prints, unless it fails."""
    printed = io.StringIO()
    try:
        with contextlib.redirect_stderr(printed):
            return translate(), printed.getvalue()
    except BaseException:
        sys.stderr.write(printed.getvalue())
        raise


def translation_of(program: Any, translate: Callable[[], ir.Model]) -> ir.Model:
    """Returns what `translate` makes of `program`, and prints what that would."""
    if not (key := _key_of(program)):
        return translate()
    note = CacheNote(_CACHE.get(), ".translations", key)
    entry, tensors = note.read(), tensors_of(program)
    if is_intact(key, entry):
        model, said = unpack(entry, tensors)
    else:
        model, said = _with_output(translate)
        try:
            entry = pack(key, model, tensors, said)
            # A first start goes on with the entry too, so all starts are alike.
            model, said = unpack(entry, tensors)
        except Exception:
            return translate()
        note.remember(entry)
    note.keep_among(_MOST_ENTRIES)
    sys.stderr.write(said)
    return model
