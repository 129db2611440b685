"""Syncs groups of files and new folders, so that they survive a power cut.

A file is safe only when its content, its name and the names of its folders are all on disk. Syncing thousands of
images one by one would wait for the disk thousands of times. A writer of many files therefore writes them without
syncing, and calls `sync_files` or `sync_tree` before it reports success or deletes another copy.
"""

# ruff: noqa: PTH116, PTH120 - thousands of small images are synced at once, and paths as objects would double the time

import os
import stat
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path
from typing import Final

from facechain.system.file_access import sync_file_system, sync_folder, sync_path

SYNCED_SINGLY_MAX: Final = 16
"""The most files that are synced one by one instead of by syncing their whole file system.

Syncing a file system also waits for the data of other programs.
"""
SYNCS_AT_ONCE: Final = 16
"""The number of files that are synced in parallel when each needs its own sync.

Their waits for the disk or the network then overlap.
"""


def make_folders(path: Path, *, mode: int = 0o777) -> None:
    """Create a folder and its missing parents, and sync their names. `mode` applies to the last folder only."""
    if path.is_dir():
        return
    new = [path, *(parent for parent in path.parents if not parent.exists())]
    path.mkdir(mode, parents=True, exist_ok=True)
    for folder in reversed(new):
        sync_folder(folder.parent)


def close_to_others(folder: Path) -> None:
    """Take all rights to a new folder from other users, before anything private is written into it.

    The group keeps its rights only if it has more than the others, as after a umask of 002, 007 or 027. A file system
    without permissions, or a folder that belongs to someone else, is left as it is.
    """
    with suppress(OSError):
        folder.chmod(closed_mode(stat.S_IMODE(folder.stat().st_mode)))


def closed_mode(mode: int) -> int:
    """Return the permissions that the rule of `close_to_others` leaves of `mode`."""
    is_shared_with_group = (mode & stat.S_IRWXG) >> 3 & ~mode
    return mode & ~stat.S_IRWXO & ~(0 if is_shared_with_group else stat.S_IRWXG)


def make_private_folder(path: Path) -> None:
    """Create a folder as `make_folders` does, and apply `close_to_others` unless it has something in it already."""
    make_folders(path)
    if not any(path.iterdir()):
        close_to_others(path)


def sync_files(paths: Iterable[Path | str]) -> None:
    """Sync the contents and the names of files. For a file that was deleted, sync the deletion."""
    files = list(paths)
    _sync_group(files, {os.path.dirname(file) or "." for file in files})


def sync_output(path: Path) -> None:
    """Sync a file whose path the user gave, unless it is a pipe or a device such as `/dev/stdout`."""
    if path.is_file():
        sync_files([path.resolve()])


def sync_tree(folder: Path) -> None:
    """Sync a folder with everything in it, and its own name. Links inside it are not followed."""
    folders = [str(folder)]
    for parent in folders:  # the list grows on the way
        folders.extend(entry.path for entry in _entries(parent) if entry.is_dir(follow_symlinks=False))
    entries = chain.from_iterable(map(_entries, folders))
    _sync_group((entry.path for entry in entries if entry.is_file(follow_symlinks=False)), folders)
    sync_folder(folder.resolve().parent)


def _entries(folder: str) -> Iterator[os.DirEntry[str]]:
    """Yield the entries of a folder, or nothing if it is missing or unreadable.

    A folder that this user cannot read, such as `lost+found`, contains no files that facechain wrote.
    """
    with suppress(FileNotFoundError, PermissionError), os.scandir(folder) as entries:
        yield from entries


def _sync_group(files: Iterable[Path | str], folders: Collection[str]) -> None:
    rest = iter(files)
    first = list(islice(rest, SYNCED_SINGLY_MAX + 1))
    if len(first) <= SYNCED_SINGLY_MAX:
        for file in first:
            _sync_file(file)
    elif _sync_file_systems(folders):
        return
    else:
        _sync_in_threads(chain(first, rest))
    for folder in folders:
        with suppress(FileNotFoundError):
            sync_folder(Path(folder))


def _sync_file(file: Path | str) -> None:
    with suppress(FileNotFoundError, PermissionError):  # deleted, or another user's
        sync_path(Path(file), flush_drive=False)


def _sync_in_threads(files: Iterator[Path | str]) -> None:
    from concurrent.futures import ThreadPoolExecutor

    with ThreadPoolExecutor(SYNCS_AT_ONCE) as pool:
        while step := list(islice(files, SYNCS_AT_ONCE * SYNCS_AT_ONCE)):
            list(pool.map(_sync_file, step))


def _sync_file_systems(folders: Iterable[str]) -> bool:
    """Sync the file system of each folder once. Return False if this system cannot do that."""
    by_device: dict[int, str] = {}
    for folder in folders:
        with suppress(FileNotFoundError):
            by_device.setdefault(os.stat(folder).st_dev, folder)
    return all(map(sync_file_system, by_device.values()))
