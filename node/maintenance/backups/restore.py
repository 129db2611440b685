"""Implements `db restore`, which restores a data directory's store and other files from a backup.

The backup is checked first, and the old store is untouched until the new file is complete and on disk. On a
new server, the genesis file is written last, so that no node can start there with the keys but without the
chain. If a power cut interrupts the restore at any point, running the same command again finishes it.
"""

import dataclasses
import filecmp
import shutil
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from facechain.consensus.base.steps import Plan, Step
from facechain.node.base.sqlite_files import delete_database
from facechain.node.maintenance.errors import MaintenanceRefused
from facechain.node.maintenance.lost_blocks import (
    UNREADABLE,
    BeforeDrop,
    DroppedBlocks,
    count_dropped,
    describe_former_store,
    keep_former_store,
    keep_uploads,
    reading_store,
    record_of,
)
from facechain.node.maintenance.open_store import require_store
from facechain.node.maintenance.progress import Progress, silent
from facechain.node.maintenance.replace_data_file import new_file
from facechain.node.maintenance.stored_chain import stored_chain
from facechain.node.repair_advice import Notice, command_in
from facechain.node.settings.genesis_file import read_genesis
from facechain.node.settings.run_as_data_dir_owner import Access, access_to
from facechain.node.store.catch_up_marker import CATCH_UP_NAME, mark_behind
from facechain.node.store.instance_lock import InstanceLock
from facechain.node.store.lmdb_file_check import DATA_NAME, check_pages
from facechain.system.data_dir import DataDir
from facechain.system.files.atomic_write import sync_folder, write_file

from .backup import Backup, check_copy
from .contents import BackupDamage, Inspection, has_keys, inspect_backup
from .named_files import move_settings
from .non_store_files import check_links, restore_files, restore_uploads
from .secrets import warn_of_restore

RESTORING_NAME: Final = "restoring"
"""The name of an empty marker file in the store's folder, which exists while a new server is restored.

After an interruption, it shows that the server's keys and votes came from a backup.
"""


def restore(
    backup: Path,
    layout: DataDir,
    *,
    replace: bool,
    allow_damaged: bool = False,
    abandons: bool = False,
    progress: Progress = silent,
    before_drop: BeforeDrop = lambda _: None,
) -> Backup:
    """Restore a backup into a data directory. An existing store is overwritten only with `replace`.

    With `allow_damaged`, an unfinished or damaged backup is restored too, without its damaged files. Its store
    must still be intact. No key is ever overwritten, and a store with other blocks is kept (see `lost_blocks`).

    `abandons` says that the caller will abandon the lost blocks. A store that has the backup's last block, as after
    an earlier restore, is then kept without `replace`.

    Raises MaintenanceRefused (no backup, another network, an existing store), StoreLocked, StoreError,
    BackupDamage or StoreDamage.
    """
    source = DataDir(root=backup)
    reading = access_to(backup)
    with reading():
        found = inspect_backup(backup, progress=progress)
        if not allow_damaged:
            found.require_whole()
        skip = {backup / name for name in found.faults}
        if source.store / DATA_NAME in skip:
            raise BackupDamage(backup, found.describe_faults(), has_store=False)
        require_store(source.store)
        has_genesis = source.genesis_file.exists() and source.genesis_file not in skip
        genesis = source.genesis_file.read_bytes() if has_genesis else None
    layout.create()
    _check_network(source, layout, genesis, reading)
    with reading():
        saved, with_keys = check_copy(source), has_keys(source)
    is_new_server = genesis is not None and not layout.genesis_file.exists()
    was_interrupted = (layout.store / RESTORING_NAME).exists()
    if (layout.store / DATA_NAME).exists() and not replace:
        if abandons and not (was_interrupted and is_new_server) and _continues(layout, saved):
            return dataclasses.replace(check_copy(layout), left_out=(layout.store.name,))
        if not _has_store_of(source, layout, reading):
            raise _store_exists(source, layout, reading)
    genesis = genesis if is_new_server else None
    done = _put_back(found, layout, reading, genesis, with_keys=with_keys, before_drop=before_drop)
    if was_interrupted:
        done = dataclasses.replace(
            done, restored_earlier=(*done.left_out, *(item.name for item in done.files))
        )
    return dataclasses.replace(done, warnings=(*done.warnings, *_restored_tokens(layout, done)))


