"""Reads the rows of Parquet and Arrow files, as Hugging Face's `datasets` writes them, a few at a time.

`datasets` stores an image as a structure with the file's `bytes` and its `path`, and a class as a number whose names
are in the schema. This module needs `pyarrow`, from the extra `parquet`.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import IO, Any, Final

from ..errors import FileRejected, MissingPackageError
from ..files.file_sources import FILES_MAX
from ..files.zip_archive import MAX_NESTED_BYTES, ArchiveUnreadable
from ..files.zip_bomb_limits import ADVICE, NestingBudget
from ..system.install_hints import install_hint
from .arrow_sizes import unpacked_sizes
from .forms import ARROW_FILE_START, PARQUET_START

ROWS_AT_ONCE: Final = 16

_SPLIT_IT: Final = "split it into smaller parts"
_BUFFER_BYTES: Final = 2**20


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One row of a table."""

    labels: dict[str, object] = field(default_factory=dict)
    """The values that are no files. The fields of a structure count as columns, and a class has its name."""
    files: list[tuple[str, bytes | None]] = field(default_factory=list)
    """Each binary value, with its path or else its column. The bytes are None for an image that has only a path."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ColumnarFile:
    """What a Parquet or Arrow file says about itself."""

    rows: int
    has_files: bool
    """Whether any column can hold bytes."""
    label_columns: frozenset[str]
    """The columns that cannot."""
    classes: Mapping[str, list[object]]
    """The names of the classes, by their column."""


def describe_columnar(file: IO[bytes], what: str) -> ColumnarFile:
    """Count the rows of the file that messages call `what`.

    Raises:
        FileRejected: the file is damaged, or is an Arrow file that would unpack to more than the limits allow.
        MissingPackageError: `pyarrow` is not installed.
    """
    with _reading(what):
        if (parquet := _open_parquet(file)) is not None:
            schema, rows = parquet.schema_arrow, parquet.metadata.num_rows
        else:
            _check_sizes(list(unpacked_sizes(file)), what, file.seek(0, os.SEEK_END))
            schema, batches = _open_arrow(file)
            rows = sum(batch.num_rows for batch in batches)
        return ColumnarFile(
            rows=rows,
            has_files=_has_files(schema),
            label_columns=frozenset(column.name for column in schema if not _can_hold_bytes(column.type)),
            classes=_class_names(schema.metadata or {}),
        )


def read_rows(file: IO[bytes], what: str, budget: NestingBudget) -> Iterator[Row]:
    """Yield the rows of a described file, which count against `budget` like the contents of a nested archive.

    Raises:
        FileRejected: the file is damaged, or exceeds a limit.
    """
    with _reading(what):
        if (parquet := _open_parquet(file)) is not None:
            rows = _rows_at_once(parquet.metadata, what, file.seek(0, os.SEEK_END))
            schema, batches = parquet.schema_arrow, parquet.iter_batches(rows, use_threads=False)
        else:
            schema, batches = _open_arrow(file)
        classes, has_files, count = _class_names(schema.metadata or {}), _has_files(schema), 0
        for batch in batches:
            batch.validate(full=True)
            count += batch.num_rows
            _check_rows(count, what)
            budget.add_contents(files=batch.num_rows if has_files else 0, size_bytes=batch.nbytes)
            for start in range(0, batch.num_rows, ROWS_AT_ONCE):
                yield from (_row(values, classes) for values in batch.slice(start, ROWS_AT_ONCE).to_pylist())


@contextmanager
def _reading(what: str) -> Iterator[None]:
    try:
        import pyarrow as pa
    except ImportError as error:
        raise MissingPackageError(
            f"{what} cannot be read without the package pyarrow", hint=install_hint("parquet")
        ) from error
    try:
        yield
    except ArchiveUnreadable as error:
        raise FileRejected(f"{what}: {error.message}", advice=ADVICE) from error
    except (pa.ArrowException, OSError, ValueError, OverflowError) as error:
        raise FileRejected(f"{what} is damaged ({error!s:.200})", advice="copy it again") from error


def _open_parquet(file: IO[bytes]) -> Any:
    from pyarrow import parquet

    file.seek(0)
    if file.read(len(PARQUET_START)) != PARQUET_START:
        return None
    return parquet.ParquetFile(file, buffer_size=_BUFFER_BYTES, pre_buffer=False)


def _open_arrow(file: IO[bytes]) -> tuple[Any, Iterator[Any]]:
    from pyarrow import ipc

    file.seek(0)
    is_stream = file.read(len(ARROW_FILE_START)) != ARROW_FILE_START
    file.seek(0)
    if is_stream:
        stream = ipc.open_stream(file)
        return stream.schema, iter(stream)
    reader = ipc.open_file(file)
    return reader.schema, map(reader.get_batch, range(reader.num_record_batches))


def _rows_at_once(metadata: Any, what: str, file_bytes: int) -> int:
    """Return how many rows of a Parquet file to unpack together. Refuse one that declares too much, before unpacking."""
    _check_rows(metadata.num_rows, what)
    sizes = [metadata.row_group(number).total_byte_size for number in range(metadata.num_row_groups)]
    _check_sizes(sizes, what, file_bytes)
    # Images hardly compress. In a file that does, every row could repeat one huge value.
    return ROWS_AT_ONCE if sum(sizes) < ROWS_AT_ONCE * file_bytes else 1


def _check_sizes(sizes: Sequence[int], what: str, file_bytes: int) -> None:
    if max(sizes, default=0) > MAX_NESTED_BYTES:
        raise FileRejected(
            f"{what} has a row group of more than {MAX_NESTED_BYTES:,} bytes", advice=_SPLIT_IT
        )
    alone = NestingBudget()
    alone.add_outer(file_bytes)
    alone.add_contents(files=0, size_bytes=sum(sizes))


def _check_rows(count: int, what: str) -> None:
    if count > FILES_MAX:
        raise FileRejected(f"{what} has more than {FILES_MAX:,} rows", advice=_SPLIT_IT)


def _has_files(schema: Any) -> bool:
    return any(_can_hold_bytes(column.type) for column in schema)


def _can_hold_bytes(kind: Any) -> bool:
    inner = (getattr(kind, name, None) for name in ("storage_type", "value_type"))
    fields = (kind.field(number).type for number in range(kind.num_fields))
    return "binary" in str(kind) or any(
        _can_hold_bytes(item) for item in (*inner, *fields) if item is not None
    )


def _class_names(metadata: Mapping[bytes, bytes]) -> dict[str, list[object]]:
    """Return the names of the classes of each column that `datasets` stores as numbers."""
    with suppress(KeyError, TypeError, ValueError, AttributeError, RecursionError):
        features = json.loads(metadata[b"huggingface"])["info"]["features"].items()
        return {
            name: list(item["names"]) for name, item in features if isinstance(item, dict) and "names" in item
        }
    return {}


def _row(values: Mapping[str, object], classes: Mapping[str, list[object]]) -> Row:
    row = Row()
    for column, value in values.items():
        names = classes.get(column, ())
        is_class = isinstance(value, int) and 0 <= value < len(names)
        _add(row, column, names[value] if isinstance(value, int) and is_class else value, is_nested=False)
    return row


def _add(row: Row, column: str, value: object, *, is_nested: bool) -> None:
    if isinstance(value, bytes):
        row.files.append((column, value))
    elif isinstance(value, dict) and value.keys() == {"bytes", "path"}:
        data = value["bytes"]
        row.files.append((str(value["path"] or column), data if isinstance(data, bytes) else None))
    elif isinstance(value, dict):
        for name, inner in value.items():
            _add(row, name, inner, is_nested=True)
    elif isinstance(value, list | tuple) and any(
        isinstance(item, bytes | dict | list | tuple) for item in value
    ):
        for item in value:
            _add(row, column, item, is_nested=True)
    elif not (is_nested and column in row.labels):
        row.labels[column] = value
