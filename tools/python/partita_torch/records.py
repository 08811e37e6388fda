# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A row of a data set, and the choice of its columns."""

import ast
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from .errors import InputError

# The columns that one kind of sample needs, such as ("prompt", "completion").
Layout = tuple[str, ...]

_SURROGATE = re.compile("[\ud800-\udfff]")


class Pair(Layout):
    """A layout whose second column continues the text of the first."""


class Record(NamedTuple):
    """One row of a file, whose accessors raise InputError for bad values."""

    where: str  # "file:line" or "file: row N", for messages.
    fields: Mapping[str, Any]
    # The names that the file itself gives to the class numbers of a column.
    class_names: Mapping[str, Sequence[str]] = {}

    def value(self, column: str) -> Any:
        """The value, or None. "a.b" also names the member b of column a."""
        value = member(self.fields, column)
        if value is None and "." in column:
            value = self.fields
            for name in column.split("."):
                value = member(value, name)
        return value

    def text(self, column: str) -> str:
        return self.as_text(column, self.value(column))

    def as_text(self, column: str, value: Any) -> str:
        """Checks a value or a list element of `column`."""
        if isinstance(value, bool):
            value = json.dumps(value)
        elif isinstance(value, int | float) and value == value:
            value = str(value)
        if not isinstance(value, str):
            raise InputError(
                f"{self.where}: no string or number under '{column}', found "
                f"{value!r:.60}; correct the row, or choose another column "
                f"from {list(self.fields)[:20]}"
            )
        if not value.strip():
            raise InputError(
                f"{self.where}: '{column}' is empty; fill it in or remove the "
                "row"
            )
        self.check_unicode(column, value)
        return value

    def check_unicode(self, column: str, text: str) -> None:
        if _SURROGATE.search(text):
            raise InputError(f"{self.where}: '{column}' has a lone surrogate")

    def items(self, column: str) -> list[Any]:
        """A list that is not empty. A table may hold it as text."""
        value = self.value(column)
        items = _parse_list(value) if isinstance(value, str) else value
        if not isinstance(items, list) or not items:
            raise InputError(
                f"{self.where}: expected a JSON list with elements under "
                f"'{column}', found {value!r:.60}"
            )
        return items

    def first_item(self, column: str) -> Any:
        """The first element, or None if the column holds no list."""
        value = self.value(column)
        items = _parse_list(value) if isinstance(value, str) else value
        return items[0] if isinstance(items, list) and items else None


def fold_name(name: str) -> str:
    return name.strip().casefold()


def member(fields: Any, name: str) -> Any:
    """A member of a mapping, in any case if none has exactly this name."""
    if not isinstance(fields, Mapping):
        return None
    if name in fields:
        return fields[name]
    alike = [key for key in fields if fold_name(key) == fold_name(name)]
    return fields[alike[0]] if len(alike) == 1 else None


def fitting_layouts(
    layouts: Sequence[Layout], names: Iterable[str]
) -> list[Layout]:
    """The layouts whose columns are each among `names` once."""
    folded = [fold_name(name) for name in names]

    def is_named(column: str) -> bool:
        outer = column.partition(".")[0]
        return 1 in (folded.count(fold_name(each)) for each in (column, outer))

    return [layout for layout in layouts if all(map(is_named, layout))]


def expected_columns(layouts: Sequence[Layout]) -> str:
    """Says which columns were looked for, and how to name others."""
    *others, last = (" and ".join(map(repr, each)) for each in layouts)
    return (
        f"expected {', '.join(others) + ' or ' if others else ''}{last}; name "
        "other columns with --text-column, --label-column, --prompt-column "
        "and --completion-column"
    )


def _parse_list(text: str) -> Any:
    """Reads JSON, or a list as Python prints it and pandas thus writes it."""
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        pass
    try:
        value = ast.literal_eval(text) if text.startswith("[") else None
    except (ValueError, TypeError, SyntaxError, RecursionError, MemoryError):
        return None
    # NumPy prints ['a' 'b'], which Python would read as ['ab'].
    return value if repr(value) == text else None
