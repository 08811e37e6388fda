# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Streams records from plain text, CSV and JSON files."""

import bz2
import codecs
import csv
import gzip
import io
import itertools
import json
import lzma
import re
import zlib
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from ..errors import InputError, summary
from .records import (
    Layout,
    Pair,
    Record,
    expected_columns,
    fitting_layouts,
    fold_name,
)

MAX_LINE = 1 << 24  # Characters in a line, a CSV field or a JSON record.
MAX_PREAMBLE = 20  # Lines in which to look for a CSV header.
MAX_DEPTH = 100  # Levels of a JSON record that spans lines.
_PIECE = 1 << 16  # Characters that are read at a time.
_DECOMPRESSORS: dict[str, Callable[[Path, str], Any]] = {
    ".bz2": bz2.open,
    ".gz": gzip.open,
    ".xz": lzma.open,
}
# The little-endian mark of UTF-32 begins with that of UTF-16, so it comes first.
_MARKED = {
    "utf-32": (codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE),
    "utf-16": (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE),
}
# The decoder reads ahead. So that a fault has its line, it becomes a NUL first.
_AS_NUL = "partita-nul"
codecs.register_error(_AS_NUL, lambda error: ("\0", error.end))
# An object such as {"version": 1, "data": [{...}, ...]} wraps its records.
_WRAPPER = re.compile(
    r'\s*\{[^\[{]*"(data|examples|items|records|rows)"\s*:\s*\[\s*\{'
)
# Only a writer that quotes fields makes such a one.
_ESCAPED = re.compile(r'"[^"]*(?:""[^"]*)+"')
_QUOTE_ADVICE = (
    "put each text that begins with a quote in quotes, and double those inside "
    'it, as in """Yes"", she said"'
)
_JSON_ADVICE = "expected one JSON object a line, or an array of objects"


def suffix_of(path: Path) -> str:
    """The suffix in lower case, without that of a compression."""
    is_compressed = path.suffix.lower() in _DECOMPRESSORS
    return (Path(path.stem) if is_compressed else path).suffix.lower()


def read_text(path: Path) -> str:
    """Reads a whole file, such as a template, to which no flag applies."""
    return "".join(_pieces(path, None, otherwise=""))


def read_lines(
    path: Path, encoding: str | None, layouts: Sequence[Layout]
) -> Iterator[Record]:
    if ("text",) not in layouts:
        raise InputError(
            f"{path} is read as plain text, which has no columns; pass "
            "--format, such as --format csv"
        )
    for number, line in enumerate(_lines(path, _pieces(path, encoding)), 1):
        if line.strip():
            yield Record(f"{path}:{number}", {"text": line.removesuffix("\n")})


def read_json(path: Path, encoding: str | None) -> Iterator[Record]:
    """Reads JSON Lines, an array, or objects that span several lines."""
    pieces = _without_remarks(_pieces(path, encoding))
    head: list[str] = []
    size = 0
    for piece in pieces:
        head.append(piece)
        size += len(piece)
        if size >= _PIECE:
            break
    start = "".join(head).lstrip()
    pieces = itertools.chain(head, pieces)
    first_line = start.partition("\n")[0].rstrip()
    wrapper = _WRAPPER.match(start) if suffix_of(path) == ".json" else None
    # A whole object that another follows in the next line is a record itself.
    is_record = "}\n{" in start[: len(first_line) + 2]
    if start.startswith("["):
        rows = _json_values(path, pieces, "item")
    elif wrapper and not is_record:
        rows = _json_values(path, pieces, f"{wrapper[1]}.item")
    elif first_line == "{":
        rows = _json_values(path, pieces, "")
    else:
        rows = _json_lines(path, pieces)
    for where, row in rows:
        if not isinstance(row, dict):
            raise InputError(f"{where}: found {row!r:.60}, {_JSON_ADVICE}")
        yield Record(where, row)


def _holds_rows(field: str, columns: int) -> bool:
    """True if a field has a row's tabs for each of its line breaks."""
    return 0 < field.count("\n") * (columns - 1) == field.count("\t")


