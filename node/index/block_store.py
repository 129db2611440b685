"""Writes and reads the stored form of blocks: headers, bodies, state changes and undo data.

Every function works inside the caller's transaction, and assumes that the block has been validated as needed.
"""

from collections.abc import Iterable, Sequence
from itertools import groupby
from operator import attrgetter

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.kv import Delta
from facechain.consensus.block import Block, SealedHeader
from facechain.consensus.state_transition import CheckedStatement
from facechain.node.store.interface import Reader, Writer
from facechain.node.store.meta_keys import REFUSED_PREFIX
from facechain.node.store.schema import Table, height_key

from .chain_index import (
    HEADER_FLAG_BODY,
    HEADER_FLAG_INVALID,
    TIP_KEY,
    ChainReader,
    delete_index,
    write_index,
)
from .errors import StoreDamaged


def write_connected(writer: Writer, block: Block, delta: Delta, checked: Sequence[CheckedStatement]) -> None:
    """Make a validated block the store's tip, by writing its state changes, undo data and index rows.

    The block's header and body are written separately, by :func:`write_header_and_body`.
    """
    apply_delta(writer, delta)
    writer.put(Table.UNDO, block.hash, delta.encode())
    write_index(writer, block.header.height, block.hash, checked)
    writer.put(Table.META, TIP_KEY, block.hash)


def write_disconnected(writer: Writer, block: Block) -> None:
    """Undo :func:`write_connected` for the tip block, keeping its header and body. Raises StoreDamaged."""
    undo = writer.get(Table.UNDO, block.hash)
    if undo is None:
        raise StoreDamaged(block.hash, "undo data")
    apply_delta(writer, Delta.decode(undo).inverse())
    checked = [CheckedStatement(statement, statement.decode_payload()) for statement in block.body.statements]
    delete_index(writer, block.header.height, block.hash, checked)
    writer.delete(Table.UNDO, block.hash)
    writer.put(Table.META, TIP_KEY, block.header.previous)


def write_header_and_body(writer: Writer, block: Block) -> None:
    """Write header and body of a block that may be connected later."""
    writer.put(Table.HEADERS, block.hash, block.sealed.encode() + bytes([HEADER_FLAG_BODY]))
    writer.put(Table.BODIES, block.hash, block.body.encode())


def write_header(writer: Writer, sealed: SealedHeader) -> None:
    """Store a header without its body, so that its stored descendants still link to the chain after a restart."""
    writer.put(Table.HEADERS, sealed.hash, sealed.encode() + bytes([0]))


def write_refused(writer: Writer, block_hash: bytes, sealed: SealedHeader | None) -> None:
    """Mark a block as invalid in the store, and delete its body.

    The mark is a flag on the stored header. `sealed` supplies that header, and may be None if the store
    already has it. Without a header from either source, nothing is marked.
    """
    row = (writer.get(Table.HEADERS, block_hash) or b"")[:-1] if sealed is None else sealed.encode()
    if row:
        writer.put(Table.HEADERS, block_hash, row + bytes([HEADER_FLAG_INVALID]))
    writer.delete(Table.BODIES, block_hash)


def write_operator_refusal(writer: Writer, sealed: SealedHeader) -> None:
    """Mark a block as invalid, and record that this was the operator's decision and not the result of a rule."""
    write_refused(writer, sealed.hash, sealed)
    writer.put(Table.META, REFUSED_PREFIX + sealed.hash, height_key(sealed.height))


def operator_refusals(reader: Reader) -> frozenset[bytes]:
    """Return the hashes of the blocks that the operator refused.

    A rollback to a lower height deletes such a block's header, which ends the refusal.
    """
    rows = reader.scan(Table.META, start=REFUSED_PREFIX)
    named = [key.removeprefix(REFUSED_PREFIX) for key, _ in rows if key.startswith(REFUSED_PREFIX)]
    flag = bytes([HEADER_FLAG_INVALID])
    return frozenset(item for item in named if (reader.get(Table.HEADERS, item) or b"").endswith(flag))


def delete_blocks(writer: Writer, hashes: Iterable[bytes]) -> None:
    """Delete the headers and bodies of the blocks with these hashes, which must not be on the active chain."""
    for block_hash in hashes:
        writer.delete(Table.HEADERS, block_hash)
        writer.delete(Table.BODIES, block_hash)


def apply_delta(writer: Writer, delta: Delta) -> None:
    """Write the changes of a block to the state."""
    for bucket, changes in groupby(delta, key=attrgetter("bucket")):
        kept: list[tuple[bytes, bytes]] = []
        for change in changes:
            if change.new is None:
                writer.delete(bucket, change.key)
            else:
                kept.append((change.key, change.new))
        writer.put_many(bucket, kept)


def stored_block(reader: Reader, block_hash: bytes) -> Block:
    """Load a block from the store. Raises StoreDamaged if it is missing or cannot be decoded."""
    chain = ChainReader(reader)
    try:
        sealed, body = chain.sealed_header(block_hash), chain.body(block_hash)
    except ConsensusError as error:
        raise StoreDamaged(block_hash, "header or body", error.diagnostics()) from error
    if sealed is None or body is None:
        raise StoreDamaged(block_hash, "header or body")
    return Block(sealed, body)
