"""Reads the rows of Parquet and Arrow files, as Hugging Face's `datasets` writes them, a few at a time.

`datasets` stores an image as a structure with the file's `bytes` and its `path`, and a class as a number whose names
are in the schema. This module needs `pyarrow`, from the extra `parquet`.
"""

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import chain
from typing import IO, Any, Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.system.errors import FileRejected, MissingPackageError
from facechain.system.files.file_sources import FILES_MAX
from facechain.system.files.zip_archive import MAX_NESTED_BYTES, ArchiveUnreadable
from facechain.system.files.zip_bomb_limits import ADVICE, NestingBudget
from facechain.system.install_advice import install_advice

from .columnar_sizes import chunk_size, unpacked_sizes
from .forms import ARROW_FILE_START, PARQUET_START

ROWS_AT_ONCE: Final = 16
UNPACKED_BYTES: Final = 2**26
UNPACKED_BYTES_RATIO: Final = 200
"""A file may unpack to `UNPACKED_BYTES`, and this many times its size more, so that a tiny one cannot fill the memory."""
VALUE_BYTES: Final = 32
"""The memory that is counted for each value, whatever it is."""

_SPLIT_IT: Final = "split it into smaller parts"
_FILE: Final = object()
_BUFFER_BYTES: Final = 2**20


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One row of a table."""

    labels: dict[str, object] = field(default_factory=dict)
    """The values that are no files. A class has its name."""
    files: list[tuple[str, bytes | None]] = field(default_factory=list)
    """Each binary value, with its path or else its column. The bytes are None for an image that has only a path."""
    file_columns: list[str] = field(default_factory=list)
    """For each of the `files`, the name of the column or struct field that contains it."""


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
        file_bytes = file.seek(0, os.SEEK_END)
        parquet = _open_parquet(file)
        schema, batches = _open_arrow(file) if parquet is None else _parquet_batches(parquet, file, what)
        classes, has_files = _class_names(schema.metadata or {}), _has_files(schema)
        count = size_bytes = 0
        for batch in batches:
            batch.validate(full=True)
            count += batch.num_rows
            _check_rows(count, what)
            budget.add_contents(files=batch.num_rows if has_files else 0, size_bytes=batch.nbytes)
            size_bytes += sum(map(_expanded_bytes, batch.columns))
            _check_growth(size_bytes, what, file_bytes)
            for start in range(0, batch.num_rows, ROWS_AT_ONCE):
                yield from (_row(values, classes) for values in batch.slice(start, ROWS_AT_ONCE).to_pylist())


@contextmanager
def _reading(what: str) -> Iterator[None]:
    try:
        import pyarrow as pa
    except ImportError as error:
        raise MissingPackageError(
            f"{what} cannot be read without the pyarrow package", advice=install_advice("parquet")
        ) from error
    try:
        yield
    except ArchiveUnreadable as error:
        raise FileRejected(f"{what}: {error.message}", advice=ADVICE) from error
    except (pa.ArrowException, OSError, ValueError, OverflowError) as error:
        raise FileRejected(
            f"{what} is damaged or incomplete ({error!s:.200})", advice="download or copy it again"
        ) from error


def _open_parquet(file: IO[bytes], as_dictionaries: list[str] | None = None) -> Any:
    from pyarrow import parquet

    file.seek(0)
    if file.read(len(PARQUET_START)) != PARQUET_START:
        return None
    file.seek(-len(PARQUET_START), os.SEEK_END)
    if file.read() != PARQUET_START:
        raise ValueError("it is truncated: the Parquet footer is missing")
    return parquet.ParquetFile(
        file, buffer_size=_BUFFER_BYTES, pre_buffer=False, read_dictionary=as_dictionaries
    )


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


def _parquet_batches(parquet: Any, file: IO[bytes], what: str) -> tuple[Any, Iterator[Any]]:
    """Return the schema and the rows of a Parquet file. Refuse one that would unpack to too much, before unpacking."""
    metadata, file_bytes = parquet.metadata, file.seek(0, os.SEEK_END)
    _check_rows(metadata.num_rows, what)
    sizes, value_bytes, repeating = [], 0, set()
    for group in map(metadata.row_group, range(metadata.num_row_groups)):
        sizes.append(0)
        for number in range(group.num_columns):
            column, (size_bytes, values) = (
                metadata.schema.column(number),
                chunk_size(file, group.column(number)),
            )
            sizes[-1] += size_bytes
            value_bytes += values * max(column.length or 0, VALUE_BYTES)
            is_list = column.max_repetition_level and column.physical_type == "BYTE_ARRAY"
            if is_list and values * size_bytes > _unpacked_bytes_max(file_bytes):
                repeating.add(
                    column.path
                )  # one row could repeat a long value, so it is expanded only when measured
    _check_sizes(sizes, what, file_bytes)
    _check_growth(value_bytes, what, file_bytes)
    # Images hardly compress. In a file that does, every row could repeat one huge value.
    rows = ROWS_AT_ONCE if sum(sizes) < ROWS_AT_ONCE * file_bytes else 1
    reader = _open_parquet(file, sorted(repeating)) if repeating else parquet
    groups = (reader.iter_batches(rows, [number], use_threads=False) for number in range(len(sizes)))
    return parquet.schema_arrow, chain.from_iterable(groups)


def _expanded_bytes(array: Any) -> int:
    """Estimate the memory that an array takes as Python's objects, in which a shared value is repeated."""
    import pyarrow as pa

    array = getattr(array, "storage", array)
    kind, own = array.type, len(array) * VALUE_BYTES
    if pa.types.is_struct(kind):
        return own + sum(_expanded_bytes(array.field(number)) for number in range(kind.num_fields))
    if isinstance(array, pa.ListArray | pa.LargeListArray | pa.FixedSizeListArray):
        return own + _expanded_bytes(array.values)
    if pa.types.is_dictionary(kind):
        from pyarrow import compute

        with suppress(pa.ArrowNotImplementedError):
            return own + int(
                compute.sum(compute.binary_length(array.dictionary).take(array.indices)).as_py() or 0
            )
        return own + len(array) * _expanded_bytes(array.dictionary)
    if str(kind) in {"string_view", "binary_view"} and len(array):
        views = memoryview(array.buffers()[1]).cast("B")[: 16 * (array.offset + len(array))]
        return own + sum(views.cast("I")[::4])  # a view has 16 bytes, and starts with its length
    if kind.num_fields:  # in the remaining kinds, such as views of lists, any item can have all the data
        parts = [array.values] if hasattr(array, "values") else map(array.field, range(kind.num_fields))
        return own + len(array) * sum(map(_expanded_bytes, parts))
    return own + int(array.nbytes)


