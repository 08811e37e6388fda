# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Chooses the reader for each file of a data set."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from ..errors import InputError
from . import text_files
from .records import Layout, Record

FORMATS = ("text", "csv", "json", "jsonl", "parquet", "arrow")
_SUFFIXES = {
    ".arrow": "arrow",
    ".csv": "csv",
    ".feather": "arrow",
    ".json": "json",
    ".jsonl": "json",
    ".ndjson": "json",
    ".parquet": "parquet",
    ".pq": "parquet",
    ".tsv": "csv",
}


def read_records(
    paths: Sequence[Path],
    layouts: Sequence[Layout],
    file_format: str | None = None,
    encoding: str | None = None,
) -> Iterator[Record]:
    """Streams the rows of all files, of which each must have at least one.

    A table must have the columns of one of the `layouts`.
    """
    for path in paths:
        if not path.exists():
            raise InputError(f"{path} does not exist")
    for path in paths:
        record, folder = None, path.parent
        for record in _read(path, layouts, file_format, encoding):
            record.folder = folder
            yield record
        if record is None:
            raise InputError(f"{path} holds no samples")


def _read(
    path: Path,
    layouts: Sequence[Layout],
    file_format: str | None,
    encoding: str | None,
) -> Iterator[Record]:
    file_format = file_format or _SUFFIXES.get(text_files.suffix_of(path))
    if path.is_dir() or file_format in ("parquet", "arrow"):
        # Importing pyarrow costs time and memory that text files do not need.
        from . import arrow_files

        if path.is_dir():
            return arrow_files.read_saved_dataset(path, layouts)
        if file_format == "parquet":
            return arrow_files.read_parquet(path, layouts)
        return arrow_files.read_arrow(path, layouts)
    if file_format == "csv":
        return text_files.read_csv(path, encoding, layouts)
    if file_format in ("json", "jsonl"):
        return text_files.read_json(path, encoding)
    return text_files.read_lines(path, encoding, layouts)
