# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Streams records from Parquet files, Arrow files and saved `datasets`."""

import contextlib
import datetime
import decimal
import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

import pyarrow
import pyarrow.ipc
import pyarrow.parquet

from ..errors import InputError, summary
from .records import (
    NOT_LOADED,
    OPTIONAL_COLUMNS,
    Layout,
    Record,
    expected_columns,
    fitting_layouts,
    fold_name,
)

_BATCH_ROWS = 256
# A decoder turns a value from Arrow into what JSON would hold.
_Decoder = Callable[[Any], Any]


def read_parquet(path: Path, layouts: Sequence[Layout]) -> Iterator[Record]:
    # Without a buffer size, pyarrow loads a row group, which may be the file.
    with (
        _explain_failure(path, "a Parquet file"),
        pyarrow.parquet.ParquetFile(
            path, buffer_size=1 << 20, pre_buffer=False
        ) as file,
    ):
        columns = _columns(path, file.schema_arrow, layouts)
        batches = file.iter_batches(
            _BATCH_ROWS, columns=columns, use_threads=False
        )
        yield from _records(path, file.schema_arrow, columns, batches)


def read_arrow(path: Path, layouts: Sequence[Layout]) -> Iterator[Record]:
    with (
        _explain_failure(path, "an Arrow file"),
        pyarrow.OSFile(str(path)) as file,
    ):
        is_stream = file.read(6) != b"ARROW1"
        file.seek(0)
        if is_stream:
            batches = reader = pyarrow.ipc.open_stream(file)
        else:
            reader = pyarrow.ipc.open_file(file)
            batches = map(reader.get_batch, range(reader.num_record_batches))
        columns = _columns(path, reader.schema, layouts)
        yield from _records(path, reader.schema, columns, batches)


def read_saved_dataset(
    folder: Path, layouts: Sequence[Layout]
) -> Iterator[Record]:
    """Reads what `save_to_disk` wrote; of several splits, the training one."""
    if (folder / "dataset_dict.json").exists():
        splits = sorted(p.parent for p in folder.glob("*/state.json"))
        if len(splits) != 1 and folder / "train" not in splits:
            raise InputError(
                f"{folder} has no split 'train'; name one of "
                f"{list(map(str, splits))}"
            )
        folder = splits[0] if len(splits) == 1 else folder / "train"
    state = folder / "state.json"
    if not state.exists():
        raise InputError(
            f"{folder} is a folder, but not one that save_to_disk of datasets "
            f"wrote; name its files, such as {folder / '*.parquet'}"
        )
    try:
        entries = json.loads(state.read_bytes())["_data_files"]
        files = [folder / entry["filename"] for entry in entries]
    except (ValueError, LookupError, TypeError, RecursionError):
        raise InputError(
            f"{state} does not list the data files; save the data set again"
        ) from None
    for file in files:
        yield from read_arrow(file, layouts)


@contextlib.contextmanager
def _explain_failure(path: Path, kind: str) -> Iterator[None]:
    try:
        yield
    except (pyarrow.ArrowException, OSError, UnicodeError) as error:
        raise InputError(
            f"cannot read {path} as {kind}: {summary(error)}; check that it is "
            "complete, or pass --format"
        ) from None


def _columns(path: Path, schema: Any, layouts: Sequence[Layout]) -> list[str]:
    """The columns to read. The others may be large, as images are."""
    fitting = fitting_layouts(layouts, schema.names)
    if not fitting:
        raise InputError(
            f"{path} has the columns {schema.names[:20]}, "
            f"{expected_columns(layouts)}"
        )
    wanted = {
        fold_name(name)
        for layout in (*fitting, OPTIONAL_COLUMNS)
        for column in layout
        for name in (column, column.partition(".")[0])
    }
    return [name for name in schema.names if fold_name(name) in wanted]


def _class_names(schema: Any) -> dict[str, list[str]]:
    """The names of each `ClassLabel` column, or column of lists of them."""
    try:
        features = json.loads(schema.metadata[b"huggingface"])["info"]
        names = {}
        for column, feature in features["features"].items():
            feature = feature[0] if isinstance(feature, list) else feature
            feature = feature.get("feature", feature)
            if feature.get("_type") == "ClassLabel":
                names[column] = list(map(str, feature["names"]))
        return names
    except (ValueError, LookupError, TypeError, AttributeError):
        return {}


def _decoder(kind: Any, name: str) -> _Decoder | None:
    """The decoder for a value of the field `name`, or None if it needs none."""
    if getattr(kind, "extension_name", None) == "arrow.json":
        return _from_json
    if pyarrow.types.is_struct(kind):
        return _struct_decoder(kind, name)
    if pyarrow.types.is_map(kind):
        item = _decoder(kind.item_type, name) or _unchanged
        return lambda pairs: {
            key: None if value is None else item(value) for key, value in pairs
        }
    if pyarrow.types.is_nested(kind) and kind.num_fields == 1:
        if element := _decoder(kind.field(0).type, name):
            return lambda values: [
                None if value is None else element(value) for value in values
            ]
    if pyarrow.types.is_temporal(kind) or pyarrow.types.is_decimal(kind):
        return _from_scalar if "." in name else None
    return None


def _struct_decoder(kind: Any, name: str) -> _Decoder:
    """Arrow gives each object the members of all others, as nulls."""
    members = {
        field.name: _decoder(field.type, f"{name}.{field.name}") or _unchanged
        for field in kind
    }
    return lambda given: {
        key: members[key](value)
        for key, value in given.items()
        if value is not None
    }


def _unchanged(value: Any) -> Any:
    return value


def _from_json(text: str) -> Any:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return text


def _from_scalar(value: Any) -> Any:
    if isinstance(value, decimal.Decimal):
        return float(value)
    # Arrow's reader of JSON takes a date for the midnight of that day.
    if isinstance(value, datetime.datetime):
        return value.isoformat().removesuffix("T00:00:00")
    return str(value)


def _records(
    path: Path, schema: Any, columns: list[str], batches: Iterable[Any]
) -> Iterator[Record]:
    class_names, number = _class_names(schema), 0
    decoders = {f.name: _decoder(f.type, f.name) for f in schema}
    others = {name: NOT_LOADED for name in schema.names if name not in columns}
    for batch in batches:
        batch = batch.select(columns)
        batch.validate(full=True)
        for start in range(0, len(batch), _BATCH_ROWS):
            for row in batch.slice(start, _BATCH_ROWS).to_pylist():
                number += 1
                for name, value in row.items():
                    if value is not None and (decode := decoders[name]):
                        row[name] = decode(value)
                where = f"{path}: row {number}"
                yield Record(where, row | others, class_names)
