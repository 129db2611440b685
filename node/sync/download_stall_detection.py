"""Detects a slow peer that holds up the whole block download.

The node requests only a limited number of blocks beyond the first missing one: the download window. Once all
of those are requested, the download cannot advance until the first missing block arrives.

If that takes too long, the block is requested from another peer, long before its normal timeout. The slow
peer is not penalised here; a silent one will reach the normal timeout. The time allowed doubles each time, in
case the whole network is slow. Near the end of a chain, where the window is not full, only the normal timeout
(`body_timeout`) applies.
"""

from __future__ import annotations

from collections.abc import Container, Mapping

from .actions import PeerId
from .bodies_to_download import BodiesToDownload, ChainPath
from .limits_and_peer_state import SyncLimits, SyncPeer


class WindowStall:
    """Finds the peer that holds up the whole block download by being slow to send the oldest missing block."""

    def __init__(
        self,
        peers: Mapping[PeerId, SyncPeer],
        paths: BodiesToDownload,
        asked: Mapping[bytes, PeerId],
        ready: Container[bytes],
        limits: SyncLimits,
    ) -> None:
        """Watch the block download for a peer that holds it up.

        `asked` maps each requested block's hash to the peer that was asked. `ready` contains the hashes of
        downloaded blocks that are waiting to be connected.
        """
        self._peers = peers
        self._paths = paths
        self._asked = asked
        self._ready = ready
        self._limits = limits
        self.timeout = limits.window_timeout

    def on_body(self) -> None:
        """Record that a block body has arrived, and halve the time for which a slow peer may hold up the download.

        Each stall doubles that time, so this undoes one doubling. The time never falls below its initial
        value.
        """
        self.timeout = max(self._limits.window_timeout, self.timeout / 2)

    def find(self, now: float) -> tuple[PeerId, bytes] | None:
        """Return the stalling peer and the block hash to request elsewhere, or None if no peer is stalling."""
        for path in self._paths.each(self._peers.values()):
            block_hash = self._lowest(path)
            owner = None if block_hash is None else self._asked.get(block_hash)
            if block_hash is None or owner is None:
                continue
            ask = self._peers[owner].in_flight.get(block_hash)
            is_full = path.is_longer_than(self._limits.window_blocks)
            patience = self.timeout if is_full else self._limits.body_timeout
            if ask is not None and now - ask.since >= patience and self._has_other_source(path, owner):
                if is_full:
                    self.timeout = min(2 * self.timeout, self._limits.window_timeout_max)
                return owner, block_hash
        return None

    def _lowest(self, path: ChainPath) -> bytes | None:
        """Return the hash of the block that the download of the chain `path` is waiting for, or None.

        That is the lowest block that has been requested but has not arrived. The result is None while further
        blocks of the chain can still be requested, because the download is then not held up.
        """
        missing = (node.hash for node in path.window(self._limits.window_blocks))
        under_way = [block_hash for block_hash in missing if block_hash not in self._ready]
        return under_way[0] if under_way and all(item in self._asked for item in under_way) else None

    def _has_other_source(self, path: ChainPath, owner: PeerId) -> bool:
        lowest = next(path.window(self._limits.window_blocks))
        return any(
            peer != owner
            and len(state.in_flight) < self._limits.in_flight_per_peer
            and state.may_have(lowest)
            and (other := self._paths.path(state)) is not None
            and next(other.window(self._limits.window_blocks), None) is lowest
            for peer, state in self._peers.items()
        )
