"""Implements `db backup`, which copies a consistent snapshot of the store and the other files.

The node may be running. The backup is itself a data directory, so every `db` command and `node start` work on
it. It includes seeds and unprotected keys only on request. The copy is checked, and is removed if it is
damaged. It is marked as unfinished before the first byte is copied, and as complete after the last byte is on
disk (see `contents`). During the copy, a running node cannot reuse freed space in its LMDB database, so the
database file may grow.

Uploads that the node has lost are copied from the earlier backups that the new backup replaces (see
`earlier_backups`).
"""

import shutil
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from facechain.media.files.image_finder import join_names
from facechain.node.index.chain_index import TIP_KEY
from facechain.node.maintenance.errors import MaintenanceRefused, StoreDamage
from facechain.node.maintenance.lost_blocks import (
    reading_store,
    record_of,
)
from facechain.node.maintenance.open_store import ReadOnlyStore, require_store
from facechain.node.maintenance.progress import Progress, silent
from facechain.node.maintenance.replace_data_file import require_disk_space, sync_file
from facechain.node.repair_advice import Notice, restore_store
from facechain.node.settings.run_as_data_dir_owner import Access, access_to, current_access
from facechain.node.store.backup_marker import BackupMarker, BackupState, read_marker, write_marker
from facechain.node.store.errors import INTACT, NOTHING
from facechain.node.store.instance_lock import LOCK_NAME, InstanceLock
from facechain.node.store.lmdb_file_check import DATA_NAME, find_damage
from facechain.node.store.schema import Table, height_key
from facechain.system.data_dir import PRIVATE_MODE, DataDir
from facechain.system.files.atomic_write import sync_folder, write_file
from facechain.system.files.synced import make_folders
from facechain.system.files.temporary import is_temporary

from .contents import SAVED_NAMES, SECRET_NAMES, finish_backup, inspect_backup
from .earlier_backups import EarlierBackups
from .loss_plan import TIMER_BACKUPS, find_backup, plan_for_loss
from .lost_uploads import LostUploads
from .named_files import files_named_elsewhere
from .non_store_files import (
    CONTENTS_NAME,
    OF_THE_VOLUME,
    PRIVATE_FILE_MODE,
    Copied,
    check_links,
    files_left_out,
    image_store_of,
    save_files,
    save_secrets,
    size_of_files,
)
from .secrets import protected_files, secrets_missing_from, warn_of_backup

KEYS_WARNING: Final = (
    "keep this backup secret, because it contains private keys and seeds; store any passphrases separately"
)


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

    A backup omits logs, unknown files, and unprotected secrets unless asked. A restore skips items that already exist.
    """
    image_store: str | None = None
    """URL of the S3 bucket with the node's uploads, if any. Its contents are not backed up."""
    warnings: tuple[str, ...] = ()
    """Sentences about what was damaged, or could not be checked."""
    restored_earlier: tuple[str, ...] = ()
    """Names of the files and folders that an earlier, interrupted restore may already have copied.

    This is set only when a backup is restored to a new server.
    """
    former_store: Path | None = None
    """Where a restore has kept the store that it replaced, if that had other blocks or was unreadable."""

    @property
    def has_old_votes(self) -> bool:
        """Whether a restore brought votes or keys into a data directory that had no newer record of votes."""
        restored = {item.name for item in self.files if item.files}.union(self.restored_earlier)
        return "votes" in restored or ("keys" in restored and "votes" not in self.left_out)


def back_up(layout: DataDir, out: Path, progress: Progress = silent, *, with_keys: bool = False) -> Backup:
    """Copy a data directory to the folder `out`. Seeds and keys without a passphrase are copied only `with_keys`.

    `out` must be new or empty, or contain only an unfinished backup, which is replaced.

    Raises MaintenanceRefused (no store, a missing image folder, `out` is not empty, no room, an earlier backup
    has blocks that the store has lost), StoreError or StoreDamage.
    """
    size = require_store(layout.store).stat().st_size
    marker = read_marker(layout.store)
    if marker is not None and marker.state is not BackupState.IN_USE:
        inspect_backup(layout.root).require_whole()  # else a backup of this backup would hide its damage
    lost_blocks = _check_lost_blocks(layout, out)
    broken_links = check_links(layout.root, with_keys=with_keys)
    # `reading` switches back to the user with whose rights the data directory is read.
    needed, reading = size + size_of_files(layout.root, with_keys=with_keys), current_access()
    notes = [KEYS_WARNING, *files_named_elsewhere(layout)] if with_keys else []
    protected = frozenset[Path]() if with_keys else protected_files(layout)
    has_keys = with_keys or bool(protected)
    with access_to(out)():
        copy = DataDir(root=out)
        _check_target(copy)
        make_folders(out, mode=0o700)
        make_folders(copy.store, mode=0o700)
        with InstanceLock.acquire(copy.store):
            _check_target(copy)  # another backup may have finished there meanwhile
            try:
                _clear(copy)
                write_marker(copy.store, BackupMarker(state=BackupState.UNFINISHED, with_keys=has_keys))
                if has_keys:
                    with suppress(OSError):  # the top of a volume may belong to another user
                        out.chmod(PRIVATE_MODE)
                require_disk_space(out, needed)
                progress("copy", 0, size)
                done = _fill(copy, layout, reading, progress, with_keys=with_keys, protected=protected)
            except BaseException:
                _clear(copy)
                shutil.rmtree(copy.store, ignore_errors=True)
                raise
        if not with_keys:
            notes += warn_of_backup(secrets_missing_from(out, layout))
        if has_keys and copy.open_secrets():
            notes.append(f"the file system of {out} does not prevent other users from reading the keys")
    if broken_links:
        notes.append(
            f"these links in {layout.root} are broken and were not copied: {join_names(broken_links)}"
        )
    return replace(done, warnings=(*done.warnings, *lost_blocks, *notes))


