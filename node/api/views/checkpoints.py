"""Builds the JSON for checkpoint votes: the blocks that administrators have signed, and who signed each."""

from collections.abc import Iterator, Sequence
from contextlib import suppress

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.payloads import Checkpoint
from facechain.consensus.state import ENDORSEMENTS_PREFIX, OPEN_END, RoleEntry, role_key
from facechain.node.api.base.chain_snapshot import BlockCounts, ChainSnapshot
from facechain.node.api.base.limits import ENDORSED_BLOCKS_MAX, REGISTRATION_BLOCKS_MAX, ROLE_ENTRIES_MAX
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.index.checkpoint_votes import changed_quorums
from facechain.node.index.removals import revocations_above
from facechain.node.index.stale_statements import StaleStatements
from facechain.node.proofs.checkpoint_chain import LinkProver
from facechain.node.store.schema import Table, prefix_stop

from .blocks import JsonObject
from .image_registrations import checkpoint_view

_HEIGHT_END = len(ENDORSEMENTS_PREFIX) + 8


def checkpoints_view(snapshot: ChainSnapshot, first: int | None = None, at: Sequence[int] = ()) -> JsonObject:
    """Return the JSON for the blocks that administrators have signed to make them final, highest first.

    Only blocks at height `first` or above are listed; the default is the height of the latest checkpoint.
    `at` lists further heights for which the caller wants this node's block hashes.
    """
    in_force = checkpoint_view(snapshot)
    final = 0 if in_force is None else in_force["height"]
    if first is None:
        first = final
    administrators = snapshot.state.administrators()
    votes = snapshot.chain.reader.scan(
        Table.PARAMETERS,
        start=ENDORSEMENTS_PREFIX + first.to_bytes(8, "big"),
        stop=prefix_stop(ENDORSEMENTS_PREFIX),
        reverse=True,
        limit=ENDORSED_BLOCKS_MAX + 1,
    )
    rows = list(votes)
    return {
        "height": snapshot.height,
        "quorum": snapshot.quorum,
        "checkpoint": in_force,
        "administrators": [key.hex() for key in administrators],
        "administrators_changed": _changes(snapshot),
        "registrations": recent_registrations(snapshot, final),
        **_removals_view(snapshot, final),
        "blocks": [
            {
                "height": int.from_bytes(key[len(ENDORSEMENTS_PREFIX) : _HEIGHT_END], "big"),
                "hash": key[_HEIGHT_END:].hex(),
                "approvals": [
                    value[start : start + HASH_BYTES].hex() for start in range(0, len(value), HASH_BYTES)
                ],
            }
            for key, value in rows[:ENDORSED_BLOCKS_MAX]
        ],
        "truncated": len(rows) > ENDORSED_BLOCKS_MAX,
        "chain": [
            {"height": height, "hash": snapshot.header_at(height).hash.hex()}
            for height in at
            if height <= snapshot.height
        ],
    }


def other_votes_view(snapshot: ChainSnapshot, chain: ActiveChain, stale: StaleStatements) -> list[str]:
    """Return the signed votes that this node has seen for blocks that its chain lacks, in hex and highest first.

    They come from stale blocks and from peers. A witness learns from them what its key has signed, even if it
    has lost its own record.
    """
    administrators, heights = snapshot.state.administrators(), {}
    for vote in (*chain.votes.known(), *stale.find(chain.tree, snapshot.chain)):
        with suppress(ConsensusError):
            block = Checkpoint.decode(vote.payload)
            if vote.author in administrators and snapshot.chain.block_hash(block.height) != block.block_hash:
                heights[vote.encode().hex()] = block.height
    return sorted(heights, key=lambda vote: -heights[vote])[:ENDORSED_BLOCKS_MAX]


def links_view(snapshot: ChainSnapshot, prover: LinkProver) -> JsonObject:
    """Return the JSON that says how far votes lead from the genesis, and which votes would lead further."""
    history, steps = prover.reach(snapshot.chain)
    height = steps[-1].height if steps else 0
    board = history.terms.board_after(height)
    return {
        "height": height,
        "count": len(steps),
        "administrators": sorted(key.hex() for key in board.keys),
        "quorum": board.needed(snapshot.genesis),
        "missing": [
            {"height": at, "administrators": sorted(key.hex() for key in keys), "needed": needed}
            for at, keys, needed in history.missing_votes(snapshot.genesis, height)
        ],
    }


def recent_registrations(snapshot: ChainSnapshot, final: int) -> list[int]:
    """Return the heights of the recent blocks above the checkpoint that register images, ascending."""
    return [at for at, counts in _recent_blocks(snapshot, final) if counts.images]


def _removals_view(snapshot: ChainSnapshot, final: int) -> JsonObject:
    """Return the JSON fields for what was taken back above the checkpoint."""
    revocations = list(revocations_above(snapshot.chain.reader, final))
    heights = {at for at, counts in _recent_blocks(snapshot, final) if counts.removals}
    disputes = {(at, item.subject) for at, item in revocations if item.suspect_since is not None}
    return {
        "removals": sorted(heights.union(at for at, _ in revocations)),
        "disputes": [{"height": at, "key": key.hex()} for at, key in sorted(disputes)],
    }


def _recent_blocks(snapshot: ChainSnapshot, final: int) -> Iterator[tuple[int, BlockCounts]]:
    for at in range(max(final, snapshot.height - REGISTRATION_BLOCKS_MAX) + 1, snapshot.height + 1):
        if (counts := snapshot.counts.get(snapshot.chain, snapshot.chain.block_hash(at) or b"")) is not None:
            yield at, counts


def _changes(snapshot: ChainSnapshot) -> list[int]:
    """Return the heights of the blocks that changed the set of administrators or the quorum, ascending."""
    start = role_key(Role.ADMIN, b"")
    rows = snapshot.chain.reader.scan(
        Table.ROLES, start=start, stop=prefix_stop(start), limit=ROLE_ENTRIES_MAX
    )
    bounds = {
        bound for _, value in rows for interval in RoleEntry.decode(value).intervals for bound in interval
    }
    # A change takes effect one block later. Roles that start at block 1 come from the genesis.
    changes = {bound - 1 for bound in bounds if 1 < bound < OPEN_END}
    return sorted(changes | changed_quorums(snapshot.chain).keys())
