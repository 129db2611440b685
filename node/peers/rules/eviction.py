"""Chooses which inbound connection to evict when all inbound slots are taken.

Peers are protected for qualities that an attacker cannot fake in bulk: diverse network groups, low latency,
delivering new blocks or statements, and long uptime. Of the rest, the youngest connection in the largest
network group is evicted.

The steps and their order are those of Bitcoin Core's `SelectNodeToEvict`. The protected numbers are fractions
of the slots, so that a node with few slots can still evict.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from facechain.consensus.base.hashing import tagged_hash
from facechain.node.sync.actions import PeerId
from facechain.node.wire.limits import (
    PROTECTED_BY_AGE_SHARE,
    PROTECTED_BY_BLOCKS_SHARE,
    PROTECTED_BY_GROUP_SHARE,
    PROTECTED_BY_PING_SHARE,
    PROTECTED_BY_STATEMENTS_SHARE,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class InboundPeer:
    """The facts about an inbound peer that decide whether it is disconnected to make room for a new one.

    Times are seconds on the monotonic clock, and 0 means never.
    """

    id: PeerId
    group: str
    since: float
    ping_seconds: float | None = None
    """The shortest round-trip time measured to this peer, if any."""
    last_block: float = 0.0
    """Monotonic time, in seconds, at which the peer last delivered a new, valid block. 0 means never."""
    last_statement: float = 0.0
    is_discouraged: bool = False
    """Whether the peer's address misbehaved recently. Such peers are evicted first."""
    is_protected: bool = False
    """Whether the peer was added manually or is on the allow list. Such peers are never evicted."""


def choose_to_evict(peers: Sequence[InboundPeer], secret: bytes) -> PeerId | None:
    """Return the inbound peer to evict, or None if all are protected.

    `secret` is 32 private bytes that keep an attacker from predicting which network groups are protected.
    """
    left = [peer for peer in peers if not peer.is_protected]
    places = len(left)

    def protect(share: float, demerit: Callable[[InboundPeer], float | None]) -> None:
        """Protect the peers that are best by one measure from being disconnected.

        `demerit` scores a peer: lower is better, and None means that the peer does not qualify. `share` is
        the number of peers to protect, as a fraction of all the candidates at the start. It is rounded down,
        but to no fewer than one.
        """
        ranked = [(worth, peer.id) for peer in left if (worth := demerit(peer)) is not None]
        best = {peer_id for _, peer_id in sorted(ranked)[: max(1, int(places * share))]}
        left[:] = [peer for peer in left if peer.id not in best]

    ranks = {group: _secret_rank(group, secret) for group in {peer.group for peer in left}}
    protect(PROTECTED_BY_GROUP_SHARE, lambda peer: ranks[peer.group])
    protect(PROTECTED_BY_PING_SHARE, lambda peer: peer.ping_seconds)
    protect(PROTECTED_BY_STATEMENTS_SHARE, lambda peer: -peer.last_statement or None)
    protect(PROTECTED_BY_BLOCKS_SHARE, lambda peer: -peer.last_block or None)
    left.sort(key=lambda peer: (peer.since, peer.id))
    del left[: int(len(left) * PROTECTED_BY_AGE_SHARE)]
    if any(peer.is_discouraged for peer in left):
        left = [peer for peer in left if peer.is_discouraged]
    if not left:
        return None
    groups = Counter(peer.group for peer in left)
    youngest = {peer.group: peer.since for peer in left}  # `left` is sorted, oldest first
    crowd = max(groups, key=lambda group: (groups[group], youngest[group], group))
    return max((peer for peer in left if peer.group == crowd), key=lambda peer: (peer.since, peer.id)).id


def _secret_rank(group: str, secret: bytes) -> float:
    return int.from_bytes(tagged_hash("facechain/eviction", secret, group.encode())[:6], "big")