def _restored_tokens(layout: DataDir, done: Backup) -> Iterator[str]:
    """Yield a warning for the tokens that work again."""
    restored = {item.name for item in done.files if item.files}.union(done.restored_earlier)
    names = sorted(path.stem for path in layout.tokens.glob("*.json"))
    if names and layout.tokens.name in restored:
        yield Notice(
            "these API tokens were restored from the backup and are valid again, even if you had dropped "
            f"them: {', '.join(names)}",
            Step("to drop one again, run ", command_in(layout.root, "node", "token", "drop", "NAME")),
        )
    if files := sorted(restored & {layout.api_token_file.name, layout.admin_token_file.name}):
        yield Notice(
            f"these token files were restored from the backup: {', '.join(files)}",
            "if you replaced a token after the backup was made, delete its file; the node creates a new "
            "one when it starts",
        )


def _store_exists(source: DataDir, layout: DataDir, reading: Access) -> MaintenanceRefused:
    loss = ""
    with suppress(*UNREADABLE):
        if dropped := _dropped_by(source, layout, reading):
            loss = f", because it drops {dropped}"
    return MaintenanceRefused(
        f"{layout.store} already contains a store",
        advice=Plan(
            "add --uploads-only to restore only the lost files, or copy a single damaged file from the "
            "backup",
            f"add --replace only if the store itself is damaged{loss}",
        ),
    )


def _dropped_by(source: DataDir, layout: DataDir, reading: Access) -> DroppedBlocks | None:
    """Count the blocks that a backup lacks. Raises one of `UNREADABLE` if the present store is damaged."""
    check_pages(layout.store)
    with reading_store(layout.store) as old, reading(), reading_store(source.store) as new:
        return count_dropped(layout.store, old, new)


def _prepare_drop(source: DataDir, layout: DataDir, reading: Access, before_drop: BeforeDrop) -> bool:
    """Announce the final blocks that a restore will drop, and return whether the present store must be kept."""
    try:
        require_store(layout.store)
        dropped = _dropped_by(source, layout, reading)
    except MaintenanceRefused:  # there is no chain to keep
        return False
    except UNREADABLE:
        return True
    if dropped and dropped.final:
        before_drop(dropped)
        with suppress(*UNREADABLE), reading_store(layout.store) as old:
            record_of(layout, old).advance(old)  # the directory may have no record yet
    return dropped is not None


def restore_only_uploads(
    backup: Path, layout: DataDir, *, allow_damaged: bool = False, progress: Progress = silent
) -> Backup:
    """Restore a stopped node's missing or damaged uploads from a backup, without changing its chain.

    Raises MaintenanceRefused (no backup, no store, another network), StoreLocked or BackupDamage.
    """
    source, reading = DataDir(root=backup), access_to(backup)
    require_store(layout.store)
    with InstanceLock.acquire(layout.store):
        with reading():
            found = inspect_backup(backup, progress=progress)
            if not allow_damaged:
                found.require_whole()
                require_store(source.store)
            skip = {backup / name for name in found.faults}
            has_genesis = source.genesis_file.exists() and source.genesis_file not in skip
            genesis = source.genesis_file.read_bytes() if has_genesis else None
            has_uploads = source.objects.is_dir()
        _check_network(source, layout, genesis, reading)
        check_links(layout.root)
        keep_uploads(layout)
        files = (restore_uploads(backup, layout.root, reading=reading, skip=skip),) if has_uploads else ()
        sync_folder(layout.root)
    warnings = (
        () if found.is_whole else (f"the backup was only partly restored, because {found.describe_faults()}",)
    )
    return dataclasses.replace(check_copy(layout), files=files, warnings=warnings)


