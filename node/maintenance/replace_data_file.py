"""Replaces a store's data file with one atomic rename, so that a crash leaves either the old or the new file.

The caller must hold the store's instance lock.
"""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from facechain.node.store.backup_marker import release_backup
from facechain.node.store.errors import INTACT
from facechain.node.store.lmdb_file_check import DATA_NAME, find_damage
from facechain.system.file_access import sync_path, unless_refused
from facechain.system.files.atomic_write import sync_folder
from facechain.system.resources import free_bytes
from facechain.system.users import set_mode

from .errors import MaintenanceRefused, StoreDamage
from .open_store import ReadOnlyStore

WORK_NAME: Final = "rebuild"
"""Name of the temporary folder, inside the database's folder, in which a replacement data file is built.

If a crash leaves this folder behind, the next rebuild deletes it.
"""

FILE_MODE: Final = 0o600


@contextmanager
def new_file(folder: Path) -> Iterator[Path]:
    """Yield an empty folder in which to build a new data file for the store in `folder`.

    If the `with` block ends without an error, the new file is checked and replaces the old one.
    """
    release_backup(folder)
    work = folder / WORK_NAME
    if work.exists():
        shutil.rmtree(work)
    old = folder / DATA_NAME
    require_disk_space(folder, old.stat().st_size if old.exists() else 0)
    work.mkdir(mode=0o700)
    try:
        yield work
        if problem := find_damage(work):
            raise StoreDamage(str(work / DATA_NAME), expected=INTACT, got=problem)
        sync_file(work / DATA_NAME)
        (work / DATA_NAME).replace(folder / DATA_NAME)
        sync_folder(folder)
    finally:
        shutil.rmtree(work, ignore_errors=True)


def compact(folder: Path) -> None:
    """Rewrite the store's data file without its free pages."""
    with new_file(folder) as work, ReadOnlyStore.open(folder) as store:
        store.copy_to(work)


def require_disk_space(folder: Path, size_bytes: int) -> None:
    """Raise MaintenanceRefused if the disk of `folder` has less than `size_bytes` free."""
    free = free_bytes(folder)
    if free is not None and free < size_bytes:
        raise MaintenanceRefused(
            f"{folder} has {free:,} bytes free, but the new file needs {size_bytes:,}",
            advice="free up some disk space",
        )


def sync_file(path: Path) -> None:
    """Flush a file to disk, and make it accessible only to its owner."""
    with path.open("rb") as file, unless_refused():
        set_mode(file.fileno(), FILE_MODE)
    sync_path(path)
