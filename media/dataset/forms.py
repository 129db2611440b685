"""Recognises the forms in which a data set travels: a folder, a zip or tar archive, and Parquet or Arrow files."""

from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import IO, Final

from facechain.media.files.image_finder import is_folder_or_archive
from facechain.media.files.listed_paths import OWN_LIST
from facechain.media.files.nested_archives import is_tar_file
from facechain.system.errors import FileRejected
from facechain.system.files.file_sources import HEAD_BYTES
from facechain.system.files.unreadable_forms import why_unreadable

from .file_list import FileList

PARQUET_START: Final = b"PAR1"
ARROW_FILE_START: Final = b"ARROW1"
_ARROW_STREAM_START: Final = b"\xff\xff\xff\xff"
_RECORD_IO_START: Final = bytes.fromhex("0a23d7ce")
_LMDB_MAGIC: Final = bytes.fromhex("dec0efbe")
_LMDB_MAGIC_AT: Final = 16
_OPAQUE_SUFFIXES: Final = (".rec", ".lmdb", "/data.mdb")


def holds_many(path: Path) -> bool:
    """Return whether a path has one of the forms of a data set, which may be one that cannot be read."""
    return (
        is_folder_or_archive(path)
        or is_tar_file(path)
        or is_columnar_file(path)
        or bool(unreadable_form(path))
        or (is_opaque(path.name, head_of(path)) and folder_of_shard(path) is not None)
    )


def is_columnar(name: str, head: bytes) -> bool:
    """Return whether a file that starts with `head` is in Parquet or Arrow. An Arrow stream also needs its suffix."""
    is_stream = head.startswith(_ARROW_STREAM_START) and name.lower().endswith(".arrow")
    return is_stream or head.startswith((PARQUET_START, ARROW_FILE_START))


def is_opaque(name: str, head: bytes) -> bool:
    """Return whether a file that starts with `head` is in RecordIO or LMDB, or is named like one."""
    has_magic = head.startswith(_RECORD_IO_START) or head.startswith(_LMDB_MAGIC, _LMDB_MAGIC_AT)
    return has_magic or f"/{name.lower()}".endswith(_OPAQUE_SUFFIXES)


def folder_of_shard(path: Path) -> Path | None:
    """Return the parent folder, at any level, whose file list names `path` as a shard, or None.

    Only the nearest file list is read, and it is not verified.
    """
    if not path.is_file():
        return None
    for folder in dict.fromkeys((*path.parents, *path.absolute().parents)):
        with suppress(FileRejected, OSError, ValueError):
            if (listed := folder / OWN_LIST).is_file():
                name = path.absolute().relative_to(folder.absolute()).as_posix()
                files = FileList(partial(_open_list, listed))
                return folder if any(file.path == name for file in files.shards()) else None
    return None


def _open_list(path: Path) -> IO[bytes]:
    return path.open("rb")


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
