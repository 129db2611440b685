"""Reads from the active chain the votes with which administrators declare a block final (a checkpoint).

It also reads changes of the quorum, the number of administrators who must agree. The votes for a block are
recorded in later blocks. Few bodies have to be read to find them, because each block's undo data (its list of
state changes) shows whether it changed a vote count.
"""

from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import count

from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Checkpoint, RoleProposal
from facechain.consensus.state import ENDORSEMENTS_PREFIX, ProposalEntry, endorsement_key, proposal_key
from facechain.consensus.statement import Statement
from facechain.node.store.schema import Table, prefix_stop

from .chain_index import ChainReader

Endorsed = tuple[int, bytes, frozenset[bytes]]
"""Height and hash of a block, and the administrators who voted for it as a checkpoint."""


def voted_blocks(chain: ChainReader, *, newest: int | None = None) -> Iterator[Endorsed]:
    """Yield the blocks that administrators voted for as checkpoints, lowest first.

    If `newest` is given, yield only that many of the highest blocks, highest first.
    """
    start = ENDORSEMENTS_PREFIX
    rows = chain.reader.scan(
        Table.PARAMETERS, start=start, stop=prefix_stop(start), reverse=newest is not None, limit=newest
    )
    return (_endorsed(key, value) for key, value in rows)


def voted_in(chain: ChainReader, heights: Iterable[int]) -> Iterator[Endorsed]:
    """Yield the block of each vote that the blocks at `heights` contain, with all the voters that it has by now."""
    for height in heights:
        for item in chain.statements_at(height):
            if item is not None and item.kind is Kind.CHECKPOINT:
                vote = Checkpoint.decode(item.payload)
                key = endorsement_key(vote.height, vote.block_hash)
                yield _endorsed(key, chain.reader.get(Table.PARAMETERS, key) or b"")


def _endorsed(key: bytes, value: bytes) -> Endorsed:
    return (
        int.from_bytes(key[len(ENDORSEMENTS_PREFIX) : -HASH_BYTES], "big"),
        key[-HASH_BYTES:],
        _voters(value),
    )


@lru_cache(maxsize=256)  # the same few administrators vote for years
def _voters(value: bytes) -> frozenset[bytes]:
    return frozenset(value[start : start + HASH_BYTES] for start in range(0, len(value), HASH_BYTES))


def votes_above(chain: ChainReader, height: int, block_hash: bytes) -> Iterator[tuple[Statement, ...]]:
    """Yield the administrators' votes for making the block `block_hash` at `height` a checkpoint.

    Each later block yields one tuple of the votes that it contains, which is often empty. The search stops at
    the tip, or at the first block whose list of state changes (undo data) is not stored.
    """
    entry = endorsement_key(height, block_hash)
    payload = Checkpoint(height=height, block_hash=block_hash).encode()
    for above in count(height + 1):
        holder = chain.block_hash(above)
        undo = None if holder is None else chain.reader.get(Table.UNDO, holder)
        if undo is None:
            return
        if entry not in undo:  # the block did not change the tally, so it contains no vote
            yield ()
            continue
        yield tuple(
            item
            for item in chain.statements_at(above)
            if item is not None and item.kind is Kind.CHECKPOINT and item.payload == payload
        )


def changed_quorums(chain: ChainReader) -> dict[int, int]:
    """Return each change to the number of administrators who must agree, as {height it took effect: number}."""
    start = proposal_key(b"")
    rows = chain.reader.scan(Table.ROLES, start=start, stop=prefix_stop(start))
    entries = (ProposalEntry.decode(value) for _, value in rows)
    decided = ((item.effective_height, RoleProposal.decode(item.payload).quorum) for item in entries)
    return {height: quorum for height, quorum in decided if height and quorum is not None}
