"""Estimates how far the node is behind its peers, and how long catching up will take.

The target is the downloadable chain with the most work. It is judged by received headers, so a peer cannot
mislead the estimate by merely claiming a height. Peers that have timed out count only if no responsive peer
offers a chain.
"""

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass

from facechain.consensus.chain import HeaderNode

from .bodies_to_download import BodiesToDownload
from .limits_and_peer_state import SyncPeer


@dataclass(frozen=True, slots=True, kw_only=True)
class SyncLag:
    """How far a node is behind the best chain that it can download from its peers."""

    height: int
    """Height of the best downloadable chain, or of the local tip if that is higher."""
    blocks: int
    """Number of blocks by which this node's tip is behind the best chain that its peers offer."""
    bodies: int
    """Number of block bodies of the best chain that remain to be downloaded."""
    checked_height: int
    """Height up to which a peer's headers have been checked without being stored yet, or 0 if there are none.

    A chain's headers are stored only after the chain has proved to have enough work.
    """

    @property
    def progress(self) -> float:
        """How much of the best known chain has been downloaded, as a fraction of its blocks from 0 to 1."""
        return 1.0 if not self.height else 1.0 - min(self.bodies, self.height) / self.height


def how_far_behind(tip: HeaderNode, paths: BodiesToDownload, peers: Iterable[SyncPeer]) -> SyncLag:
    """Return how far the tip is behind the best chain that a peer has shown."""
    states = tuple(peers)
    shown = [(state.stalls == 0, paths.goal(state), state) for state in states if paths.can_follow(state)]
    presync_heights = (state.presync.height for state in states if state.presync is not None)
    best, bodies = tip, 0
    candidates = [(prompt, node, state) for prompt, node, state in shown if node is not None]
    if candidates:
        _, best, state = max(candidates, key=lambda item: (item[0], item[1].chainwork))
        path = paths.path(state)
        bodies = 0 if path is None else path.missing()
    return SyncLag(
        height=max(best.height, tip.height),
        blocks=max(best.height - tip.height, 0),
        bodies=bodies,
        checked_height=max(presync_heights, default=0),
    )


class BlockRate:
    """Measures the blocks connected per second over a sliding time window."""

    def __init__(self, window_seconds: float, now: float) -> None:
        """Start measuring at `now`, in monotonic seconds."""
        self._window_seconds = window_seconds
        self._began = now
        self._counted: deque[tuple[float, int]] = deque()

    def note(self, blocks: int, now: float) -> None:
        """Record that this many blocks were connected."""
        self._forget(now)
        self._counted.append((now, blocks))

    def per_second(self, now: float) -> float:
        """Return the blocks connected per second over the last `window_seconds`, or 0 if there were none."""
        self._forget(now)
        seconds = min(self._window_seconds, now - self._began)
        return sum(blocks for _, blocks in self._counted) / seconds if seconds > 0 else 0.0

    def eta_seconds(self, blocks: int, now: float) -> float | None:
        """Return the estimated seconds needed to connect `blocks` more blocks at the recent rate.

        Returns None if `blocks` or that rate is 0.
        """
        rate = self.per_second(now)
        return blocks / rate if blocks and rate else None

    def _forget(self, now: float) -> None:
        while self._counted and now - self._counted[0][0] > self._window_seconds:
            self._counted.popleft()
