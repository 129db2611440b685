"""Reads and writes `metadata.jsonl`, the table from which Hugging Face's `datasets` takes the labels of images."""

import json
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

from facechain.media.formats.identification import IMAGE_SUFFIXES
from facechain.system.errors import FileRejected
from facechain.system.files.atomic_write import staged
from facechain.system.files.bounded_read import read_file
from facechain.system.files.text_decoding import decode_file
from facechain.system.files.text_tables import json_rows

from .layout import IMAGES, METADATA_FILE

FILE_NAME: Final = "file_name"
"""The column with an image's path, relative to the table."""
CLUSTER: Final = "cluster"
TABLE_BYTES_MAX: Final = 2**29
"""Size limit of a table. That of a million portraits has 200 MB."""

_ENCODER: Final = json.JSONEncoder(separators=(",", ":"))


def write_metadata(folder: Path, rows: Iterable[Mapping[str, object]]) -> None:
    """Write one line of JSON for each image into `folder`, atomically."""
    write_encoded_rows(folder, encode_rows(rows))


def write_encoded_rows(folder: Path, lines: Iterable[bytes]) -> None:
    """Write the result of `encode_rows` into `folder`, atomically."""
    with staged(folder / METADATA_FILE) as path, path.open("wb") as file:
        file.writelines(lines)


def encode_rows(rows: Iterable[Mapping[str, object]]) -> Iterator[bytes]:
    """Yield the lines of a table."""
    return map(encode_row, rows)


def encode_row(row: Mapping[str, object]) -> bytes:
    """Return one line of a table."""
    return f"{_ENCODER.encode(row)}\n".encode()


def read_metadata(folder: Path) -> Iterator[dict[str, object]]:
    """Yield the rows of a folder's table, or none if it has no table. Raises FileRejected if that is malformed."""
    path = folder / METADATA_FILE
    for number, _, row in json_rows(read_text(path, TABLE_BYTES_MAX) or ""):
        if row is None or not isinstance(row.get(FILE_NAME), str):
            raise FileRejected(f"line {number} of {path} is not a JSON object with a {FILE_NAME}")
        yield row


def image_stem(row: Mapping[str, object]) -> str:
    """Return the name of a row's image without its suffix, or "" if it names no image file directly in `images/`."""
    folder, _, name = str(row[FILE_NAME]).replace("\\", "/").removeprefix("./").rpartition("/")
    stem, _, suffix = name.rpartition(".")
    return stem if folder == IMAGES and f".{suffix.lower()}" in IMAGE_SUFFIXES else ""


def read_text(path: Path, max_bytes: int) -> str | None:
    """Return the text of a file that an editor may have saved, or None if there is no such file.

    Raises:
        FileRejected: the file is too large, or is not text.
    """
    if not path.is_file():
        return None
    if path.stat().st_size > max_bytes:
        raise FileRejected(f"{path} is larger than {max_bytes:,} bytes")
    return decode_file(str(path), read_file(str(path), max_bytes))
