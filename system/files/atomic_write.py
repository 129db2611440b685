"""Writes files atomically, so that a crash leaves either the whole file or none of it.

The content goes into an unnamed or temporary file first. The `temporary` module removes the temporary files
that a killed process leaves behind.
"""

# ruff: noqa: PTH105, PTH120 - thousands of small images are written at once, and paths as objects would double the time

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import IntEnum
from functools import partial
from pathlib import Path

from facechain.system.file_access import (
    allow_rename,
    name_new_file,
    set_modified,
    sync_descriptor,
    sync_folder,
    sync_name,
    sync_path,
    write_unnamed,
)

from .synced import make_folders
from .temporary import is_temporary, remove_abandoned, temporary_file, temporary_folder

__all__ = ("Durability", "staged", "sync_folder", "write_atomically", "write_file")


class Durability(IntEnum):
    """How much of a write is guaranteed to survive a power cut."""

    NONE = 0
    """Nothing is flushed to disk. Use it for caches, and for files that `synced` later flushes together."""
    CONTENT = 1
    """The content is synced: after a power cut the path has either the old file or the complete new one."""
    NAME = 2
    """The content and the folder are synced: after a power cut the path has the complete new file."""


def write_atomically(path: Path, write: Callable[[Path], object]) -> None:
    """Call `write` on a temporary path, sync the file, and rename it to `path`. Missing folders are created."""
    make_folders(path.parent)
    with staged(path) as temporary:
        write(temporary)


@contextmanager
def staged(path: Path) -> Iterator[Path]:
    """Yield a temporary path to write to. If the `with` block succeeds, that file becomes `path` and is on disk."""
    with _errors_naming(path), temporary_folder(path.parent) as folder:
        temporary = folder / path.name
        yield temporary
        sync_path(temporary)
        temporary.replace(path)
    sync_name(path)


def write_file(
    path: Path | str,
    content: bytes,
    *,
    mode: int = 0o666,
    durability: Durability = Durability.NAME,
    replace: bool = True,
    modified_s: int | None = None,
) -> None:
    """Write bytes to a file atomically. Its folder must exist.

    Args:
        path: the file to write.
        content: its complete content.
        mode: its permissions, less the umask. The file never has wider ones, even briefly.
        durability: what is synced to disk.
        replace: if False, an existing file is kept and FileExistsError is raised.
        modified_s: its modification time in Unix seconds; by default the current time.
    """
    folder = os.path.dirname(path) or "."
    remove_abandoned(folder)
    write = partial(_write_all, content, modified_s)
    if durability is Durability.NONE and write_unnamed(folder, path, mode, write):
        return
    try:
        with temporary_file(folder, mode=mode) as (temporary, descriptor):
            write(temporary, descriptor)
            if durability >= Durability.CONTENT:
                sync_descriptor(descriptor)
            allow_rename(descriptor)
            if replace:
                os.replace(temporary, path)
            else:
                name_new_file(temporary, path)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from error
    if durability >= Durability.NAME:
        sync_name(Path(path))


def _write_all(content: bytes, modified_s: int | None, path: str, descriptor: int) -> None:
    written = 0
    while written < len(content):  # a nearly full disk accepts a partial write first
        written += os.write(descriptor, memoryview(content)[written:])
    if modified_s is not None:
        set_modified(path, descriptor, modified_s)


@contextmanager
def _errors_naming(path: Path) -> Iterator[None]:
    """Make file errors name the destination `path`, instead of a temporary file that the user has never heard of."""
    try:
        yield
    except OSError as error:
        is_full_disk = error.filename is None and error.errno in {errno.ENOSPC, errno.EDQUOT, errno.EFBIG}
        if is_full_disk or is_temporary(str(error.filename)):
            raise OSError(error.errno, error.strerror, str(path)) from error
        raise


def write_durably(path: Path, content: bytes) -> None:
    """Write an owner-only file atomically and sync it, creating its folder if needed."""
    make_folders(path.parent, mode=0o700)
    write_file(path, content, mode=0o600, durability=Durability.NAME)
