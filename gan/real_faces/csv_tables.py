"""Reads the CSV tables of a data set strictly, with each row's cells by their column.

The header is recognised by the columns that the caller needs, so title rows may precede it.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from facechain.gan.base.errors import DatasetError
from facechain.media.files.label_csv import CsvRow, under_headings, without_row_names
from facechain.system.errors import FileRejected
from facechain.system.files.text_decoding import decode_file, decode_text
from facechain.system.files.text_tables import SAMPLE_BYTES, CsvTable, IsHeader, read_csv

from .list_files import File
from .reading_rules import ReadingRules

MAX_TABLE_BYTES: Final = 2**30

Columns = frozenset[str]


def read_table(
    file: File, is_header: IsHeader, *, may_have_row_names: bool = False
) -> Iterator[CsvRow] | None:
    """Return the rows below the first line that `is_header` accepts, or None if there is no such line.

    With `may_have_row_names`, R's row names are dropped if the table has them.

    Raises:
        DatasetError: the table is too large, or its text is malformed or in an unknown encoding.
    """
    if (table := open_table(file, is_header)) is None:
        return None
    return _rows(table, may_have_row_names=may_have_row_names)


def open_table(file: File, is_header: IsHeader) -> CsvTable | None:
    """Like `read_table`, but leave the cells as they are. Taking the rows raises FileRejected."""
    if file.size_bytes > MAX_TABLE_BYTES:
        raise DatasetError(f"{file.path} is too large; the limit is {MAX_TABLE_BYTES} bytes")
    return read_csv(file.path, file.open, is_header, strict=True)


def read_file_table(file: File, columns: Sequence[str], rules: ReadingRules) -> Iterator[CsvRow] | None:
    """Like `read_table`, for a table with a column that names the files, and at least one of `columns`."""
    return read_table(
        file,
        lambda names: rules.file_column(names) is not None and not names.isdisjoint(columns),
        may_have_row_names=rules.reads_row_names,
    )


def read_text(file: File, max_bytes: int) -> str:
    """Read a text file of at most `max_bytes`, detecting its encoding.

    Raises:
        DatasetError: the file is too large, or is not valid in the detected encoding.
    """
    try:
        return decode_file(file.path, file.read(max_bytes))
    except FileRejected as error:
        raise DatasetError(error.message, advice=error.advice) from error


def first_line(file: File) -> str:
    """Return a file's first line, for the error message when a table lacks the expected columns."""
    with file.open() as opened:
        sample = opened.read(SAMPLE_BYTES)
    return decode_text(sample, "replace").partition("\n")[0].strip()


def _rows(table: CsvTable, *, may_have_row_names: bool) -> Iterator[CsvRow]:
    try:
        yield from under_headings(
            table.headings, without_row_names(table) if may_have_row_names else table.rows
        )
    except FileRejected as error:
        raise DatasetError(error.message, advice=error.advice) from error
