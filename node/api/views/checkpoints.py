"""Builds the JSON for checkpoints: the blocks that administrators have signed, and the registrations that wait for one."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.payloads import Checkpoint
from facechain.consensus.state import ENDORSEMENTS_PREFIX, OPEN_END, RoleEntry, role_key
from facechain.node.api.base.chain_snapshot import BlockCounts, ChainSnapshot, TipCache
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

OVERDUE_BLOCKS: Final = 12
"""A registration is overdue once this many blocks follow it. Witnesses need at most 11, under load at depth 6."""
OVERDUE_INTERVALS: Final = 4
"""It must also be this many block intervals old, because in a burst the blocks come faster than the votes."""
BURST_BLOCKS_MAX: Final = 64
"""No burst of a paced miner has more blocks, so beyond these the age does not matter."""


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


def overdue_view(snapshot: ChainSnapshot, status: JsonObject, cache: TipCache) -> JsonObject | None:
    """Return the `height` of the oldest overdue registration and the `blocks` that follow it, or None.

    This is the one rule behind `doctor`, the alert and the early warning of `--wait final`. It looks at the oldest
    registration above the checkpoint, so an idle chain is never overdue.

    `status` is the node's live status. A registration is also overdue if it cannot become final: the chain has
    stopped, or the node's own witness is needed and refuses.
    """
    if status["syncing"]:
        return None
    height = cache.get(snapshot.tip.hash, lambda: {"height": _oldest_registration(snapshot)})["height"]
    if height is None:
        return None
    blocks, age_ms = snapshot.height - height, status["now_ms"] - snapshot.header_at(height).header.time_ms
    is_old = age_ms >= OVERDUE_INTERVALS * snapshot.genesis.params.spacing_ms or blocks > BURST_BLOCKS_MAX
    is_refused = (status["witness"] or {}).get("state") == "refused"
    needs_all = snapshot.quorum >= len(snapshot.state.administrators())
    if (blocks >= OVERDUE_BLOCKS and is_old) or status["stale_tip"] or (is_refused and needs_all):
        return {"height": height, "blocks": blocks}
    return None


def _oldest_registration(snapshot: ChainSnapshot) -> int | None:
    """Return the height of the oldest block above the checkpoint that registers images."""
    checkpoint = snapshot.state.checkpoint()
    final = 0 if checkpoint is None else checkpoint[0]
    if snapshot.height - final <= REGISTRATION_BLOCKS_MAX:
        return min(recent_registrations(snapshot, final), default=None)
    return snapshot.catalogue.first_batch_above(snapshot.chain, final)
