# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Turns a column of labels into class indices."""

import re
from collections.abc import Sequence

from .errors import InputError
from .records import Record

IGNORE_INDEX = -100
_NUMBER = re.compile(r"[-+]?(\d+([.,]\d*)?|\.\d+)([eE][-+]?\d+)?")


def encode_labels(
    records: Sequence[Record], classes: Sequence[str] | None
) -> tuple[list[int], list[str]]:
    """Encodes each record's last value; also returns the class names, if any.

    Without `classes`, numbers are indices and names count in sorted order.
    """
    labels = [(where, values[-1].strip()) for where, values in records]
    if not classes:
        if any(_NUMBER.fullmatch(label) for _, label in labels):
            return [_index(*each) for each in labels], []
        spellings: dict[str, str] = {}
        for where, label in labels:
            if spellings.setdefault(label.casefold(), label) != label:
                raise InputError(
                    f"{where}: label {label!r} is also spelled "
                    f"{spellings[label.casefold()]!r}; use one spelling, or "
                    "list both in --classes"
                )
        classes = sorted(spellings.values())
    indices = {name: index for index, name in enumerate(classes)}
    if len(indices) != len(classes):
        raise InputError("--classes names a class twice")
    for where, label in labels:
        if label not in indices:
            raise InputError(f"{where}: label {label!r} is not in --classes")
    return [indices[label] for _, label in labels], list(classes)


def _index(where: str, label: str) -> int:
    # "1,000" may be one or a thousand.
    if _NUMBER.fullmatch(label) and not label.endswith(",000"):
        value = float(label.replace(",", "."))
        if value == IGNORE_INDEX or (value.is_integer() and 0 <= value < 2**31):
            return int(value)
    raise InputError(
        f"{where}: label {label[:100]!r} is no class index (0, 1, ... or "
        f"{IGNORE_INDEX}); correct it, or list all labels in --classes"
    )
