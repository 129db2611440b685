"""Implements `facechain db verify`, which checks a stopped node's database for damage, as thoroughly as requested.

The check stops at the first damage, with `StoreDamage` or `StoreCorrupt`. The file's internal structure is
checked before LMDB opens it, so that damage cannot crash the process. The tables of peers and bans are
reported as not checked, because no hash on the chain covers them.
"""

from pathlib import Path
from typing import Final

from facechain.consensus.params import Genesis
from facechain.node.index.chain_index import TIP_KEY
from facechain.node.index.pruned_body import PRUNED_ROWS_KEY
from facechain.node.maintenance.backups.contents import inspect_backup, is_backup
from facechain.node.maintenance.backups.lost_uploads import LostUploads
from facechain.node.store.errors import INTACT, NOTHING, StoreCorrupt
from facechain.node.store.interface import Reader
from facechain.node.store.lmdb_file_check import DATA_NAME, check_file, find_damage
from facechain.node.store.meta_keys import (
    BASE_KEY,
    CHECKPOINT_KEY,
    CHECKPOINT_VOTES_KEY,
    GENESIS_KEY,
    NETWORK_KEY,
    PRUNED_KEY,
    REFUSED_PREFIX,
    WORK_PREFIX,
)
from facechain.node.store.schema import LEFT_TIP_KEY, PROBE_KEY, SCHEMA_KEY, Table, height_key
from facechain.system.data_dir import DataDir

from .errors import MaintenanceRefused, StoreDamage, check_same, damage_at
from .open_store import ReadOnlyStore, exclusive_access, no_chain_error
from .progress import Progress, silent
from .protocol_versions import check_known_versions
from .verify_catalogue import check_catalogue
from .verify_chain import check_bodies, check_headers
from .verify_images import check_images
from .verify_index import check_indexes
from .verify_report import Check, Level, VerifyContext, VerifyReport
from .verify_state import check_state, replay_state

__all__ = [
    "META_KEYS",
    "NOT_CHECKED",
    "Check",
    "Level",
    "VerifyContext",
    "VerifyReport",
    "verify_data_dir",
    "verify_reader",
    "verify_store",
]

META_KEYS: Final = frozenset(
    (
        *(SCHEMA_KEY, PROBE_KEY, NETWORK_KEY, GENESIS_KEY, TIP_KEY, CHECKPOINT_KEY, PRUNED_KEY, BASE_KEY),
        *(PRUNED_ROWS_KEY, LEFT_TIP_KEY, CHECKPOINT_VOTES_KEY),
    )
)
NOT_CHECKED: Final = (Table.PEERS, Table.BANS)
"""Tables that cannot be verified, because no hash on the chain covers them."""
_CHECKS: Final = (
    (Level.FILE, check_headers),
    (Level.BODIES, check_bodies),
    (Level.INDEXES, check_indexes),
    (Level.INDEXES, check_state),
    (Level.STATE, replay_state),
)
"""The checks of `db verify` in the order in which they run, each with the lowest level that includes it."""


def verify_data_dir(layout: DataDir, level: Level, progress: Progress = silent) -> VerifyReport:
    """Check the store, image files and catalogue of a data directory. If it is a backup, first check that it is whole.

    The report also names the uploads that the node has lost.

    Raises BackupDamage, ImageDamage, CatalogueDamage, and the errors of `verify_store`.
    """
    if not is_backup(layout):
        report = verify_store(layout.store, level, progress)
        with exclusive_access(layout.store):
            check_images(layout, report, progress)
            check_catalogue(layout, report, progress)
            _note_lost(report, LostUploads.find(layout))
        return report
    compares_hashes = level >= Level.FILE
    found = inspect_backup(layout.root, hashes=compares_hashes, progress=progress)
    found.require_whole()
    report = verify_store(layout.store, level, progress)
    if found.files:
        what = f"files of the backup: {'size and hash' if compares_hashes else 'size'}"
        report.note(min(level, Level.FILE), what, found.files, found.size_bytes)
    report.not_checked += found.not_checked
    node = Path(found.origins[0]) if found.origins else None
    _note_lost(
        report, LostUploads.find(layout, taken=found.lost_by_node, damaged=found.saved_damaged, node=node)
    )
    return report


def _note_lost(report: VerifyReport, lost: LostUploads) -> None:
    report.lost = lost
    if lost.unreadable_list:
        report.not_checked.append(f"whether uploads are missing, because {lost.unreadable_list}")


