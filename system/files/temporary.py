"""Creates temporary files and folders that get cleaned up even if their process is killed.

A process locks each temporary file that it creates, and the kernel releases the lock however the process
ends. An unlocked temporary file of this host is therefore abandoned. The next process that writes to the same folder
removes it.

On some cluster file systems, other hosts cannot see that lock. So each name starts with a hash of its host's name, as
in `.HASH.facechain-RANDOM.tmp`, and another host's file is removed only after a day without a change. It cannot stay
for ever, because a container gets a new host name at each start. A leftover file may also have a name without a hash.
"""

# ruff: noqa: PTH104, PTH108, PTH118, PTH208 - thousands of small images are written at once, and paths as objects would double the time

import hashlib
import os
import re
import secrets
import shutil
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import lru_cache
from itertools import chain
from pathlib import Path
from typing import Final

from facechain.system.file_access import open_descriptor
from facechain.system.file_locks import mark_in_use, taking_abandoned
from facechain.system.platforms import host_name

OTHER_HOST_SECONDS: Final = 24 * 60 * 60
"""How long another host's temporary file or folder must be unchanged to count as abandoned."""

_NAME: Final = re.compile(r"(?:\.(?P<host>[0-9a-f]+))?\.facechain-[0-9a-f]{16}\.tmp")
_HOST_DIGITS: Final = 12
_FOLDER_SUFFIX: Final = ".d"
"""A temporary folder is named after a companion lock file, with this suffix added.

The companion file is locked in place of the folder, because NFS cannot lock folders.
"""
_REMOVED_SUFFIX: Final = ".removed"
"""An abandoned folder gets this suffix before it is emptied.

If its owner is alive after all, the owner then finds no folder, instead of publishing one that lacks some files.
"""

NEW_FILE: Final = os.O_WRONLY | os.O_CREAT | os.O_EXCL


@contextmanager
def temporary_file(parent: str, *, mode: int = 0o600) -> Iterator[tuple[str, int]]:
    """Create a hidden file in `parent` and yield (path, descriptor). It is removed afterwards unless it was renamed."""
    remove_abandoned(parent)
    while True:
        path = f"{parent}/.{_host_hash()}.facechain-{secrets.token_hex(8)}.tmp"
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
    for path, host in _temporary_files(parent):
        with suppress(OSError):  # it may be in use, another user's, or gone
            if host in {None, _host_hash()} or not _has_recent_change(path):
                _remove_unlocked(path)


def remove_leftovers_of_all_hosts(parent: str) -> None:
    """Remove the unlocked temporary files in a folder at once, whichever host wrote them.

    This is for a folder that only one process uses at a time, such as a node's, or one that `fetch` has just filled.
    """
    for path, _ in _temporary_files(parent):
        with suppress(OSError):
            _remove_unlocked(path)


def _host_hash() -> str:
    return hashlib.sha256(os.fsencode(host_name())).hexdigest()[:_HOST_DIGITS]


def _temporary_files(parent: str) -> list[tuple[str, str | None]]:
    """Return the path of each temporary file in a folder, with the hash of its host if its name has one."""
    with suppress(OSError):
        names = filter(None, map(_NAME.fullmatch, os.listdir(parent)))
        return [(f"{parent}/{name[0]}", name["host"]) for name in names]
    return []


def _has_recent_change(path: str) -> bool:
    """Return whether a temporary file, or anything in its folder, has changed within `OTHER_HOST_SECONDS`."""
    since_s = time.time() - OTHER_HOST_SECONDS
    inside = (
        os.path.join(folder, name)
        for folder, _, files in os.walk(path + _FOLDER_SUFFIX)
        for name in (os.curdir, *files)
    )
    return any(os.lstat(entry).st_mtime > since_s for entry in chain([path], inside))


def _remove_unlocked(path: str) -> None:
    folder, removed = path + _FOLDER_SUFFIX, path + _REMOVED_SUFFIX
    with taking_abandoned(path):
        with suppress(OSError):
            os.rename(folder, removed)
        for leftover in (removed, folder):
            shutil.rmtree(leftover, ignore_errors=True)
