"""Implements `db rollback`, which rewinds the active chain to a given height.

Each transaction disconnects a group of blocks, returns their statements to the stored mempool, and deletes
their headers, bodies and undo data. A crash between two groups leaves a valid chain with an intermediate tip.
The node later downloads the blocks again, unless the first was marked invalid.

Some statements are discarded so that the next block does not contain them again: those that the operator
names, and the administrators' decisions in a block that is marked invalid.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from facechain.consensus.block import SealedHeader
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.state import StateView
from facechain.consensus.statement import Statement
from facechain.node.chain.active_chain import GROUP_BLOCKS_MAX
from facechain.node.index.block_store import (
    delete_blocks,
    stored_block,
    write_disconnected,
    write_operator_refusal,
)
from facechain.node.index.chain_index import HEADER_FLAG_INVALID, ChainReader
from facechain.node.mempool.persistence import stored_statements
from facechain.node.repair_advice import DAMAGED_STORE, UNUSABLE_STORE
from facechain.node.store.interface import Reader, Store, Writer
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.meta_keys import (
    BASE_KEY,
    CHECKPOINT_KEY,
    CHECKPOINT_VOTES_KEY,
    PRUNED_KEY,
    stored_number,
)
from facechain.node.store.schema import Table, height_key

from .errors import MaintenanceRefused
from .lost_blocks import final_height
from .open_store import require_store
from .progress import Progress, silent

DECISIONS: Final = frozenset({Kind.ROLE_PROPOSAL, Kind.ROLE_APPROVAL, Kind.PROTOCOL_UPGRADE})
"""The kinds of statement with which administrators change roles or rules. A mistaken one can halt a chain.

If a rollback marks a block as invalid, such statements in it are discarded instead of returning to the
mempool.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rollback:
    """The result of a rollback."""

    height: int
    tip: bytes
    blocks: int
    statements: int
    """Number of statements that the rollback moved from the removed blocks back into the mempool."""
    dropped: tuple[bytes, ...] = ()
    """The sorted ids of the statements that the rollback discarded, instead of returning them to the mempool.

    The options `drop` and `refuse` of :func:`roll_back` select them.
    """
    refused: bytes | None = None
    """Hash of the block that the option `refuse` marked as invalid, or None if no block was marked."""


def roll_back(
    folder: Path,
    height: int,
    *,
    refuse: bool = False,
    force: bool = False,
    drop: Collection[bytes] = (),
    progress: Progress = silent,
) -> Rollback:
    """Remove the blocks above `height` from the store in `folder`, so that block `height` becomes the tip.

    `refuse` marks the first removed block as invalid, so that the node does not connect it again. Peers that
    have the block are not punished. `refuse` also discards that block's statements that change roles or
    protocol rules. `force` allows removing blocks that were accepted as final. `drop` lists the ids of
    statements to discard from the removed blocks or the mempool. Raises MaintenanceRefused or StoreError.
    """
    require_store(folder)
    with LmdbStore.open(folder) as store:
        with store.read() as reader:
            _check_height(reader, height, final_height(folder, reader), force=force)
        return roll_back_store(store, height, refuse=refuse, force=force, drop=drop, progress=progress)


def roll_back_store(
    store: Store,
    height: int,
    *,
    refuse: bool = False,
    force: bool = False,
    drop: Collection[bytes] = (),
    progress: Progress = silent,
) -> Rollback:
    """Make block `height` the tip of an open store. The options are those of :func:`roll_back`."""
    with store.read() as reader:
        top = reader.count(Table.ACTIVE) - 1
        _check_height(reader, height, stored_number(reader, CHECKPOINT_KEY), force=force)
        above = list(_off_chain(reader, height))
        dropped = _checked_ids(reader, range(height + 1, top + 1), drop)
        first = reader.get(Table.ACTIVE, height_key(height + 1)) if refuse else None
        if first is not None:
            dropped |= _decisions(reader, height + 1)
    store.transact(lambda writer: delete_blocks(writer, above))
    statements, refused = 0, height + 1 if refuse else None
    for current in range(top, height, -GROUP_BLOCKS_MAX):
        group = range(current, max(height, current - GROUP_BLOCKS_MAX), -1)
        statements += store.transact(partial(_disconnect, heights=group, refused=refused, dropped=dropped))
        progress("blocks", top - group.stop, top - height)
    # The stored mempool may have them too, either unconfirmed or recently confirmed.
    store.transact(lambda writer: _drop_rows(writer, dropped))
    if force:
        store.transact(_lower_checkpoint)
    with store.read() as reader:
        tip = ChainReader(reader).tip_hash()
    return Rollback(
        height=height,
        tip=tip,
        blocks=top - height,
        statements=statements,
        dropped=tuple(sorted(dropped)),
        refused=first,
    )


