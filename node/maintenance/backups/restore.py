"""Implements `db restore`, which replaces a data directory's store with a backup and restores its other files.

The backup is checked first, and the old store is untouched until the new file is complete and on disk.
"""

from __future__ import annotations

import dataclasses
import shutil
from pathlib import Path

from ...settings.data_dir import DataDir
from ...settings.genesis_file import read_genesis
from ...settings.run_as_data_dir_owner import access_to
from ...store.instance_lock import InstanceLock
from ...store.lmdb_file_check import DATA_NAME
from ..errors import MaintenanceRefused
from ..open_store import require_store
from ..replace_data_file import new_file
from .backup import Backup, check_copy
from .non_store_files import restore_files


def restore(backup: Path, layout: DataDir, *, replace: bool) -> Backup:
    """Restore a backup into a data directory. An existing store is overwritten only with `replace`.

    Raises MaintenanceRefused (no backup, another network, an existing store), StoreLocked, StoreError or
    StoreDamage.
    """
    source = DataDir(root=backup)
    reading = access_to(backup)
    with reading():
        require_store(source.store)
        genesis = source.genesis_file.read_bytes() if source.genesis_file.exists() else None
    layout.create()
    if genesis is not None and layout.genesis_file.exists():
        with reading():
            theirs = read_genesis(source.genesis_file).network_id.hex()
        ours = read_genesis(layout.genesis_file).network_id.hex()
        if theirs != ours:
            raise MaintenanceRefused(
                f"{backup} is a backup of network {theirs}, but this data directory belongs to {ours}"
            )
    if (layout.store / DATA_NAME).exists() and not replace:
        raise MaintenanceRefused(f"{layout.store} already contains a store; add --replace to overwrite it")
    with reading():
        check_copy(source)
        data = (source.store / DATA_NAME).open("rb")
    with data, InstanceLock.acquire(layout.store), new_file(layout.store) as work:
        # First, so that no node starts on the store without its list of hidden images.
        files, kept = restore_files(backup, layout.root, reading=reading)
        with (work / DATA_NAME).open("wb") as copy:
            shutil.copyfileobj(data, copy)
    if genesis is not None and not layout.genesis_file.exists():
        layout.genesis_file.write_bytes(genesis)
    return dataclasses.replace(check_copy(layout), files=files, left_out=kept)