def _has_no_quoting(
    rows: Callable[[], Iterator[str]], columns: int, skips: bool
) -> bool:
    """True if the quotes between tabs can only be a part of the texts.

    Many TSV files are written so. Their quotes break the rules of CSV, and
    each of their lines is a whole row.
    """

    def is_plain_row(line: str) -> bool:
        fields = line.removesuffix("\n").split("\t")
        is_escaped = any(map(_ESCAPED.fullmatch, fields))
        return len(fields) == columns and not is_escaped

    try:
        for _ in csv.reader(
            rows(), delimiter="\t", skipinitialspace=skips, strict=True
        ):
            pass
    except csv.Error:
        return all(map(is_plain_row, filter(str.strip, rows())))
    return False


def read_csv(
    path: Path, encoding: str | None, layouts: Sequence[Layout]
) -> Iterator[Record]:
    csv.field_size_limit(MAX_LINE)
    lines = _lines(path, _pieces(path, encoding))
    header, line, delimiter, names = _find_header(path, lines, layouts)
    layout = fitting_layouts(layouts, names)[0]
    needed = [
        i for i, name in enumerate(names) if name in map(fold_name, layout)
    ]
    # A completion may begin with a space, unless the header shows it is padding.
    skips = not isinstance(layout, Pair) or f"{delimiter} " in line

    def read_again() -> Iterator[str]:
        again = _lines(path, _pieces(path, encoding))
        return itertools.islice(again, header, None)

    # A pipe can be read only once.
    is_plain = (
        delimiter == "\t"
        and len(names) > 1
        and path.is_file()
        and _has_no_quoting(read_again, len(names), skips)
    )
    rows = csv.reader(
        lines,
        delimiter=delimiter,
        skipinitialspace=skips,
        strict=True,
        quoting=csv.QUOTE_NONE if is_plain else csv.QUOTE_MINIMAL,
    )
    while True:
        where = f"{path}:{header + rows.line_num + 1}"
        try:
            row = next(rows, None)
        except csv.Error:
            raise InputError(
                f"{where}: a quote opens a field, and none closes it at a "
                f"field's end (read up to line {header + rows.line_num}); "
                f"{_QUOTE_ADVICE}"
            ) from None
        if row is None:
            return
        if delimiter == "\t" and any(_holds_rows(x, len(names)) for x in row):
            raise InputError(
                f"{where}: a quote opens a field that takes in the next rows; "
                f"{_QUOTE_ADVICE}"
            )
        cells = [fold_name(cell) for cell in row]
        # Files joined by cat repeat their header.
        if not any(cells) or (cells == names and len(names) > 1):
            continue
        if len(row) <= max(needed, default=0) or any(cells[len(names) :]):
            raise InputError(
                f"{where}: {len(row)} fields, but the header has {len(names)}; "
                f"quote text that contains {delimiter!r} or a line break"
            )
        yield Record(where, dict(zip(names, row, strict=False)))


def _pieces(
    path: Path,
    encoding: str | None,
    otherwise: str = ", or pass --encoding, such as cp1252, or --format",
) -> Iterator[str]:
    """The text in pieces that end at a line's end or after _PIECE characters."""
    opener: Any = _DECOMPRESSORS.get(path.suffix.lower(), open)
    line, starts_line = 1, True
    try:
        with opener(path, "rb") as raw:
            start = raw.peek(4)
            encoding = encoding or next(
                (name for name, x in _MARKED.items() if start.startswith(x)),
                "utf-8",
            )
            text = io.TextIOWrapper(raw, encoding, errors=_AS_NUL)
            while piece := text.readline(_PIECE):
                if "\0" in piece:
                    raise InputError(
                        f"{path}:{line}: not {encoding} text, or holds a NUL; "
                        f"save the file as UTF-8{otherwise}"
                    )
                yield piece.removeprefix("\ufeff") if starts_line else piece
                starts_line = piece.endswith("\n")
                line += starts_line
    except (EOFError, OSError, UnicodeError, lzma.LZMAError, zlib.error) as e:
        raise InputError(f"{path}:{line}: cannot read: {summary(e)}") from None


