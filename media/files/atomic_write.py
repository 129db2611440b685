"""Writes files atomically, so that a crash leaves either the whole file or none of it.

The content goes into an unnamed or temporary file first. The `temporary` module removes the temporary files
that a killed process leaves behind.
"""

# ruff: noqa: PTH105, PTH120 - thousands of small images are written at once, and paths as objects would double the time

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import IntEnum
from pathlib import Path

from .temporary import is_temporary, remove_abandoned, temporary_file, temporary_folder


class Durability(IntEnum):
    """How much of a write is guaranteed to survive a power cut."""

    NONE = 0
    """Nothing is synced. For caches, and for files that are verified when they are read."""
    CONTENT = 1
    """The content is synced: after a power cut the path has either the old file or the complete new one."""
    NAME = 2
    """The content and the folder are synced: after a power cut the path has the complete new file."""


def write_atomically(path: Path, write: Callable[[Path], object]) -> None:
    """Call `write` on a temporary path, sync the file, and rename it to `path`. Missing folders are created."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with staged(path) as temporary:
        write(temporary)


@contextmanager
def staged(path: Path) -> Iterator[Path]:
    """Yield a temporary path to write to. If the `with` block succeeds, that file is synced and renamed to `path`."""
    with _errors_naming(path), temporary_folder(path.parent) as folder:
        temporary = folder / path.name
        yield temporary
        with temporary.open("rb") as file:
            os.fsync(file.fileno())
        temporary.replace(path)


def write_file(
    path: Path | str,
    content: bytes,
    *,
    mode: int = 0o666,
    durability: Durability = Durability.CONTENT,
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
    if durability is Durability.NONE and _write_unnamed(folder, path, content, mode, modified_s):
        return
    try:
        with temporary_file(folder, mode=mode) as (temporary, descriptor):
            _write_all(descriptor, content, modified_s)
            if durability >= Durability.CONTENT:
                os.fsync(descriptor)
            if replace:
                os.replace(temporary, path)
            else:
                os.link(temporary, path)  # unlike a rename, this never replaces a file
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from error
    if durability >= Durability.NAME:
        sync_folder(Path(folder))


def _write_unnamed(folder: str, path: Path | str, content: bytes, mode: int, modified_s: int | None) -> bool:
    """Write an unnamed file (O_TMPFILE) and link it into place once it is complete.

    That takes a third of the work of a named temporary file, and a kill leaves nothing behind. Returns False,
    with nothing changed, if the name is taken, the system lacks O_TMPFILE, or anything else fails. The caller
    then uses a named temporary file, and reports any error.
    """
    if sys.platform != "linux":
        return False
    try:
        descriptor = os.open(folder, os.O_TMPFILE | os.O_WRONLY | os.O_CLOEXEC, mode)
        try:
            _write_all(descriptor, content, modified_s)
            # The path is absolute, so `src_dir_fd` is ignored; it makes Python call linkat(2), which follows the link.
            os.link(f"/proc/self/fd/{descriptor}", path, src_dir_fd=descriptor)
        finally:
            os.close(descriptor)
    except OSError:
        return False
    return True


def _write_all(descriptor: int, content: bytes, modified_s: int | None) -> None:
    written = 0
    while written < len(content):  # a nearly full disk accepts a partial write first
        written += os.write(descriptor, memoryview(content)[written:])
    if modified_s is not None:
        os.utime(descriptor, (modified_s, modified_s))


def sync_folder(folder: Path) -> None:
    """Make new names and renames in a folder durable."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


@contextmanager
def _errors_naming(path: Path) -> Iterator[None]:
    """Make file errors name the destination `path`, instead of a temporary file that the user has never heard of."""
    try:
        yield
    except OSError as error:
        if is_temporary(str(error.filename)):
            raise OSError(error.errno, error.strerror, str(path)) from error
        raise
