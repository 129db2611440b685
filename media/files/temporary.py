"""Temporary files and folders that do not outlive a killed process for long.

The process that makes one holds a lock on it, which the kernel releases however the process ends. Before a process first
makes one in a folder, it removes those in that folder that nobody holds.
"""

# ruff: noqa: PTH108, PTH208 - thousands of small images are written at once, and paths as objects would double the time

from __future__ import annotations

import fcntl
import os
import re
import secrets
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import lru_cache
from pathlib import Path
from typing import Final

_NAME: Final = re.compile(r"\.facechain-[0-9a-f]{16}\.tmp")
_FOLDER_SUFFIX: Final = ".d"
"""A temporary folder is named after a temporary file, whose lock stands for both: NFS does not lock folders."""

NEW_FILE: Final = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC


@contextmanager
def temporary_file(parent: str, *, mode: int = 0o600) -> Iterator[tuple[str, int]]:
    """Make a hidden file in `parent` and yield its path and descriptor. Unless it was renamed, it is removed at the end."""
    remove_abandoned(parent)
    while True:
        path = f"{parent}/.facechain-{secrets.token_hex(8)}.tmp"
        descriptor = os.open(path, NEW_FILE, mode)
        try:
            with suppress(OSError):  # where nothing can be locked, nothing is taken for abandoned either
                fcntl.flock(descriptor, fcntl.LOCK_EX)
            if os.path.lexists(path):  # else another process removed it before it was locked
                yield path, descriptor
                return
        finally:
            with suppress(OSError):
                os.unlink(path)
            os.close(descriptor)


@contextmanager
def temporary_folder(parent: Path | None = None) -> Iterator[Path]:
    """Make a hidden folder that only its owner can enter, by default in the system's folder for temporary files."""
    with temporary_file(tempfile.gettempdir() if parent is None else str(parent)) as (path, _):
        folder = Path(path + _FOLDER_SUFFIX)
        folder.mkdir(mode=0o700)
        try:
            yield folder
        finally:
            shutil.rmtree(folder, ignore_errors=True)


def is_temporary(path: str) -> bool:
    """Tell whether a path is one of these files, or lies in one of these folders."""
    return _NAME.search(path) is not None


@lru_cache(maxsize=1_024)
def remove_abandoned(parent: str) -> None:
    """Remove what killed processes of this user left. Cached, or writing many files would list their folder each time."""
    with suppress(OSError):
        for name in filter(_NAME.fullmatch, os.listdir(parent)):
            with suppress(OSError):  # in use, somebody else's, or gone
                _remove_unless_held(f"{parent}/{name}")


def _remove_unless_held(path: str) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        if os.fstat(descriptor).st_uid == os.geteuid():
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            shutil.rmtree(path + _FOLDER_SUFFIX, ignore_errors=True)
            os.unlink(path)
    finally:
        os.close(descriptor)