def _lines(path: Path, pieces: Iterator[str]) -> Iterator[str]:
    number, line = 1, ""
    for piece in pieces:
        line += piece
        if len(line) > MAX_LINE:
            raise InputError(
                f"{path}:{number}: more than {MAX_LINE} characters in a line; "
                "split it"
            )
        if line.endswith("\n"):
            yield line
            number, line = number + 1, ""
    if line:
        yield line


def _without_remarks(pieces: Iterator[str]) -> Iterator[str]:
    """Blanks the lines of JSON that are comments or Markdown fences."""
    starts_line, is_remark = True, False
    for piece in pieces:
        if starts_line:
            is_remark = piece.lstrip().startswith(("//", "#", "```"))
        starts_line = piece.endswith("\n")
        yield "\n" * starts_line if is_remark else piece


def _json_lines(path: Path, pieces: Iterator[str]) -> Iterator[tuple[str, Any]]:
    for number, line in enumerate(_lines(path, pieces), 1):
        try:
            if line.strip():
                yield f"{path}:{number}", json.loads(line)
        except (ValueError, RecursionError) as error:
            raise InputError(
                f"{path}:{number}: {_JSON_ADVICE}: {error}"
            ) from None


class _JsonInput:
    """The file that ijson reads. It knows the line and limits a record."""

    def __init__(self, path: Path, pieces: Iterator[str]) -> None:
        self.path, self.pieces = path, pieces
        self.line = self.next_line = 1
        self.unfinished = 0  # Characters since the last complete record.

    def read(self, size: int) -> bytes:
        piece = next(filter(None, self.pieces), "") if size else ""
        self.line = self.next_line
        self.next_line += piece.endswith("\n")
        self.unfinished += len(piece)
        if self.unfinished > MAX_LINE + _PIECE:
            raise InputError(
                f"{self.path}:{self.line}: more than {MAX_LINE} characters in "
                f"a record; {_JSON_ADVICE}"
            )
        return piece.encode()


def _json_values(
    path: Path, pieces: Iterator[str], prefix: str
) -> Iterator[tuple[str, Any]]:
    """Streams the values at ijson's `prefix`."""
    import ijson

    source = _JsonInput(path, pieces)

    def events() -> Iterator[tuple[str, Any]]:
        depth = 0
        for event in ijson.basic_parse(
            source, multiple_values=True, use_float=True
        ):
            depth += event[0].startswith("start") - event[0].startswith("end")
            # The prefixes of deep values would take quadratic memory.
            if depth > MAX_DEPTH:
                raise ijson.JSONError(f"more than {MAX_DEPTH} levels deep")
            yield event

    try:
        rows = ijson.items(ijson.parse(events()), prefix)
        for number, row in enumerate(rows, 1):
            source.unfinished = 0
            yield f"{path}: record {number}", row
    except ijson.JSONError as error:
        raise InputError(
            f"{path}:{source.line}: {_JSON_ADVICE}: {summary(error)}"
        ) from None


def _find_header(
    path: Path, lines: Iterator[str], layouts: Sequence[Layout]
) -> tuple[int, str, str, list[str]]:
    """Reads up to the header; returns its number, text, delimiter and names."""
    delimiters = "\t,;|" if suffix_of(path) == ".tsv" else ",;\t|"
    first = ""
    for number, line in enumerate(itertools.islice(lines, MAX_PREAMBLE), 1):
        first = first or line.strip()
        for delimiter in delimiters:
            row = csv.reader([line], delimiter=delimiter, skipinitialspace=True)
            names = [fold_name(name) for name in next(row)]
            if fitting_layouts(layouts, names):
                return number, line, delimiter, names
    raise InputError(
        f"{path}: the file starts with {first[:100]!r}, and has no header in "
        f"which known columns occur once each; {expected_columns(layouts)}"
    )
