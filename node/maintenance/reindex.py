"""Implements `db reindex`, which rebuilds the state, undo data and indexes from the stored headers and bodies.

Every block is validated again into a new data file, which then replaces the old one atomically. Blocks that
are unreadable or invalid are left out and reported, and the node downloads them again from its peers. The old file
is then kept, because a single server has no peer to ask.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.steps import Plan
from facechain.consensus.block import Block, Body, SealedHeader
from facechain.consensus.params import Genesis
from facechain.consensus.state_transition import genesis_block
from facechain.consensus.statement import Statement
from facechain.consensus.validation import check_payload_hash
from facechain.node.base.sqlite_files import delete_database
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.index.block_store import operator_refusals, write_operator_refusal, write_refused
from facechain.node.index.chain_index import (
    BODY_DECODE_BYTES_MAX,
    HEADER_FLAG_BODY,
    HEADER_FLAG_INVALID,
    TIP_KEY,
)
from facechain.node.repair_advice import UNUSABLE_STORE
from facechain.node.store.catch_up_marker import mark_behind
from facechain.node.store.errors import StoreCorrupt
from facechain.node.store.interface import Reader, Writer
from facechain.node.store.lmdb_file_check import DATA_NAME, check_pages
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.meta_keys import (
    CHECKPOINT_KEY,
    CHECKPOINT_VOTES_KEY,
    GENESIS_KEY,
    NETWORK_KEY,
    PRUNED_KEY,
    stored_number,
)
from facechain.node.store.schema import Table, height_key
from facechain.system.data_dir import CATALOGUE_FILE, DataDir

from .errors import MaintenanceRefused
from .lost_blocks import (
    UNREADABLE,
    BeforeDrop,
    DroppedBlocks,
    count_dropped,
    keep_former_store,
    reading_store,
    record_of,
    stop_waiting,
)
from .open_store import exclusive_access
from .progress import STEP_ROWS, Progress, silent
from .protocol_versions import check_known_versions
from .replace_data_file import new_file

NAMED_MAX: Final = 20
"""Maximum number of unreadable or invalid items that the report of `db reindex` lists individually."""


@dataclass(slots=True)
class Reindexed:
    """The result of a reindex: the new tip, and the items that had to be left out."""

    height: int = 0
    tip: bytes = b""
    side_blocks: int = 0
    left_out: int = 0
    named: list[str] = field(default_factory=list)
    """For the first few items that could not be copied to the new store, a line that says which and why."""
    former_store: Path | None = None
    """Where the old store is kept, if anything was left out."""

    def leave_out(self, what: str, error: object) -> None:
        """Record that an item was not copied to the new store, and why."""
        self.left_out += 1
        if len(self.named) < NAMED_MAX:
            self.named.append(f"{what}: {error}")


@dataclass(frozen=True, slots=True)
class _OldHeaders:
    """The block headers of the database that is being rebuilt, in three groups.

    `path` is the active chain, `side` has the side branches, and `refused` has the invalid blocks.
    """

    path: list[SealedHeader]
    side: list[SealedHeader]
    refused: list[SealedHeader]


def reindex_node(
    layout: DataDir,
    progress: Progress,
    *,
    force: bool,
    has_peers: Callable[[], bool],
    before_drop: BeforeDrop,
) -> Reindexed:
    """Rebuild a node's store. Final blocks are dropped only if a peer can bring them back, or with `force`.

    After `force`, the node does not wait for them, nor for its peers. The errors are those of `reindex`.
    """

    def check(dropped: DroppedBlocks) -> None:
        if not force and not has_peers():
            raise MaintenanceRefused(
                "nothing was changed, because this node has no configured peers, and a reindex would drop "
                f"{dropped}",
                advice=Plan(
                    UNUSABLE_STORE,
                    f"as a last resort, if no backup reaches block {dropped.heights[0]}, add --force to "
                    "drop the blocks",
                ),
            )
        before_drop(dropped)
        with suppress(*UNREADABLE), reading_store(layout.store) as old:
            record_of(layout, old).advance(old)  # the directory may have no record yet

    done = reindex(layout.store, progress, before_drop=check, waits_for_peers=not force)
    if force:
        stop_waiting(layout)
    return done


def reindex(
    folder: Path,
    progress: Progress = silent,
    *,
    before_drop: BeforeDrop = lambda _: None,
    waits_for_peers: bool = True,
) -> Reindexed:
    """Rebuild the store in `folder`.

    If blocks are dropped, `waits_for_peers` makes the node catch up before it mines or deletes files, as after a restore.

    Raises StoreLocked, StoreCorrupt (unreadable pages), MaintenanceRefused (no store, pruned, no disk space),
    NewerReleaseNeeded or StoreError. The old file is then unchanged.
    """
    with exclusive_access(folder):
        check_pages(folder)
        with reading_store(folder) as reader:
            check_known_versions(reader, folder)
        with new_file(folder) as work:
            with reading_store(folder) as reader, LmdbStore.open(work) as target:
                done = _rebuild(folder, reader, target, progress)
                with target.read() as rebuilt:
                    dropped = count_dropped(folder, reader, rebuilt)
            if dropped and dropped.final:
                before_drop(dropped)
            delete_database(folder / CATALOGUE_FILE)
            if dropped and waits_for_peers:
                mark_behind(folder)
            if dropped or done.left_out:
                done.former_store = keep_former_store(folder)
        return done


def _rebuild(folder: Path, reader: Reader, target: LmdbStore, progress: Progress) -> Reindexed:
    if reader.get(Table.META, PRUNED_KEY):
        raise MaintenanceRefused(
            "a pruned store cannot be reindexed, because block bodies are missing", advice=UNUSABLE_STORE
        )
    try:
        genesis = Genesis.decode(reader.get(Table.META, GENESIS_KEY) or b"")
    except ConsensusError as error:
        raise StoreCorrupt(folder / DATA_NAME, expected="a genesis", got=str(error)) from error
    block_zero = genesis_block(genesis)[0].hash
    if reader.get(Table.META, NETWORK_KEY) != genesis.network_id and not reader.get(
        Table.HEADERS, block_zero
    ):
        raise StoreCorrupt(folder / DATA_NAME, expected="its genesis", got="that of another network")
    done = Reindexed()
    stored = _read_headers(reader, done)
    chain = ActiveChain.open(target, genesis)
    total = len(stored.path)
    for number, sealed in enumerate(stored.path, start=1):
        _add_block(chain, reader, sealed, done)
        if number % STEP_ROWS == 0:
            _advance(chain, done)
            progress("blocks", number, total)
    _advance(chain, done)
    progress("blocks", total, total)
    # Side branches are stored but not connected: the node chooses between them under its own limits.
    for sealed in stored.side:
        done.side_blocks += _add_block(chain, reader, sealed, done)
    target.transact(chain.flush_pending)
    chain.forget_flushed()
    done.height, done.tip = chain.tree.tip.height, chain.tree.tip.hash
    target.transact(lambda writer: _copy_rest(reader, writer, stored.refused, chain.checkpoint_height, done))
    return done


def _read_headers(reader: Reader, done: Reindexed) -> _OldHeaders:
    headers: dict[bytes, SealedHeader] = {}
    refused = []
    for key, row in reader.scan(Table.HEADERS):
        try:
            sealed = SealedHeader.decode(row[:-1])
        except ConsensusError as error:
            done.leave_out(f"header row {key.hex()}", error)
            continue
        if sealed.hash != key:
            done.leave_out(f"header row {key.hex()}", f"its hash is {sealed.hash.hex()}")
        elif row[-1] == HEADER_FLAG_INVALID:
            refused.append(sealed)
        elif row[-1] == HEADER_FLAG_BODY:
            headers[key] = sealed
    path: list[SealedHeader] = []
    item = headers.get(reader.get(Table.META, TIP_KEY) or b"")
    while item is not None and item.height > 0:
        path.append(item)
        item = headers.get(item.header.previous)
    path.reverse()
    on_path = {sealed.hash for sealed in path}
    side = [sealed for key, sealed in headers.items() if key not in on_path and sealed.height > 0]
    side.sort(key=lambda sealed: sealed.height)
    if not path or path[0].height != 1:
        # The chain to the tip is broken, so add all readable blocks in order of height.
        path, side = sorted([*path, *side], key=lambda sealed: sealed.height), []
    return _OldHeaders(path, side, refused)


def _add_block(chain: ActiveChain, reader: Reader, sealed: SealedHeader, done: Reindexed) -> bool:
    """Add a block from the old store to the new chain, and return whether it was accepted."""
    try:
        chain.accept_header(sealed, now_ms=sealed.header.time_ms)
        data = reader.get(Table.BODIES, sealed.hash) or b""
        block = Block(sealed, Body.decode(data, max_bytes=BODY_DECODE_BYTES_MAX))
        chain.check_new_body(block)
    except ConsensusError as error:
        done.leave_out(f"block {sealed.hash.hex()} at height {sealed.height}", error)
        return False
    chain.accept_body(block)
    return True


def _advance(chain: ActiveChain, done: Reindexed) -> None:
    for block_hash, error in chain.advance().refused:
        done.leave_out(f"block {block_hash.hex()}", error)


def _copy_rest(
    reader: Reader, writer: Writer, refused: list[SealedHeader], checkpoint: int, done: Reindexed
) -> None:
    """Copy to the new store what cannot be rebuilt from blocks.

    That is the headers of invalid blocks, the mempool, the peers, the bans and the highest checkpoint's
    height and votes. The height is left out if the rebuilt chain has another block there.
    """
    by_operator = operator_refusals(reader)
    for sealed in refused:
        if sealed.hash in by_operator:
            write_operator_refusal(writer, sealed)
        else:
            write_refused(writer, sealed.hash, sealed)
    for leaf, data in reader.scan(Table.MEMPOOL):
        try:
            statement = Statement.decode(data)
            check_payload_hash(statement)
        except ConsensusError as error:
            done.leave_out(f"acknowledged statement {leaf.hex()}", error)
            continue
        writer.put(Table.MEMPOOL, statement.leaf, data)
    for table in (Table.PEERS, Table.BANS):
        writer.put_many(table, reader.scan(table))
    remembered = stored_number(reader, CHECKPOINT_KEY)
    is_same_block = len({side.get(Table.ACTIVE, height_key(remembered)) for side in (reader, writer)}) == 1
    if checkpoint < remembered <= done.height and is_same_block:
        writer.put(Table.META, CHECKPOINT_KEY, remembered.to_bytes(8, "big"))
    if (votes := reader.get(Table.META, CHECKPOINT_VOTES_KEY)) is not None:
        writer.put(Table.META, CHECKPOINT_VOTES_KEY, votes)
