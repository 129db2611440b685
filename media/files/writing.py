"""Writes a file whole or not at all: without a name first, or under one that `temporary` cleans up after a kill."""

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
    """What is certain after a power cut."""

    NONE = 0
    """Nothing: for caches, and for files that are checked when they are read."""
    CONTENT = 1
    """The name leads to the old file or to the whole new one."""
    NAME = 2
    """The name leads to the whole new file."""


def write_atomically(path: Path, write: Callable[[Path], object]) -> None:
    """Call `write` on a temporary path, sync the file, and rename it to `path`. Missing folders are made."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with staged(path) as temporary:
        write(temporary)


@contextmanager
def staged(path: Path) -> Iterator[Path]:
    """Yield a temporary path, for writers that need one. If the block ends well, that file is synced and becomes `path`."""
    with _naming(path), temporary_folder(path.parent) as folder:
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
    """Write bytes atomically into a folder that exists.

    Args:
        path: the file.
        content: all of its bytes.
        mode: its permissions, less the umask. It has no wider ones at any time.
        durability: what is synced.
        replace: False leaves an existing file as it is and raises FileExistsError.
        modified_s: its modification time in Unix seconds, in place of the present.
    """
    folder = os.path.dirname(path) or "."
    remove_abandoned(folder)
    if durability is Durability.NONE and _write_new(folder, path, content, mode, modified_s):
        return
    try:
        with temporary_file(folder, mode=mode) as (temporary, descriptor):
            _fill(descriptor, content, modified_s)
            if durability >= Durability.CONTENT:
                os.fsync(descriptor)
            if replace:
                os.replace(temporary, path)
            else:
                os.link(temporary, path)  # unlike a rename, it never takes the place of a file
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from error
    if durability >= Durability.NAME:
        sync_folder(Path(folder))


def _write_new(folder: str, path: Path | str, content: bytes, mode: int, modified_s: int | None) -> bool:
    """Write a file that gets its name when it is whole: a third of the work of a temporary name, and a kill leaves nothing.

    Returns False, with nothing changed, if the name is taken, the system has no such files (see open(2), O_TMPFILE), or
    anything else fails. The caller then uses a temporary name, and reports what is wrong.
    """
    if sys.platform != "linux":
        return False
    try:
        descriptor = os.open(folder, os.O_TMPFILE | os.O_WRONLY | os.O_CLOEXEC, mode)
        try:
            _fill(descriptor, content, modified_s)
            # The path is absolute, so `src_dir_fd` is ignored; it makes Python call linkat(2), which follows the link.
            os.link(f"/proc/self/fd/{descriptor}", path, src_dir_fd=descriptor)
        finally:
            os.close(descriptor)
    except OSError:
        return False
    return True


def _fill(descriptor: int, content: bytes, modified_s: int | None) -> None:
    written = 0
    while written < len(content):  # a disk that gets full takes a part first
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
def _naming(path: Path) -> Iterator[None]:
    """Let an error about a temporary file name the file that was to be written."""
    try:
        yield
    except OSError as error:
        if is_temporary(str(error.filename)):
            raise OSError(error.errno, error.strerror, str(path)) from error
        raise
