"""Writes the marker file that makes a node wait for its peers, as after a restore. `mining.catch_up` reads it.

A store with this marker may lack blocks that its node has signed, and the miner must not sign those heights again.
"""

from pathlib import Path
from typing import Final

from facechain.system.files.atomic_write import Durability, write_file
from facechain.system.files.synced import make_folders

from .backup_marker import BackupState, read_marker
from .lmdb_file_check import DATA_NAME

CATCH_UP_NAME: Final = "catch-up"


def mark_behind(store: Path) -> None:
    """Record durably that the store in the folder `store` is about to be replaced by one that may be older."""
    write_file(store / CATCH_UP_NAME, b"", mode=0o600, durability=Durability.NAME)


def mark_if_lost(store: Path, *, has_run_before: bool) -> None:
    """Mark the store of a starting node if it has been lost, or if the node starts in a backup's folder."""
    data, backup = store / DATA_NAME, read_marker(store)
    is_lost = has_run_before and not (data.exists() and data.stat().st_size)
    if is_lost or (backup is not None and backup.state is BackupState.COMPLETE):
        make_folders(store, mode=0o700)
        mark_behind(store)
