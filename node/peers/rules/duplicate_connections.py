"""Chooses between two connections to the same node, and detects when another node is using this node's key."""

from collections import deque

from facechain.node.repair_advice import COPIED_NODE

CROSSING_SECONDS = 5.0
"""Two connections that nodes open to each other within this time count as simultaneous.

With a longer gap, the two ends may disagree about which is newer, close both, and reconnect.
"""

REPLACED_MANY = 3
REPLACED_SECONDS = 120.0
"""Length in seconds of the period in which duplicate connections are counted, to detect a copied node key.

If one peer closes several (`REPLACED_MANY`) of this node's connections as duplicates within this period,
another node is probably using this node's key.
"""
REPLACED_KEPT = 64
CLONE_WARNING_SECONDS = 600.0
"""Minimum interval between log warnings that another node seems to be using this node's key."""


def newer_stays(*, older_seconds: float, same_way: bool, opener: bytes, other: bytes) -> bool:
    """Return whether a new connection replaces one to the same node that has been open for `older_seconds`.

    It normally does, because the node that opened it may have lost the older one. If both nodes dialed each
    other at about the same time, the connection opened by the smaller key is kept.

    `same_way` means that one node opened both. `opener` is the key of the node that opened the new
    connection, and `other` is the key at its other end.
    """
    return older_seconds > CROSSING_SECONDS or same_way or opener < other


class CloneWatch:
    """Detects that another node is using the same key as this node.

    A peer keeps only one connection per key. If two nodes share a key, the peer therefore closes the
    connection to one whenever the other connects.
    """

    def __init__(self) -> None:
        self._replaced: deque[tuple[bytes, float]] = deque(maxlen=REPLACED_KEPT)
        self._warned_at: float | None = None

    def on_replaced(self, peer: bytes, now: float) -> str | None:
        """Record that a peer closed this node's connection because another connection uses the same key.

        If that keeps happening, return a warning to log, at most once in ten minutes. Otherwise return None.
        """
        self._replaced.append((peer, now))
        times = sum(key == peer and now - at <= REPLACED_SECONDS for key, at in self._replaced)
        if times < REPLACED_MANY or (
            self._warned_at is not None and now - self._warned_at < CLONE_WARNING_SECONDS
        ):
            return None
        self._warned_at = now
        return (
            f"peer {peer.hex()[:16]} closed {times} of this node's connections as duplicates: another node "
            f"seems to have this node's key, which can happen when a data directory is copied; {COPIED_NODE}"
        )