def verify_store(folder: Path, level: Level, progress: Progress = silent) -> VerifyReport:
    """Check the store in `folder` for damage. `level` says how thorough the check is.

    Raises:
        StoreLocked: a node is using the store.
        StoreDamage, StoreCorrupt: damage was found. The check stops at the first.
        NewerReleaseNeeded: the store has blocks of an unknown protocol version.
        StoreSchema: this software cannot read the store's format version.
        MaintenanceRefused: there is no store, or `level` needs block bodies that were pruned.
    """
    report = VerifyReport(level=level)
    with exclusive_access(folder):
        check_file(folder)
        if level >= Level.FILE:
            _check_pages(folder, report, progress)
        with ReadOnlyStore.open(folder) as store, store.read() as reader:
            verify_reader(reader, report, progress, name=str(folder))
    return report


def verify_reader(reader: Reader, report: VerifyReport, progress: Progress, *, name: str) -> None:
    """Check the contents of a store for damage, and add the results to `report`.

    `reader` is an open read transaction on the store. The structure of the LMDB file is not checked, so any
    store implementation works. Raises the same errors as `verify_store`.
    """
    check_known_versions(reader, name)
    job = _check_tip(name, reader, report, progress)
    for level, check in _CHECKS:
        if report.level >= level:
            check(job)
    report.not_checked += [
        f"{reader.count(table)} rows of '{table}': no hash on the chain covers them" for table in NOT_CHECKED
    ]


def _check_pages(folder: Path, report: VerifyReport, progress: Progress) -> None:
    path = folder / DATA_NAME
    size = path.stat().st_size
    progress("pages", 0, size)
    if problem := find_damage(folder):
        raise StoreCorrupt(path, expected=INTACT, got=problem)
    progress("pages", size, size)
    report.note(Level.FILE, "data file: structure of every page in use, and the list of free pages", 1, size)


def _check_tip(name: str, reader: Reader, report: VerifyReport, progress: Progress) -> VerifyContext:
    genesis_bytes = reader.get(Table.META, GENESIS_KEY)
    if genesis_bytes is None and not reader.count(Table.HEADERS) and reader.count(Table.META) == 1:
        raise no_chain_error(name)
    if genesis_bytes is None:
        raise StoreDamage("the store's entry 'genesis'", expected="the network's genesis", got=NOTHING)
    with damage_at("the store's entry 'genesis'"):
        genesis = Genesis.decode(genesis_bytes)
    check_same("the store's entry 'network'", genesis.network_id, reader.get(Table.META, NETWORK_KEY))
    tip = reader.get(Table.META, TIP_KEY) or b""
    row = reader.get(Table.HEADERS, tip) if tip else None
    if row is None:
        raise StoreDamage(
            "the store's entry 'tip'", expected="the hash of a stored header", got=tip.hex() or NOTHING
        )
    height = reader.count(Table.ACTIVE) - 1
    check_same("the active chain's last row", tip, reader.get(Table.ACTIVE, height_key(max(height, 0))))
    for key, _ in reader.scan(Table.META):
        if key not in META_KEYS and not key.startswith((WORK_PREFIX, REFUSED_PREFIX)):
            raise StoreDamage(
                f"the store's entry {key.decode(errors='backslashreplace')!r}",
                expected="one that this version of facechain writes",
                got="an unknown name",
            )
    report.network, report.height, report.tip = genesis.network_id, height, tip
    report.pruned_below = _height(reader, PRUNED_KEY, height)
    report.base_height = _height(reader, BASE_KEY, height)
    report.note(Level.OPEN, "schema, network and tip", 1)
    if report.level >= Level.STATE and report.pruned_below:
        raise MaintenanceRefused(
            f"level {int(Level.STATE)} needs all block bodies, but this store was pruned below height "
            f"{report.pruned_below}",
            advice=f"use --level {int(Level.INDEXES)}",
        )
    return VerifyContext(reader=reader, genesis=genesis, report=report, progress=progress)


def _height(reader: Reader, key: bytes, highest: int) -> int:
    value = reader.get(Table.META, key)
    if value is None:
        return 0
    found = int.from_bytes(value, "big")
    if len(value) != 8 or found > highest:
        raise StoreDamage(
            f"the store's entry '{key.decode()}'", expected=f"a height up to {highest}", got=value.hex()
        )
    return found
