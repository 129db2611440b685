"""Recognises the tables that label images, and the column in which such a table names each image's file."""

import re
from collections.abc import Collection
from typing import Final

from facechain.system.files.text_tables import column_key

FILE_COLUMNS: Final = (
    "file_name",
    "file",
    "filename",
    "path",
    "image_path",
    "file_path",
    "filepath",
    "image",
    "image_name",
    "image_id",
)
"""The columns that may name a row's file, in order of preference."""
LABEL_TABLE_NAME: Final = re.compile(r"(metadata|labels)(\.(jsonl|csv|tsv|txt))+")
"""Matches the file name, in lower case, of a table that is meant to label the images beside it."""


def is_metadata_table(path: str) -> bool:
    """Return whether a table is named `metadata`, and so outranks the other tables of its images."""
    return path.rpartition("/")[2].lower().startswith("metadata.")


def file_column(headings: Collection[str]) -> str | None:
    """Return the heading of the column that names each row's file, or None if there is none."""
    if FILE_COLUMNS[0] in headings:  # `datasets` opens these files, even if the table also has `File Name`
        return FILE_COLUMNS[0]
    by_key = {column_key(heading): heading for heading in headings}
    return next((by_key[key] for key in FILE_COLUMNS if key in by_key), None)
