"""Recognises the forms in which a data set travels: a folder, a zip or tar archive, and Parquet or Arrow files."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

from facechain.media.files.file_sources import HEAD_BYTES
from facechain.media.files.image_finder import is_folder_or_archive
from facechain.media.files.nested_archives import is_tar_file
from facechain.media.files.unreadable_forms import why_unreadable

PARQUET_START: Final = b"PAR1"
ARROW_FILE_START: Final = b"ARROW1"
_ARROW_STREAM_START: Final = b"\xff\xff\xff\xff"


def holds_many(path: Path) -> bool:
    """Return whether a path has one of the forms of a data set, which may be one that cannot be read."""
    return (
        is_folder_or_archive(path)
        or is_tar_file(path)
        or is_columnar_file(path)
        or bool(unreadable_form(path))
    )


def is_columnar(name: str, head: bytes) -> bool:
    """Return whether a file that starts with `head` is in Parquet or Arrow. An Arrow stream also needs its suffix."""
    is_stream = head.startswith(_ARROW_STREAM_START) and name.lower().endswith(".arrow")
    return is_stream or head.startswith((PARQUET_START, ARROW_FILE_START))


def is_columnar_file(path: Path) -> bool:
    """Return whether a path is a Parquet or Arrow file."""
    return is_columnar(path.name, head_of(path))


def unreadable_form(path: Path) -> str | None:
    """Return why a file that stands for a data set cannot be read, such as an archive of another kind. Else None."""
    return None if is_tar_file(path) else why_unreadable(head_of(path))


def head_of(path: Path) -> bytes:
    """Return the first bytes of a regular file, or none."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return file.read(HEAD_BYTES)
    return b""
