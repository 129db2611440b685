"""Creates temporary files and folders that get cleaned up even if their process is killed.

A process locks each temporary file that it creates, and the kernel releases the lock however the process
ends. An unlocked temporary file is therefore abandoned. The next process that writes to the same folder
removes it.
"""

# ruff: noqa: PTH108, PTH208 - thousands of small images are written at once, and paths as objects would double the time

from __future__ import annotations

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

from facechain.media.system.file_access import open_descriptor
from facechain.media.system.file_locks import mark_in_use, taking_abandoned

_NAME: Final = re.compile(r"\.facechain-[0-9a-f]{16}\.tmp")
_FOLDER_SUFFIX: Final = ".d"
"""A temporary folder is named after a companion lock file, with this suffix added.

The companion file is locked in place of the folder, because NFS cannot lock folders.
"""

NEW_FILE: Final = os.O_WRONLY | os.O_CREAT | os.O_EXCL


@contextmanager
def temporary_file(parent: str, *, mode: int = 0o600) -> Iterator[tuple[str, int]]:
    """Create a hidden file in `parent` and yield (path, descriptor). It is removed afterwards unless it was renamed."""
    remove_abandoned(parent)
    while True:
        path = f"{parent}/.facechain-{secrets.token_hex(8)}.tmp"
        descriptor = open_descriptor(path, NEW_FILE, mode)
        try:
            mark_in_use(descriptor)
            if os.path.lexists(path):  # another process may have removed it before it was locked
                yield path, descriptor
                return
        finally:
            try:
                os.close(descriptor)
            finally:  # only now, because `rclone mount` creates a file when it is closed
                with suppress(OSError):
                    os.unlink(path)


@contextmanager
def temporary_folder(parent: Path | None = None) -> Iterator[Path]:
    """Create a hidden folder that only its owner can enter, by default in the system's temporary directory."""
    with temporary_file(tempfile.gettempdir() if parent is None else str(parent)) as (path, descriptor):
        with suppress(OSError):  # `rclone mount` finishes an empty file late, even after its removal
            os.write(descriptor, b"\n")
        folder = Path(path + _FOLDER_SUFFIX)
        folder.mkdir(mode=0o700)
        try:
            yield folder
        finally:
            shutil.rmtree(folder, ignore_errors=True)


def is_temporary(path: str) -> bool:
    """Return whether a path is, or is inside, a temporary file or folder created by this module."""
    return _NAME.search(path) is not None


@lru_cache(maxsize=1_024)
def remove_abandoned(parent: str) -> None:
    """Remove the temporary files that this user's killed processes left in a folder.

    Repeated calls for the same folder do nothing. Otherwise, writing many files would list their folder once
    per file.
    """
    with suppress(OSError):
        for name in filter(_NAME.fullmatch, os.listdir(parent)):
            path = f"{parent}/{name}"
            with suppress(OSError), taking_abandoned(path):  # it may be in use, another user's, or gone
                shutil.rmtree(path + _FOLDER_SUFFIX, ignore_errors=True)
