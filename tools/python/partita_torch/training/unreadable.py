# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Stands in a trace for a value that a compiled step cannot have."""

from collections.abc import Callable
from typing import Any, NoReturn

from ..errors import InputError

_OPERATORS = "add sub mul truediv floordiv mod pow".split()
_USES = (
    "abs bool contains eq float ge getitem gt index int iter le len lt ne neg round"
).split()


class Unreadable:
    """May be passed around and printed. Any other use is an InputError."""

    def __init__(self, explain: Callable[[], str]) -> None:
        self._explain = explain

    def refuse(self, *_: object) -> NoReturn:
        raise InputError(self._explain())

    def __format__(self, _specification: str) -> str:
        return "?"

    @classmethod
    def __torch_function__(
        cls, _function: Any, _types: Any, args: Any = (), kwargs: Any = None
    ) -> Any:
        for each in (*args, *(kwargs or {}).values()):
            if isinstance(each, Unreadable):
                each.refuse()
        return NotImplemented


for _name in (*_USES, *_OPERATORS, *(f"r{x}" for x in _OPERATORS), "hash"):
    setattr(Unreadable, f"__{_name}__", Unreadable.refuse)


class UnreadableText(Unreadable):
    """A text that is formatted may end as the key of a look-up."""

    def __format__(self, _specification: str = "") -> str:
        self.refuse()

    __str__ = __format__

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_") or not hasattr(str, name):
            raise AttributeError(name)
        self.refuse()
