"""Chooses the few high-bandwidth peers, as in Bitcoin's compact block relay (BIP 152).

A high-bandwidth peer announces a block together with the leaf hashes of its statements; other peers send only
the header. The node needs those hashes only once for each block, so it has just a few slots for such peers. A
peer that is first to deliver a block takes the slot of the peer that delivered least recently. An inbound
peer never replaces the only outbound one, because an attacker can easily connect and be fast.
"""

from collections.abc import Iterable

from .actions import PeerId


class HighBandwidthPeers:
    """The few peers that this node has asked to list a block's statement hashes when they announce the block.

    This is the "high-bandwidth mode" of Bitcoin's BIP 152. Methods that change the selection return a pair
    `(peer, is_high_bandwidth)` for each peer that must be notified.
    """

    def __init__(self, places: int, swap_seconds: float) -> None:
        """Allow `places` high-bandwidth peers, and at most one replacement every `swap_seconds`."""
        self._slots = places
        self._swap_seconds = swap_seconds
        self._chosen: dict[PeerId, bool] = {}
        """The peers chosen to announce blocks in high-bandwidth mode, each with whether this node dialed it.

        The peer that has gone longest without delivering a block comes first.
        """
        self._next_swap = 0.0

    def __contains__(self, peer: object) -> bool:
        return peer in self._chosen

    def __len__(self) -> int:
        return len(self._chosen)

    def fill(self, peers: Iterable[tuple[PeerId, bool]]) -> list[tuple[PeerId, bool]]:
        """Choose peers to announce blocks in high-bandwidth mode until all slots are taken, outbound peers first.

        `peers` are the candidates, as `(peer, is_outbound)`. Returns `(peer, True)` for each newly chosen
        peer.
        """
        changes = []
        for peer, outbound in sorted(peers, key=lambda item: not item[1]):
            if len(self._chosen) < self._slots and peer not in self._chosen:
                self._chosen = {peer: outbound, **self._chosen}
                changes.append((peer, True))
        return changes

    def on_disconnected(self, peer: PeerId) -> bool:
        """Remove a peer, and return whether that freed a high-bandwidth slot."""
        return self._chosen.pop(peer, None) is not None

    def on_delivered(self, peer: PeerId, now: float, *, outbound: bool) -> list[tuple[PeerId, bool]]:
        """Choose a peer for high-bandwidth block announcements, because it was the first to deliver a new block.

        If all slots are taken, it replaces the peer that has gone longest without delivering one. No peer is
        added if the last change was too recent. Returns `(peer, is_high_bandwidth)` for each peer whose mode
        changes.
        """
        if peer in self._chosen:
            self._chosen[peer] = self._chosen.pop(peer)
            return []
        if now < self._next_swap or not self._slots:
            return []
        self._next_swap = now + self._swap_seconds
        changes = []
        if len(self._chosen) >= self._slots:
            oldest = self._least_recent(keep_outbound=not outbound)
            if oldest is None:
                return []
            del self._chosen[oldest]
            changes.append((oldest, False))
        self._chosen[peer] = outbound
        return [*changes, (peer, True)]

    def _least_recent(self, *, keep_outbound: bool) -> PeerId | None:
        """Return the high-bandwidth peer that has gone longest without delivering a block, or None if none qualifies.

        With `keep_outbound`, an outbound peer is skipped if it is the only outbound one.
        """
        spared = keep_outbound and sum(self._chosen.values()) == 1
        return next((peer for peer, outbound in self._chosen.items() if not (spared and outbound)), None)