def _check_lost_blocks(layout: DataDir, out: Path) -> list[str]:
    """Return a warning if the store has lost final blocks.

    Raises MaintenanceRefused if a backup beside `out` has any of the lost blocks, because the timer would replace it.
    """
    with reading_store(layout.store) as own:
        if (lost := record_of(layout, own).lost_in(own)) is None:
            return []
        plan = plan_for_loss(layout, lost, own)
        if folder := find_backup(lost, own, (out.absolute().parent / name for name in TIMER_BACKUPS)):
            raise MaintenanceRefused(
                f"no backup was made: {folder} must not be overwritten, because it contains blocks that the "
                "store has lost",
                advice=plan if lost.is_replaced else restore_store(folder, layout.root),
            )
    return [Notice(lost.describe_loss(), plan)]


def _other_names(copy: DataDir) -> tuple[str, ...]:
    """Return everything that the backup in a folder creates beside its store. Other keys there are somebody's own."""
    marker = read_marker(copy.store)
    secrets = SECRET_NAMES if marker is not None and marker.with_keys else ()
    of_sqlite = (f"{copy.upload_list.name}-{part}" for part in ("journal", "wal", "shm"))
    return (CONTENTS_NAME, *SAVED_NAMES, *of_sqlite, *secrets)


def _check_target(copy: DataDir) -> None:
    """Raise MaintenanceRefused unless the folder is missing or empty, or has only an unfinished backup."""
    found = {path.name for path in copy.root.glob("*") if not is_temporary(path.name)} - OF_THE_VOLUME
    if copy.store.is_dir() and not copy.store.is_symlink():
        marker = read_marker(copy.store)
        if marker is not None and marker.state is BackupState.COMPLETE:
            raise MaintenanceRefused(
                f"{copy.root} is not empty: it already contains a finished backup",
                advice="choose a new or empty folder",
            )
        if marker is not None and marker.state is BackupState.UNFINISHED:
            found -= {copy.store.name, *_other_names(copy)}
        elif all(path.name == LOCK_NAME or is_temporary(path.name) for path in copy.store.iterdir()):
            found -= {copy.store.name}
    if found:
        raise MaintenanceRefused(f"{copy.root} is not empty", advice="choose a new or empty folder")


def _clear(copy: DataDir) -> None:
    """Delete what a backup has copied. Its marker stays, so that a crash leaves nothing that passes for a backup."""
    for path in (copy.store / DATA_NAME, *(copy.root / name for name in _other_names(copy))):
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)


def _fill(
    copy: DataDir,
    layout: DataDir,
    reading: Access,
    progress: Progress,
    *,
    with_keys: bool,
    protected: frozenset[Path],
) -> Backup:
    """Copy the store and the other files, list them, and mark the backup as complete."""
    with reading():
        genesis = layout.genesis_file.read_bytes() if layout.genesis_file.exists() else None
        image_store, has_list = image_store_of(layout), layout.upload_list.exists()
        store = ReadOnlyStore.open(layout.store)
    with store:
        store.copy_to(copy.store)
    if genesis is not None:
        write_file(copy.genesis_file, genesis, mode=PRIVATE_FILE_MODE if with_keys else 0o644)
    sync_file(copy.store / DATA_NAME)
    sync_folder(copy.store)
    # After the store, so that its batches find their images.
    files = save_files(layout.root, copy.root, reading=reading, with_keys=with_keys)
    files += save_secrets(layout.root, copy.root, protected, reading=reading)
    missing = [] if with_keys else secrets_missing_from(copy.root, layout)
    left_out = files_left_out(layout.root, copy.root, with_keys=with_keys)
    done = replace(
        check_copy(copy),
        files=files,
        left_out=(*left_out, *(name for name in missing if name.partition("/")[0] not in left_out)),
        image_store=image_store,
    )
    for path in copy.store.iterdir() if with_keys else ():
        with suppress(OSError):  # LMDB's lock file is open to others; `back_up` warns if no mode can be set
            path.chmod(PRIVATE_FILE_MODE)
    with EarlierBackups.beside(copy) as earlier:
        earlier.take_lost(has_list=has_list)
        damaged = finish_backup(
            copy.root,
            image_store,
            progress,
            origin=layout.root,
            with_keys=with_keys or bool(protected),
            secrets_left_out=missing,
            taken=earlier.taken,
            replace_damaged=earlier.replace_damaged,
        )
    lost = LostUploads.find(copy, taken=earlier.taken, damaged=damaged, node=layout.root)
    warnings: list[str] = [Notice(lost.describe(), lost.advice())] if lost else []
    if damaged:
        note = (
            f"these images ({len(damaged):,} in total) were already damaged in {layout.root}, and were "
            "copied unchanged"
        )
        warnings.insert(0, f"{note}: {join_names(damaged)}")
    return replace(done, warnings=tuple(warnings))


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
        raise StoreDamage(f"the tip in {copy.store}", expected="a tip", got=tip.hex() or NOTHING)
    return Backup(out=copy.root, height=height, tip=tip, size_bytes=(copy.store / DATA_NAME).stat().st_size)
