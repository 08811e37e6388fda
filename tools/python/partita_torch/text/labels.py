# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Numbers the labels of a data set as they stream by."""

import re
import unicodedata
from collections.abc import Mapping, Sequence
from typing import Any

from ..errors import InputError
from .records import Record, member

IGNORE_INDEX = -100
MAX_CLASSES = 1 << 20
_NUMBER = re.compile(r"[-+]?(\d+([.,]\d*)?|\.\d+)([eE][-+]?\d+)?")
_INVISIBLE = re.compile("[\u00ad\u200b\u200e\u200f\u2060\ufeff]")
_FULL_STOP = re.compile(r"(?<=[^\s.\u3002]) ?[.\u3002]$")
_TYPOGRAPHY = str.maketrans(
    "\u2010\u2011\u2013\u2212\u2018\u2019\u201c\u201d", "----''\"\""
)


def plain_label(label: str) -> str:
    """The label without what differs between spellings of one class."""
    text = unicodedata.normalize("NFKC", _INVISIBLE.sub("", label))
    return _FULL_STOP.sub("", " ".join(text.translate(_TYPOGRAPHY).split()))


class Labels:
    """Gives each spelling a code at once, and its class when all are known.

    The classes are the first of these that fits: those given, those of the
    model's head, those that the file names, the labels themselves if they are
    numbers, and the labels in sorted order.
    """

    def __init__(
        self,
        given: Sequence[str] | None,
        of_model: Mapping[int, str],
        notes: list[str],
    ) -> None:
        if given and len(set(given)) != len(given):
            raise InputError("--classes names a class twice")
        self.classes: list[str] = []  # Stays empty for numbers without names.
        self._given = _Numbering(dict(enumerate(given or [])))
        self._of_model = _Numbering(of_model)
        self._of_file: Sequence[str] = []
        self._notes = notes
        self._codes: dict[str, int] = {}
        self._places: dict[str, str] = {}
        self._first_number = self._first_name = ""

    def code(self, record: Record, column: str, value: Any) -> int:
        label = record.as_text(column, value).strip()
        names = member(record.class_names, column)
        if names and isinstance(value, int) and value != IGNORE_INDEX:
            if not 0 <= value < len(names):
                raise InputError(
                    f"{record.where}: label {value} is none of the file's "
                    f"{len(names)} classes; leave out --label-column for a "
                    "split without labels"
                )
            label, self._of_file = names[value], names
        if label not in self._codes:
            if label == str(IGNORE_INDEX) and self._given.find(label) is None:
                return IGNORE_INDEX
            self._places[label] = record.where
            self._check(label)
            self._codes[label] = len(self._codes)
        return self._codes[label]

    def finish(self) -> list[int]:
        """Returns the class of each code, and sets `classes`."""
        labels = list(self._codes)
        numbering = self._given or self._fitting_head()
        if not numbering and self._first_number:
            return [self._index(label) for label in labels]
        if not numbering:
            names = self._of_file or self._sorted_names()
            numbering = _Numbering(dict(enumerate(names)))
        self.classes = numbering.names()
        indices = [numbering.find(label) or 0 for label in labels]
        for label, index in zip(labels, indices, strict=True):
            if label != self.classes[index]:
                self._notes.append(
                    f"{self._places[label]}: label {label!a} is taken for a "
                    f"spelling of {self.classes[index]!a}"
                )
                break
        return indices

    def _check(self, label: str) -> None:
        """Refuses a new spelling at once if no later label could save it."""
        where = self._places[label]
        if len(self._codes) == MAX_CLASSES:
            raise InputError(
                f"{where}: more than {MAX_CLASSES} different labels; is "
                "--label-column the right one?"
            )
        if self._given:
            if self._given.find(label) is None:
                raise InputError(
                    f"{where}: label {label!r} is not in --classes"
                )
        elif not self._of_file and self._of_model.find(label) is None:
            if _NUMBER.fullmatch(plain_label(label)):
                self._index(label)
                self._first_number = self._first_number or label
            else:
                self._first_name = self._first_name or label
            if self._first_number and self._first_name:
                self._index(self._first_name)

    def _fitting_head(self) -> "_Numbering | None":
        """The model's classes, unless the data is for another task."""
        head = self._of_model
        if not head or self._first_number:
            return None
        names = list(self._of_file or self._codes)
        unknown = [name for name in names if head.find(name) is None]
        if not unknown:
            return head
        if not self._of_file and len(unknown) < len(names) <= len(head):
            raise InputError(
                f"{self._places[unknown[0]]}: label {unknown[0]!r} is none of "
                f"the model's classes {head.names()[:20]}, but others are; "
                "correct it, or list all classes in --classes"
            )
        return None

    def _sorted_names(self) -> list[str]:
        spellings: dict[str, str] = {}
        for label in self._codes:
            plain = plain_label(label)
            first = spellings.setdefault(plain.casefold(), label)
            if plain_label(first) != plain:
                raise InputError(
                    f"{self._places[label]}: label {label!r} is also spelled "
                    f"{first!r}; use one spelling, or list both in --classes"
                )
            if label == plain:
                spellings[plain.casefold()] = label
        return sorted(spellings.values(), key=plain_label)

    def _index(self, label: str) -> int:
        plain = plain_label(label)
        # "1,000" may be one or a thousand.
        if _NUMBER.fullmatch(plain) and not plain.endswith(",000"):
            value = float(plain.replace(",", "."))
            is_index = value.is_integer() and 0 <= value < 2**31
            if is_index or value == IGNORE_INDEX:
                return int(value)
        raise InputError(
            f"{self._places[label]}: label {label[:100]!r} is no class index "
            f"(0, 1, ... or {IGNORE_INDEX}); correct it, or list all labels in "
            "--classes"
        )


class _Numbering:
    """Finds a class by its name, or by a spelling that fits no other class."""

    def __init__(self, names: Mapping[int, str]) -> None:
        self._names = names
        self._exact = {name: index for index, name in names.items()}
        self._alike: dict[str, list[int]] = {}
        for index, name in names.items():
            key = plain_label(name).casefold()
            self._alike.setdefault(key, []).append(index)

    def __len__(self) -> int:
        return len(self._names)

    def names(self) -> list[str]:
        return [self._names[index] for index in range(len(self))]

    def find(self, label: str) -> int | None:
        if label in self._exact:
            return self._exact[label]
        plain = plain_label(label)
        found = self._alike.get(plain.casefold(), [])
        if len(found) > 1:
            found = [i for i in found if plain_label(self._names[i]) == plain]
        return found[0] if len(found) == 1 else None
