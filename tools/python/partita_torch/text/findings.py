# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Counts what is remarkable in a stream of rows, to report each kind once."""

import collections

from ..errors import InputError

# A data set may have ever new names of members or roles.
_MAX_KINDS = 100


class DataFaults(InputError):
    """Samples would not be learnt as they are given; each line has one cause."""


class Findings:
    """Each kind of finding has a message, a count and its first row."""

    def __init__(self) -> None:
        self._counts: collections.Counter[str] = collections.Counter()
        self._first: dict[str, str] = {}

    def add(self, where: str, message: str) -> None:
        """The count takes the place of the first "{count}" in `message`."""
        if message in self._first or len(self._first) < _MAX_KINDS:
            self._first.setdefault(message, where)
            self._counts[message] += 1

    def messages(self) -> list[str]:
        return [
            f"{self._first[text]}: {text.replace('{count}', str(count), 1)}"
            for text, count in self._counts.items()
        ]

    def refuse(self) -> None:
        """Raises DataFaults if anything was found."""
        if found := self.messages():
            advice = "--no-strict accepts such samples as they are"
            raise DataFaults("\n".join([*found, advice]))
