"""Reads from the active chain the votes with which administrators declare a block final (a checkpoint).

It also reads changes of the quorum, the number of administrators who must agree. The votes for a block are
recorded in later blocks. Few bodies have to be read to find them, because each block's undo data (its list of
state changes) shows whether it changed a vote count.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count

from ...consensus.base.hashing import HASH_BYTES
from ...consensus.enums_and_permissions import Kind
from ...consensus.payloads import Checkpoint, RoleProposal
from ...consensus.state import ENDORSEMENTS_PREFIX, ProposalEntry, endorsement_key, proposal_key
from ...consensus.statement import Statement
from ..store.schema import Table, prefix_stop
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
    for key, value in rows:
        at = len(start) + 8
        voters = frozenset(value[i : i + HASH_BYTES] for i in range(0, len(value), HASH_BYTES))
        yield int.from_bytes(key[len(start) : at], "big"), key[at:], voters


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