def _checked_ids(reader: Reader, heights: Iterable[int], wanted: Collection[bytes]) -> set[bytes]:
    """Check that each statement id in `wanted` is in the mempool or in a block at one of `heights`.

    Returns the ids as a set. Raises MaintenanceRefused if one is in neither.
    """
    missing = set(wanted)
    if missing:
        missing -= {item.id for _, item in stored_statements(reader)}
    for height in heights if missing else ():
        missing -= {item.id for item in _statements(reader, height)}
    if missing:
        raise MaintenanceRefused(
            "--drop lists statements that are neither in the removed blocks nor in the mempool: "
            f"{', '.join(sorted(item.hex() for item in missing))}"
        )
    return set(wanted)


def _decisions(reader: Reader, height: int) -> set[bytes]:
    return {item.id for item in _statements(reader, height) if item.kind in DECISIONS}


def _statements(reader: Reader, height: int) -> tuple[Statement, ...]:
    return stored_block(reader, reader.get(Table.ACTIVE, height_key(height)) or b"").body.statements


def _drop_rows(writer: Writer, dropped: Collection[bytes]) -> None:
    if dropped:
        for leaf in [leaf for leaf, item in stored_statements(writer) if item.id in dropped]:
            writer.delete(Table.MEMPOOL, leaf)


def _off_chain(reader: Reader, height: int) -> Iterator[bytes]:
    """Yield the hashes of the side-branch blocks above `height`, which a rollback to that height deletes.

    Invalid blocks directly above `height` are excluded, so that the node remembers not to accept them.
    """
    for key, row in reader.scan(Table.HEADERS):
        sealed = SealedHeader.decode(row[:-1])
        is_refusal = row[-1] == HEADER_FLAG_INVALID and sealed.height == height + 1
        is_active = reader.get(Table.ACTIVE, height_key(sealed.height)) == key
        if sealed.height > height and not is_refusal and not is_active:
            yield key


def lowest_target(reader: Reader) -> int:
    """Return the lowest height to which a store can be rolled back. Pruning and snapshots leave no undo data below it."""
    return max(stored_number(reader, PRUNED_KEY) - 1, stored_number(reader, BASE_KEY))


def _check_height(reader: Reader, height: int, checkpoint: int, *, force: bool) -> None:
    top = reader.count(Table.ACTIVE) - 1
    if not 0 <= height <= top:
        raise MaintenanceRefused(f"--to must be a height from 0 to {top}, not {height}")
    lowest = lowest_target(reader)
    if height < lowest:
        raise MaintenanceRefused(
            f"cannot roll back to {height}: this store has no undo data below height {lowest}",
            advice=UNUSABLE_STORE if stored_number(reader, PRUNED_KEY) else DAMAGED_STORE,
        )
    if height < checkpoint and not force:
        raise MaintenanceRefused(
            f"--to {height} is below the accepted checkpoint at height {checkpoint}",
            advice="add --force to roll back anyway",
        )


def _disconnect(writer: Writer, *, heights: range, refused: int | None, dropped: Collection[bytes]) -> int:
    statements = 0
    for height in heights:
        block = stored_block(writer, writer.get(Table.ACTIVE, height_key(height)) or b"")
        write_disconnected(writer, block)
        kept = [item for item in block.body.statements if item.id not in dropped]
        for statement in kept:
            writer.put(Table.MEMPOOL, statement.leaf, statement.encode())
        statements += len(kept)
        delete_blocks(writer, (block.hash,))
        if height == refused:
            write_operator_refusal(writer, block.sealed)
    if stored_number(writer, CHECKPOINT_KEY) >= heights[-1]:  # no node starts with a checkpoint above its tip
        _lower_checkpoint(writer)
    return statements


def _lower_checkpoint(writer: Writer) -> None:
    writer.delete(Table.META, CHECKPOINT_VOTES_KEY)
    accepted = StateView(writer).checkpoint()
    if accepted is None:
        writer.delete(Table.META, CHECKPOINT_KEY)
    else:
        writer.put(Table.META, CHECKPOINT_KEY, accepted[0].to_bytes(8, "big"))
