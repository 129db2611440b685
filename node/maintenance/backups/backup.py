"""Implements `db backup`, which copies a consistent snapshot of the store and the other files, even while a node runs.

The backup is itself a data directory, without private keys, so every `db` command and `node start` work on
it. The copy is checked for damage, and removed if it has any. During the copy, a running node cannot reuse
freed space in its LMDB database, so the database file may grow.
"""

from __future__ import annotations

import shutil
from dataclasses import dataclass, replace
from pathlib import Path

from ....media.files.atomic_write import sync_folder
from ...index.chain_index import TIP_KEY
from ...settings.data_dir import DataDir
from ...settings.run_as_data_dir_owner import access_to, current_access
from ...store.errors import INTACT
from ...store.lmdb_file_check import DATA_NAME, find_damage
from ...store.schema import Table, height_key
from ..errors import MaintenanceRefused, StoreDamage
from ..open_store import ReadOnlyStore, require_store
from ..progress import Progress, silent
from ..replace_data_file import require_disk_space, sync_file
from .non_store_files import Copied, files_left_out, image_store_of, save_files, size_of_files


@dataclass(frozen=True, slots=True, kw_only=True)
class Backup:
    """The result of a backup or restore."""

    out: Path
    height: int
    tip: bytes
    size_bytes: int
    """Size of the store's data file."""
    files: tuple[Copied, ...] = ()
    """The files and folders that were copied in addition to the store."""
    left_out: tuple[str, ...] = ()
    """Names of the files and folders that were not copied.

    A backup omits private keys, logs and unknown files. A restore skips items that already exist.
    """
    image_store: str | None = None
    """URL of the S3 bucket with the node's uploads, if any. Its contents are not backed up."""


def back_up(layout: DataDir, out: Path, progress: Progress = silent) -> Backup:
    """Copy a data directory, without its private keys, to the new folder `out`.

    Raises MaintenanceRefused (no store, `out` is not empty, no room), StoreError or StoreDamage.
    """
    size = require_store(layout.store).stat().st_size
    # `reading` switches back to the user with whose rights the data directory is read.
    needed, reading = size + size_of_files(layout.root), current_access()
    with access_to(out)():
        if out.exists() and any(out.iterdir()):
            raise MaintenanceRefused(f"{out} is not empty; choose a new or empty folder")
        copy = DataDir(root=out)
        out.mkdir(mode=0o700, parents=True, exist_ok=True)
        require_disk_space(out, needed)
        copy.store.mkdir(mode=0o700)
        try:
            progress("copy", 0, size)
            with reading():
                genesis = layout.genesis_file.read_bytes() if layout.genesis_file.exists() else None
                image_store = image_store_of(layout)
                store = ReadOnlyStore.open(layout.store)
            with store:
                store.copy_to(copy.store)
            if genesis is not None:
                copy.genesis_file.write_bytes(genesis)
            sync_file(copy.store / DATA_NAME)
            sync_folder(copy.store)
            sync_folder(out)
            # After the store, so that its batches find their images.
            files = save_files(layout.root, out, reading=reading)
            return replace(
                check_copy(copy),
                files=files,
                left_out=files_left_out(layout.root, out),
                image_store=image_store,
            )
        except BaseException:
            for path in out.iterdir():  # `out` was empty before
                if path.is_dir():
                    shutil.rmtree(path, ignore_errors=True)
                else:
                    path.unlink()
            raise


def check_copy(copy: DataDir) -> Backup:
    """Check that a copied store's database file is intact and that its chain ends at the recorded tip.

    Returns a summary of the copy. Raises StoreDamage.
    """
    if problem := find_damage(copy.store):
        raise StoreDamage(str(copy.store / DATA_NAME), expected=INTACT, got=problem)
    with ReadOnlyStore.open(copy.store) as store, store.read() as reader:
        tip = reader.get(Table.META, TIP_KEY) or b""
        height = reader.count(Table.ACTIVE) - 1
        found = reader.get(Table.ACTIVE, height_key(max(height, 0)))
    if not tip or found != tip:
        raise StoreDamage(str(copy.store), expected="a tip", got=tip.hex() or "nothing")
    return Backup(out=copy.root, height=height, tip=tip, size_bytes=(copy.store / DATA_NAME).stat().st_size)
