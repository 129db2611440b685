"""Measures how long a request was queued behind earlier requests to the same peer.

A peer answers in order, so that time must not count towards a request's timeout. A request that the peer
skips gains no time from replies to later requests. Block sync, statement relay and image fetching share one
clock per peer.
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
