"""Detects a slow peer that holds up the whole block download.

The node requests only a limited number of blocks beyond the first missing one: the download window. Once all
of those are requested, the download cannot advance until the first missing block arrives.

If that takes too long, the block is requested from another peer, long before its normal timeout. The slow
peer is not penalised here; a silent one will reach the normal timeout. The time allowed doubles each time, in
case the whole network is slow. Near the end of a chain, where the window is not full, the normal timeout
(`body_timeout`) applies.

The exception is a peer that sends no byte while another peer reports later blocks. Its connection has
probably died, which TCP may not report for minutes. Connections often die together, and the node would
otherwise wait out the normal timeout for every peer that had announced the block.
"""

from collections.abc import Container, Iterator, Mapping

from .actions import PeerId
from .bodies_to_download import BodiesToDownload, ChainPath
from .limits_and_peer_state import BodyRequest, SyncLimits, SyncPeer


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
            if ask is None:
                continue
            is_full = path.is_longer_than(self._limits.window_blocks)
            patience = self.timeout if is_full else self._limits.body_timeout
            if now - ask.since >= patience and any(self._other_sources(path, owner)):
                if is_full:
                    self.timeout = min(2 * self.timeout, self._limits.window_timeout_max)
                return owner, block_hash
            if not is_full and self._is_left_behind(path, owner, ask, now):
                return owner, block_hash
        return None

    def _is_left_behind(self, path: ChainPath, owner: PeerId, ask: BodyRequest, now: float) -> bool:
        """Return whether `owner` has stopped replying, while a peer with more work can supply the same block."""
        state = self._peers[owner]
        silent_seconds = now - max(ask.asked, state.clock.heard)
        if silent_seconds < self._limits.window_timeout:
            return False
        if state.clock.is_transferring() or state.clock.may_be_alive():
            return False
        work = 0 if state.best is None else state.best.chainwork
        return any(other.has_work(work + 1) for other in self._other_sources(path, owner))

    def _lowest(self, path: ChainPath) -> bytes | None:
        """Return the hash of the block that the download of the chain `path` is waiting for, or None.

        That is the lowest block that has been requested but has not arrived. The result is None while further
        blocks of the chain can still be requested, because the download is then not held up.
        """
        missing = (node.hash for node in path.window(self._limits.window_blocks))
        under_way = [block_hash for block_hash in missing if block_hash not in self._ready]
        return under_way[0] if under_way and all(item in self._asked for item in under_way) else None

    def _other_sources(self, path: ChainPath, owner: PeerId) -> Iterator[SyncPeer]:
        """Yield the peers besides `owner` that could be asked now for the first missing block of `path`."""
        lowest = next(path.window(self._limits.window_blocks))
        return (
            state
            for peer, state in self._peers.items()
            if peer != owner
            and len(state.in_flight) < self._limits.in_flight_per_peer
            and state.may_have(lowest)
            and (other := self._paths.path(state)) is not None
            and next(other.window(self._limits.window_blocks), None) is lowest
        )
