# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Reads samples from text, CSV and JSON Lines files."""

import codecs
import csv
import itertools
import json
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from .errors import InputError

MAX_LINE = 1 << 24  # Characters in a line or a CSV field.
MAX_PREAMBLE = 20  # Lines in which to look for a CSV header.
_SUFFIXES = {
    ".csv": "csv",
    ".tsv": "csv",
    ".json": "jsonl",
    ".jsonl": "jsonl",
    ".ndjson": "jsonl",
}


class Record(NamedTuple):
    """One sample: "file:line" for messages, and the requested columns."""

    where: str
    values: list[str]


def read_records(
    path: Path,
    columns: Sequence[str],
    file_format: str | None = None,
    encoding: str | None = None,
) -> list[Record]:
    """Reads `columns` of every sample. Blank lines and rows are no samples."""
    file_format = file_format or _SUFFIXES.get(path.suffix.lower(), "text")
    parse = {"text": _text, "csv": _csv, "jsonl": _jsonl}[file_format]
    records = list(parse(path, _lines(path, encoding), columns))
    if not records:
        raise InputError(f"{path} holds no samples")
    for where, values in records:
        for column, value in zip(columns, values, strict=True):
            if not value.strip():
                raise InputError(
                    f"{where}: '{column}' is empty; fill it in or remove the row"
                )
    return records


def _lines(path: Path, encoding: str | None) -> Iterator[str]:
    if not encoding and path.is_file():
        with path.open("rb") as raw:
            if raw.read(2) in (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE):
                encoding = "utf-16"
    with path.open(encoding=encoding or "utf-8", errors="surrogateescape") as f:
        lines = iter(lambda: f.readline(MAX_LINE + 1), "")
        for number, line in enumerate(lines, 1):
            if re.search("[\0\ud800-\udfff]", line):
                raise InputError(
                    f"{path}:{number}: not {f.encoding} text, or holds a NUL; "
                    "save the file as UTF-8 or pass --encoding, such as cp1252"
                )
            if len(line) > MAX_LINE:
                raise InputError(
                    f"{path}:{number}: more than {MAX_LINE} characters in a "
                    "line; split it"
                )
            yield line.removeprefix("\ufeff")


def _text(
    path: Path, lines: Iterator[str], columns: Sequence[str]
) -> Iterator[Record]:
    if list(columns) != ["text"]:
        raise InputError(
            f"{path} is read as plain text, which has no columns; pass "
            "--format csv or --format jsonl"
        )
    for number, line in enumerate(lines, 1):
        if line.strip():
            yield Record(f"{path}:{number}", [line.removesuffix("\n")])


def _jsonl(
    path: Path, lines: Iterator[str], columns: Sequence[str]
) -> Iterator[Record]:
    for where, (line,) in _text(path, lines, ["text"]):
        try:
            row = json.loads(line, parse_int=str, parse_float=str)
        except (ValueError, RecursionError) as error:
            raise InputError(
                f"{where}: expected one JSON object a line: {error}"
            ) from None
        if not isinstance(row, dict):
            raise InputError(f"{where}: expected one JSON object a line")
        values = []
        for column in columns:
            value = row.get(column)
            if isinstance(value, bool):
                value = json.dumps(value)
            if not isinstance(value, str):
                raise InputError(
                    f"{where}: no string or number under '{column}'; choose "
                    f"--text-column and --label-column from {list(row)[:20]}"
                )
            if re.search("[\ud800-\udfff]", value):
                raise InputError(f"{where}: '{column}' has a lone surrogate")
            values.append(value)
        yield Record(where, values)


def _find_header(
    path: Path, lines: Iterator[str], columns: Sequence[str]
) -> tuple[int, str, list[str]]:
    """Reads up to the header; returns its line, delimiter and column names."""
    wanted = [column.casefold() for column in columns]
    delimiters = "\t,;|" if path.suffix.lower() == ".tsv" else ",;\t|"
    first = ""
    for number, line in enumerate(itertools.islice(lines, MAX_PREAMBLE), 1):
        first = first or line.strip()
        for delimiter in delimiters:
            row = csv.reader([line], delimiter=delimiter, skipinitialspace=True)
            names = [name.strip().casefold() for name in next(row)]
            if all(names.count(name) == 1 for name in wanted):
                return number, delimiter, names
    raise InputError(
        f"{path}: no header names each of {list(columns)} once; the file "
        f"starts with {first[:100]!r}. Add a header, or pass --text-column "
        "and --label-column"
    )


def _csv(
    path: Path, lines: Iterator[str], columns: Sequence[str]
) -> Iterator[Record]:
    csv.field_size_limit(MAX_LINE)
    header, delimiter, names = _find_header(path, lines, columns)
    places = [names.index(column.casefold()) for column in columns]
    rows = csv.reader(
        lines, delimiter=delimiter, skipinitialspace=True, strict=True
    )
    while True:
        where = f"{path}:{header + rows.line_num + 1}"
        try:
            row = next(rows, None)
        except csv.Error as error:
            raise InputError(
                f"{where}: {error}; close the quoted field and double the "
                "quotes inside it"
            ) from None
        if row is None:
            return
        cells = [cell.strip().casefold() for cell in row]
        # Files joined by cat repeat their header.
        if not any(cells) or (cells == names and len(names) > 1):
            continue
        if len(row) <= max(places) or any(cells[len(names) :]):
            raise InputError(
                f"{where}: {len(row)} fields, but the header has {len(names)}; "
                f"quote text that contains {delimiter!r} or a line break"
            )
        yield Record(where, [row[place] for place in places])