def _put_back(
    found: Inspection,
    layout: DataDir,
    reading: Access,
    genesis: bytes | None,
    *,
    with_keys: bool,
    before_drop: BeforeDrop,
) -> Backup:
    """Copy the intact files of an inspected backup, then its store, and then `genesis` if that is given."""
    source, skip = DataDir(root=found.root), {found.root / name for name in found.faults}
    own_keys = {path.name for path in layout.keys.glob("*.pem")}
    adapt = partial(_adapt_settings, layout, found.origins)
    with reading():
        data = (source.store / DATA_NAME).open("rb")
    with data, InstanceLock.acquire(layout.store):
        must_keep = _prepare_drop(source, layout, reading, before_drop)
        with new_file(layout.store) as work:
            if genesis is not None:
                write_file(layout.store / RESTORING_NAME, b"", mode=0o600)
            # First, so that no node starts on the store without its list of hidden images.
            files, kept = restore_files(
                source.root, layout.root, reading=reading, skip=skip, with_keys=with_keys, adapt=adapt
            )
            with (work / DATA_NAME).open("wb") as copy:
                shutil.copyfileobj(data, copy)
            keep_uploads(layout)
            delete_database(layout.catalogue)
            mark_behind(layout.store)  # this also syncs that deletion
            former = keep_former_store(layout.store) if must_keep else None
        if genesis is not None:
            write_file(layout.genesis_file, genesis)
        (layout.store / RESTORING_NAME).unlink(missing_ok=True)
        sync_folder(layout.store)
    warnings = [f"not checked: {item}" for item in found.not_checked]
    if not found.is_whole:
        warnings.insert(0, f"the backup was only partly restored, because {found.describe_faults()}")
    if with_keys:
        warnings += _other_keys(source, layout, reading) + _added_keys(layout, own_keys)
    if found.secrets_left_out is not None or not with_keys:
        warnings += warn_of_restore(layout, found.secrets_left_out)
    if former is not None:
        warnings.append(describe_former_store(former))
    return dataclasses.replace(
        check_copy(layout), files=files, left_out=kept, warnings=tuple(warnings), former_store=former
    )


def _adapt_settings(layout: DataDir, origins: Sequence[str], copy: Path) -> None:
    if copy.name == layout.config_file.name:
        for origin in origins:
            move_settings(layout, origin, copy)


def _has_store_of(source: DataDir, layout: DataDir, reading: Access) -> bool:
    """Return whether an earlier restore has copied this backup's store, and the copy is still unchanged."""
    if not (layout.store / CATCH_UP_NAME).exists() or not (layout.store / DATA_NAME).exists():
        return False
    with reading():
        return filecmp.cmp(source.store / DATA_NAME, layout.store / DATA_NAME, shallow=False)


def _check_network(source: DataDir, layout: DataDir, genesis: bytes | None, reading: Access) -> None:
    """Raise MaintenanceRefused if the data directory belongs to another network than the backup with this `genesis`."""
    # Equal files need not be understood, so the backup of a newer release can be restored too.
    if genesis is not None and layout.genesis_file.exists() and layout.genesis_file.read_bytes() != genesis:
        with reading():
            theirs = read_genesis(source.genesis_file).network_id.hex()
        ours = read_genesis(layout.genesis_file).network_id.hex()
        if theirs != ours:
            raise MaintenanceRefused(
                f"{source.root} is a backup of network {theirs}, but this data directory belongs to {ours}"
            )


def _continues(layout: DataDir, saved: Backup) -> bool:
    """Return whether the data directory's chain contains the last block of a backup."""
    with stored_chain(layout) as chain:
        return chain.block_hash(saved.height) == saved.tip


def _added_keys(layout: DataDir, before: set[str]) -> list[str]:
    """Return a warning for each restored key if the data directory had keys `before`, since it may have left on purpose."""
    added = (path for path in sorted(layout.keys.glob("*.pem")) if before and path.name not in before)
    return [
        Notice(
            f"{path} was restored from the backup",
            "delete that key file if the key is now used and backed up on another machine",
        )
        for path in added
    ]


def _other_keys(source: DataDir, layout: DataDir, reading: Access) -> list[str]:
    """Return a warning for each of the backup's keys whose name another key has in the data directory."""
    with reading():
        saved = {path.name: path.read_bytes() for path in source.keys.glob("*.pem") if path.is_file()}
    present = {name: layout.keys / name for name in sorted(saved)}
    return [
        Notice(
            f"{path} differs from the key of the same name in the backup, and was left unchanged",
            Step(
                "to import the key from the backup as well, run ",
                command_in(layout.root, "key", "import", "NEW_NAME", str(source.keys / name)),
            ),
        )
        for name, path in present.items()
        if path.is_file() and path.read_bytes() != saved[name]
    ]
