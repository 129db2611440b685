"""Reads a store for the repairs that drop blocks, and counts and keeps the blocks that they are about to drop."""

import shutil
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Final

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.kv import MissingNode
from facechain.consensus.base.steps import Step
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.params import Genesis
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.final_block import FinalBlockRecord
from facechain.node.index.chain_index import TIP_KEY, ChainReader
from facechain.node.repair_advice import Notice, command_in
from facechain.node.store.errors import StoreError
from facechain.node.store.interface import Reader
from facechain.node.store.lmdb_file_check import DATA_NAME
from facechain.node.store.memory import MemoryStore
from facechain.node.store.meta_keys import NETWORK_KEY
from facechain.node.store.schema import OLDEST_SCHEMA, Table, height_key
from facechain.system.data_dir import PRIVATE_MODE, DataDir
from facechain.system.files.atomic_write import Durability, sync_folder, write_file
from facechain.system.files.synced import make_folders

from .errors import MaintenanceRefused
from .open_store import ReadOnlyStore

FORMER_FOLDER: Final = "former"
"""The folder for replaced stores. It is inside `store/`, which is private, on the same disk, and in no backup."""
UNREADABLE: Final = (
    MaintenanceRefused,
    StoreError,
    ConsensusError,
    MissingNode,
    ValueError,
    OverflowError,
    OSError,
)
"""What reading a damaged store can raise."""


@contextmanager
def reading_store(folder: Path) -> Iterator[Reader]:
    """Yield a snapshot of a store of any release, also while its node runs."""
    with ReadOnlyStore.open(folder, oldest=OLDEST_SCHEMA) as store, store.read() as reader:
        yield reader


def record_of(layout: DataDir, reader: Reader) -> FinalBlockRecord:
    """Return a data directory's record for the network of a store."""
    return FinalBlockRecord(layout, reader.get(Table.META, NETWORK_KEY) or b"")


def final_height(folder: Path, reader: Reader) -> int:
    """Return the height up to which the store in `folder` is final."""
    return record_of(DataDir(root=folder.parent), reader).height_in(reader)


@contextmanager
def empty_chain(genesis: Genesis) -> Iterator[Reader]:
    """Yield the store that a node would begin if it has none. It has only the genesis, and exists only in memory."""
    with MemoryStore() as empty:
        ActiveChain.open(empty, genesis)
        with empty.read() as reader:
            yield reader


def stop_waiting(layout: DataDir) -> None:
    """Let a stopped node go on without the final blocks that its store lacks. Its votes still bind their keys."""
    keep_uploads(layout)
    with reading_store(layout.store) as reader:
        record = record_of(layout, reader)
        if record.lost_in(reader) is not None:
            record.reset(reader)


@dataclass(frozen=True, slots=True, kw_only=True)
class DroppedBlocks:
    """The blocks of a store that its replacement lacks."""

    heights: range
    final: int
    sets: int
    withdrawals: int
    erasures: int
    unreadable: int

    def __str__(self) -> str:
        unknown = f"; unreadable blocks, whose contents are not counted: {self.unreadable:,}"
        return (
            f"the chain from height {self.heights[0]} on (blocks: {len(self.heights):,}, final blocks: {self.final:,}, "
            f"data sets: {self.sets:,}, withdrawals: {self.withdrawals:,}, erasures: {self.erasures:,}"
            f"{unknown if self.unreadable else ''})"
        )


BeforeDrop = Callable[[DroppedBlocks], object]
"""Called before a repair drops final blocks. If it raises, nothing is changed."""


def heights_missing(old: Reader, new: Reader) -> range:
    """Return the heights of the active blocks of `old` that `new` lacks. Single rows of `old` may be damaged."""
    top = old.count(Table.ACTIVE) - 1
    with suppress(ConsensusError):
        tip_hash = old.get(Table.META, TIP_KEY)
        tip = ChainReader(old).sealed_header(tip_hash) if tip_hash else None
        if tip is not None and tip.hash == tip_hash:
            if new.get(Table.ACTIVE, height_key(tip.height)) == tip.hash:
                return range(0)
            top = tip.height
    shared = min(top, new.count(Table.ACTIVE) - 1)
    while shared > 0 and old.get(Table.ACTIVE, height_key(shared)) != new.get(
        Table.ACTIVE, height_key(shared)
    ):
        shared -= 1
    return range(shared + 1, top + 1)


def count_dropped(folder: Path, old: Reader, new: Reader) -> DroppedBlocks | None:
    """Count what replacing the store `old`, which is in `folder`, with `new` would drop. Return None if that is no block."""
    if not (heights := heights_missing(old, new)):
        return None
    chain, found = ChainReader(old), Counter[str]()
    for height in heights:
        try:
            found["sets"] += sum(not batch.part_index for _, batch, _ in chain.batches_at(height))
            for item in filter(None, chain.statements_at(height)):
                found["withdrawals"] += item.kind is Kind.RETRACT
                found["erasures"] += item.kind is Kind.CANCEL and bool(Erasure.read(item.decode_payload()))
        except UNREADABLE:
            found["unreadable"] += 1
    final = min(final_height(folder, old), heights[-1])
    return DroppedBlocks(
        heights=heights,
        final=len(range(heights[0], final + 1)),
        sets=found["sets"],
        withdrawals=found["withdrawals"],
        erasures=found["erasures"],
        unreadable=found["unreadable"],
    )


def keep_uploads(layout: DataDir) -> None:
    """Keep the node from sweeping away the files of lost batches for a while, because they may be the only copy."""
    write_file(layout.last_restore_file, b"", mode=0o600, durability=Durability.NAME)


def keep_former_store(folder: Path) -> Path:
    """Keep the data file of the store in `folder`, which is about to be replaced. This needs no free space.

    Return a folder that `db restore` takes like a backup. The caller must hold the store's lock.
    """
    data, parent = folder / DATA_NAME, folder / FORMER_FOLDER
    for earlier in list(parent.glob(f"*/store/{DATA_NAME}")):
        if earlier.samefile(data):  # that repair was interrupted before it replaced the file
            shutil.rmtree(earlier.parents[1])
    names = (parent / f"{time.strftime('%Y-%m-%d')}-{number}" for number in count(1))
    former = DataDir(root=next(path for path in names if not path.exists()))
    make_folders(former.store, mode=PRIVATE_MODE)
    try:
        (former.store / DATA_NAME).hardlink_to(data)
    except OSError:  # the file system has no hard links
        data.rename(former.store / DATA_NAME)
    sync_folder(former.store)
    return former.root


def describe_former_store(former: Path) -> Notice:
    """Return the warning that says where a replaced store is, and how to have it back."""
    command = command_in(former.parents[2], "db", "restore", str(former), "--replace")
    return Notice(
        f"the former store is kept in {former} until you delete it, and is not included in backups",
        Step("if it is readable and you want it back, run ", command),
    )
