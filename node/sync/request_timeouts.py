"""Keeps a request from timing out merely because the peer is still answering earlier requests.

A peer answers requests in order, so the time that a request spends waiting for its turn is not counted. If
the peer skips a request and answers later ones, the skipped request gets no extra time. Requests for blocks,
statements and image files share one `ReplyClock` per peer.
"""

from __future__ import annotations


class ReplyClock:
    """Tracks a peer's latest reply, so that time spent queued behind other requests does not cause a timeout.

    Times are monotonic seconds.
    """

    def __init__(self) -> None:
        self.heard = 0.0
        """Arrival time of the peer's latest reply."""
        self._asked = 0.0
        """Time at which the most recently answered request was sent."""

    def on_answer(self, asked: float, now: float) -> None:
        """Record a reply to the request that was sent at time `asked`."""
        self.heard, self._asked = now, asked

    def waited(self, asked: float) -> float:
        """Return how many seconds the request sent at time `asked` was queued behind earlier requests."""
        return max(self.heard - asked, 0.0) if self._asked <= asked else 0.0