def _unpacked_bytes_max(file_bytes: int) -> int:
    return UNPACKED_BYTES + UNPACKED_BYTES_RATIO * file_bytes


def _check_growth(size_bytes: int, what: str, file_bytes: int) -> None:
    if size_bytes > (limit := _unpacked_bytes_max(file_bytes)):
        raise FileRejected(
            f"{what} unpacks to more than {limit:,} bytes, which is the safety limit for a file of its size",
            advice="if you trust it, save it without compression or dictionary encoding",
        )


def _check_sizes(sizes: Sequence[int], what: str, file_bytes: int) -> None:
    if max(sizes, default=0) > MAX_NESTED_BYTES:
        raise FileRejected(
            f"{what} has a row group of more than {MAX_NESTED_BYTES:,} bytes", advice=_SPLIT_IT
        )
    alone = NestingBudget()
    alone.add_outer(file_bytes)
    alone.add_contents(files=0, size_bytes=sum(sizes))
    _check_growth(sum(sizes), what, file_bytes)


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
        features = parse_json(metadata[b"huggingface"])["info"]["features"].items()
        return {
            name: list(item["names"]) for name, item in features if isinstance(item, dict) and "names" in item
        }
    return {}


def _row(values: Mapping[str, object], classes: Mapping[str, list[object]]) -> Row:
    row = Row()
    for column, value in values.items():
        names = classes.get(column, ())
        is_class = isinstance(value, int) and 0 <= value < len(names)
        label = _without_files(row, column, names[value] if isinstance(value, int) and is_class else value)
        if label is not _FILE:
            row.labels[column] = label
    return row


def _without_files(row: Row, column: str, value: object) -> object:
    """Move the files in a value to the row's `files`, and return what is left, or `_FILE` if nothing is."""
    if isinstance(value, bytes):
        row.files.append((column, value))
        row.file_columns.append(column)
    elif isinstance(value, dict) and value.keys() == {"bytes", "path"}:
        data = value["bytes"]
        row.files.append((str(value["path"] or column), data if isinstance(data, bytes) else None))
        row.file_columns.append(column)
    elif isinstance(value, dict) and value:
        fields = {name: _without_files(row, name, inner) for name, inner in value.items()}
        return {name: inner for name, inner in fields.items() if inner is not _FILE} or _FILE
    elif isinstance(value, list | tuple) and value:
        items = (_without_files(row, column, item) for item in value)
        return [item for item in items if item is not _FILE] or _FILE
    else:
        return value
    return _FILE
