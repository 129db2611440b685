"""Decides whether a registration has waited too long for a checkpoint.

This is the one rule behind `doctor`, the alert and the early warning of `--wait final`. It looks at the oldest
registration above the checkpoint, so an idle chain is never overdue.
"""

from typing import Final

from facechain.node.api.base.chain_snapshot import ChainSnapshot, TipCache
from facechain.node.api.base.limits import REGISTRATION_BLOCKS_MAX

from .blocks import JsonObject
from .checkpoints import recent_registrations

OVERDUE_BLOCKS: Final = 12
"""A registration is overdue once this many blocks follow it. Witnesses need at most 11, under load at depth 6."""
OVERDUE_INTERVALS: Final = 4
"""It must also be this many block intervals old, because in a burst the blocks come faster than the votes."""
BURST_BLOCKS_MAX: Final = 64
"""No burst of a paced miner has more blocks, so beyond these the age does not matter."""


def overdue_view(snapshot: ChainSnapshot, status: JsonObject, cache: TipCache) -> JsonObject | None:
    """Return the `height` of the oldest overdue registration and the `blocks` that follow it, or None.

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
