"""Checks at start-up that the stored chain is consistent, before anything is built on it.

The check takes a second at 100,000 blocks. It covers the tip's state root, the bodies and undo data of the
last blocks, and the saved heights of the checkpoint, of pruning and of an imported snapshot. The module
`header_load` checks the headers. Nothing is repaired. `facechain db verify` checks the rest: older bodies,
the inner nodes of the state trees, and the indexes.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.base.kv import Delta, MissingNode
from facechain.consensus.block import Body
from facechain.consensus.chain import HeaderNode
from facechain.consensus.params import Genesis
from facechain.consensus.state import StateView, state_root, sub_roots
from facechain.node.index.chain_index import BODY_DECODE_BYTES_MAX, TIP_KEY, ChainReader
from facechain.node.index.pruned_body import PrunedBody
from facechain.node.repair_advice import DAMAGED_STORE
from facechain.node.store.errors import INTACT, NOTHING, StoreError, describe_damage
from facechain.node.store.interface import Reader
from facechain.node.store.schema import Table

CHECKED_BLOCKS: Final = 32
"""At start-up, the node checks the bodies and undo data of this many of the newest blocks.

A crash or an incomplete copy of the database damages these blocks first.
"""

CHECKED_BODY_BYTES: Final = 16 * 2**20
"""The start-up check stops reading block bodies after this many bytes, so that the node starts quickly."""

_HEIGHT_BYTES: Final = 8


class StoredChainCorrupt(StoreError):
    """The stored chain is inconsistent, so a node must not run on it."""

    code = "store-damaged"
    exit_code = ExitCode.FAILED

    def __init__(self, place: str, *, expected: object, got: object) -> None:
        super().__init__(describe_damage(place, expected, got), advice=DAMAGED_STORE)


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredHeights:
    """Three block heights from the database: of the last checkpoint, of pruning, and of an imported snapshot.

    Each is 0 if the database has no such value.
    """

    checkpoint: int
    """Height of the highest block that this node has ever accepted as final (a checkpoint)."""
    pruned_below: int
    """Bodies of blocks below this height were pruned."""
    base: int
    """The height at which this node started from a snapshot file, or 0. Blocks up to it cannot be undone."""


@contextmanager
def corrupt_on_error(place: str) -> Iterator[None]:
    """Convert decoding and state-tree errors in the `with` block into `StoredChainCorrupt`.

    `place` names the stored item that is being read, for the error message.
    """
    try:
        yield
    except (ConsensusError, MissingNode, ValueError) as error:
        raise StoredChainCorrupt(place, expected=INTACT, got=error) from error


def read_stored_height(reader: Reader, key: bytes, *, highest: int) -> int:
    """Return the block height saved under `key` in the store's metadata, or 0 if there is none.

    Raises StoredChainCorrupt if the value is malformed or above `highest`.
    """
    value = reader.get(Table.META, key)
    height = int.from_bytes(value or b"", "big")
    if value is not None and (len(value) != _HEIGHT_BYTES or height > highest):
        raise StoredChainCorrupt(
            f"the store's entry '{key.decode()}'", expected=f"a height up to {highest}", got=value.hex()
        )
    return height


def check_genesis(stored: bytes | None, network_id: bytes) -> None:
    """Raise StoredChainCorrupt unless the genesis saved in the store is that of the network `network_id`."""
    with corrupt_on_error("the store's entry 'genesis'"):
        found = Genesis.decode(stored or b"").network_id
    if found != network_id:
        raise StoredChainCorrupt(
            "the store's entry 'genesis'", expected=f"network {network_id.hex()}", got=found.hex()
        )


def check_tip(reader: Reader, active: Sequence[HeaderNode], marks: StoredHeights) -> None:
    """Check at start-up that the stored tip, ledger state and newest blocks agree with the loaded headers.

    `active` lists the headers of the active chain by height.

    Raises:
        StoredChainCorrupt: names the first damaged item.
    """
    chain, tip = ChainReader(reader), active[-1]
    if chain.tip_hash() != tip.hash:
        got = chain.tip_hash().hex() or NOTHING
        raise StoredChainCorrupt(f"the store's entry '{TIP_KEY.decode()}'", expected=tip.hash.hex(), got=got)
    _check_state(reader, active, marks)
    _check_counts(reader, tip.height, marks)
    size = 0
    for node in reversed(active[-CHECKED_BLOCKS:]):
        size += _check_block(chain, node, marks)
        if size > CHECKED_BODY_BYTES:
            return


def _check_state(reader: Reader, active: Sequence[HeaderNode], marks: StoredHeights) -> None:
    tip = active[-1]
    sealed = ChainReader(reader).sealed_header(tip.hash)
    wanted = b"" if sealed is None else sealed.header.state_root
    with corrupt_on_error(f"state at height {tip.height}"):
        found = state_root(sub_roots(reader))
        checkpoint = StateView(reader).checkpoint()
    if found != wanted:
        raise StoredChainCorrupt(
            f"state at height {tip.height}",
            expected=f"the header's state root {wanted.hex()}",
            got=found.hex(),
        )
    if checkpoint is None:
        return
    height, block_hash = checkpoint
    if height > tip.height or active[height].hash != block_hash or marks.checkpoint < height:
        raise StoredChainCorrupt(
            "checkpoint in force",
            expected=f"block {block_hash.hex()} at height {height}",
            got=f"a chain of height {tip.height} with a checkpoint at {marks.checkpoint}",
        )


def _check_counts(reader: Reader, height: int, marks: StoredHeights) -> None:
    """Check that the tables of undo data and of pruned bodies have as many rows as the chain's height implies.

    Each table has one row for every block that it covers, so counting the rows detects a loss without reading
    them.
    """
    undo = height - marks.base + (marks.base == 0)
    dropped = max(marks.pruned_below - 1, 0)
    for table, wanted in ((Table.UNDO, undo), (Table.PRUNED, dropped)):
        found = reader.count(table)
        if found != wanted:
            raise StoredChainCorrupt(f"table '{table}'", expected=f"{wanted} rows", got=found)


def _check_block(chain: ChainReader, node: HeaderNode, marks: StoredHeights) -> int:
    """Check that a block's stored body matches its header, and that its undo data decodes. Return the body's size."""
    place = f"block {node.hash.hex()} at height {node.height}"
    sealed = chain.sealed_header(node.hash)
    dropped = 0 < node.height < marks.pruned_below
    data = chain.reader.get(Table.PRUNED if dropped else Table.BODIES, node.hash)
    if data is None or sealed is None:
        raise StoredChainCorrupt(f"the body of {place}", expected="a body", got=NOTHING)
    with corrupt_on_error(f"the body of {place}"):
        body = PrunedBody.decode(data) if dropped else Body.decode(data, max_bytes=BODY_DECODE_BYTES_MAX)
    if body.root() != sealed.header.body_root:
        raise StoredChainCorrupt(
            f"the body of {place}",
            expected=f"body root {sealed.header.body_root.hex()}",
            got=body.root().hex(),
        )
    if node.height > marks.base or marks.base == 0:
        undo = chain.reader.get(Table.UNDO, node.hash)
        if undo is None:
            raise StoredChainCorrupt(f"the undo data of {place}", expected="a row", got=NOTHING)
        with corrupt_on_error(f"the undo data of {place}"):
            Delta.decode(undo)
    return len(data)
