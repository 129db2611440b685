"""Diagnoses a store that has lost final blocks, and looks for a backup that has them.

`doctor`, the `db` commands and the node's log all print the plan that is made here.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from facechain.consensus.base.steps import Plan
from facechain.node.chain.final_block import LostBlock
from facechain.node.index.block_store import operator_refusals
from facechain.node.maintenance.lost_blocks import UNREADABLE, heights_missing, reading_store, record_of
from facechain.node.repair_advice import Notice, lost_blocks
from facechain.node.settings.run_as_data_dir_owner import access_to
from facechain.node.settings.shipped_units import SERVICE_BACKUPS
from facechain.node.store.interface import Reader
from facechain.node.store.meta_keys import CHECKPOINT_KEY, NETWORK_KEY, stored_number
from facechain.node.store.schema import Table, height_key
from facechain.system.data_dir import DataDir

from .contents import is_backup_of

TIMER_BACKUPS: Final = ("latest", "previous")
"""The names of the backups that the nightly timer keeps."""


def describe_loss(layout: DataDir, reader: Reader) -> Notice | None:
    """Return the diagnosis of a store that has lost final blocks, with its plan, or None if it has lost none."""
    lost = record_of(layout, reader).lost_in(reader)
    return None if lost is None else Notice(lost.describe_loss(), plan_for_loss(layout, lost, reader))


def plan_for_loss(layout: DataDir, lost: LostBlock, reader: Reader) -> Plan:
    """Return the steps for a store that lacks `lost`, with the paths of the data directory and of a useful backup."""
    backup = find_backup(lost, reader, backups_near(layout))
    is_empty = reader.count(Table.ACTIVE) <= 1
    return lost_blocks(layout.root, backup=backup, is_empty=is_empty, is_replaced=lost.is_replaced)


def backups_near(layout: DataDir) -> Iterator[Path]:
    """Yield the nightly timer's backups, and the directory's own backups that lie beside it or in the current folder.

    Those of other nodes and other users are left out, because restoring one could bring their keys and settings.
    """
    yield from (SERVICE_BACKUPS / name for name in TIMER_BACKUPS)
    for place in (layout.root.absolute().parent, Path()):
        folders = []
        with suppress(OSError), access_to(place)():  # a service's user may not enter the current folder
            folders = sorted(place.absolute().iterdir())
        yield from (folder for folder in folders if _is_own_backup(folder, layout))


def _is_own_backup(folder: Path, layout: DataDir) -> bool:
    with suppress(*UNREADABLE), access_to(folder)():
        return folder.stat().st_uid in {0, layout.root.stat().st_uid} and is_backup_of(folder, layout)
    return False


def find_backup(lost: LostBlock, own: Reader, backups: Iterable[Path]) -> Path | None:
    """Return the one of `backups` that has the most of the final blocks which the store `own` has lost, if any has some.

    A backup that contradicts the store's checkpoint has blocks that were given up earlier. It counts only if it has `lost`.
    A backup never counts if the operator has refused the first block that it would bring back, with `db rollback --refuse`.
    """
    final = stored_number(own, CHECKPOINT_KEY)
    refused = operator_refusals(own)
    ranks: dict[Path, tuple[bool, int]] = {}
    for folder in backups:
        with suppress(*UNREADABLE), access_to(folder)(), reading_store(DataDir(root=folder).store) as saved:
            if saved.get(Table.META, NETWORK_KEY) != own.get(Table.META, NETWORK_KEY):
                continue
            heights = heights_missing(saved, own)
            if not heights or saved.get(Table.ACTIVE, height_key(heights[0])) in refused:
                continue
            if lost.is_in(saved) or final < heights[0] <= lost.height:
                ranks[folder] = lost.is_in(saved), heights[-1]
    return max(ranks, key=ranks.__getitem__, default=None)
