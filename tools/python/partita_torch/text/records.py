# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A row of a data set, and the choice of its columns."""

import ast
import dataclasses
import itertools
import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from ..errors import InputError

# The columns that one kind of sample needs, such as ("prompt", "completion").
Layout = tuple[str, ...]

CHAT_COLUMNS = "messages", "conversations", "conversation"
IMAGE_COLUMNS = "images", "image"
# These columns add to a chat or an instruction if a row has them.
OPTIONAL_COLUMNS = (
    *("system", "tools", "functions", "documents", "chat_template_kwargs"),
    *("input", "context", "history"),
    *IMAGE_COLUMNS,
)
# This is the value of a column that a reader has not loaded.
NOT_LOADED = ...

_ROLE_KEYS = ("role", "from")
_CONTENT_KEYS = ("content", "value", "tool_calls")
_SURROGATE = re.compile("[\ud800-\udfff]")


class Pair(Layout):
    """A layout whose second column continues the text of the first."""


class Preference(Layout):
    """A layout that ends with the columns of a chosen and a rejected answer."""


class Instruction(Layout):
    """Alpaca's layout, whose instruction may have an input and a history."""


@dataclasses.dataclass(slots=True)
class Record:
    """One row of a file, whose accessors raise InputError for bad values."""

    where: str  # "file:line" or "file: row N", for messages.
    fields: dict[str, Any]
    # The names that the file itself gives to the class numbers of a column.
    class_names: dict[str, list[str]] = dataclasses.field(default_factory=dict)
    # The paths of images are relative to this.
    folder: Path = Path()
    _used: set[str] = dataclasses.field(default_factory=set)

    def value(self, column: str) -> Any:
        """The value, or None. "a.b" also names the member b of column a."""
        self._used.add(fold_name(column))
        value = member(self.fields, column)
        if value is None and "." in column:
            value = self.fields
            for name in column.split("."):
                value = member(value, name)
        return value

    def has(self, column: str) -> bool:
        """True if the column is filled in. This does not count as its use."""
        value = member(self.fields, column)
        # A table holds an empty list as text.
        return not is_blank(value) and value not in ("[]", "{}", "null")

    def own_layout(self, layout: Layout) -> Layout:
        """Merged data sets have each chat under one of several names."""
        if len(layout) > 1 or layout[0] not in CHAT_COLUMNS:
            return layout
        return (next(filter(self.has, (*layout, *CHAT_COLUMNS)), layout[0]),)

    def unused_columns(self) -> Iterator[str]:
        """Yields the columns that hold something that nobody has asked for."""
        return self._unused(self.fields, "")

    def _unused(self, fields: Mapping[str, Any], prefix: str) -> Iterator[str]:
        for name, value in fields.items():
            path = fold_name(prefix + name)
            if path in self._used or is_blank(value) or value in ("[]", "{}"):
                continue
            is_entered = any(used.startswith(f"{path}.") for used in self._used)
            if is_entered and isinstance(value, Mapping):
                yield from self._unused(value, f"{prefix}{name}.")
            else:
                yield prefix + name

    def prompt(self, layout: Layout) -> str:
        """The first column's text, which an instruction's input follows."""
        extras = ("input", "context") if isinstance(layout, Instruction) else ()
        columns = [layout[0], *filter(self.has, extras)]
        return "\n\n".join(map(self.text, columns))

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
        items = _parse_text(value) if isinstance(value, str) else value
        if not isinstance(items, list) or not items:
            raise InputError(
                f"{self.where}: expected a JSON list with elements under "
                f"'{column}', found {value!r:.60}; the row has the columns "
                f"{list(self.fields)[:20]}; correct it, or remove it"
            )
        return items

    def first_item(self, column: str) -> Any:
        """The first element, or None if the column holds no list."""
        value = self.value(column)
        items = _parse_text(value) if isinstance(value, str) else value
        return items[0] if isinstance(items, list) and items else None

    def holds_messages(self, column: str) -> bool:
        """True for a list of objects, or for a text that spells messages."""
        item = self.first_item(column)
        if isinstance(item, dict) and isinstance(self.value(column), list):
            return True
        item = parse_json(item)
        return any(
            member(item, role) and member(item, content) is not None
            for role, content in itertools.product(_ROLE_KEYS, _CONTENT_KEYS)
        )


def is_blank(value: Any) -> bool:
    """True for null, NaN, white space and containers without elements."""
    if isinstance(value, str):
        return not value.strip()
    return value is None or value != value or value in ([], {})


def parse_json(value: Any) -> Any:
    """The object or list that a text spells, or else the value as it is."""
    if isinstance(value, str) and value.lstrip().startswith(("{", "[")):
        parsed = _parse_text(value)
        return value if parsed is None else parsed
    return value


def fold_name(name: str) -> str:
    return name.strip().casefold()


def member(fields: Any, name: str) -> Any:
    """A member of an object, in any case if none has exactly this name."""
    if not isinstance(fields, dict):
        return None
    if name in fields:
        return fields[name]
    folded = fold_name(name)
    alike = [key for key in fields if fold_name(str(key)) == folded]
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


def _parse_text(text: str) -> Any:
    """Reads JSON, or what Python prints and pandas thus writes."""
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        pass
    try:
        value = ast.literal_eval(text) if text.startswith(("[", "{")) else None
    except (ValueError, TypeError, SyntaxError, RecursionError, MemoryError):
        return None
    # NumPy prints ['a' 'b'], which Python would read as ['ab'].
    return value if repr(value) == text else None
