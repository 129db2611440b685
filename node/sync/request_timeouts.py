"""Keeps a request from timing out merely because the peer is still answering earlier requests.

A peer answers requests in order, so the time that a request spends waiting for its turn is not counted. If
the peer skips a request and answers later ones, the skipped request gets no extra time. Requests for blocks,
statements and image files share one `ReplyClock` per peer. The clock also knows whether a slow transfer is in
progress on the connection, because such a transfer delays every request.
"""

from collections.abc import Callable
from typing import Final

from facechain.node.wire.limits import LOWEST_BYTES_PER_SECOND, MAX_FRAME_BYTES

SHARED_LINE_SECONDS: Final = 120.0
"""How long to wait before requesting the same data from a second peer, if both peers are slow.

The cause is then probably this node's own connection.
"""


class ReplyClock:
    """Tracks a peer's latest reply, so that time spent queued behind other requests does not cause a timeout.

    Times are monotonic seconds.
    """

    def __init__(self) -> None:
        self.heard = 0.0
        """Arrival time of the peer's latest reply."""
        self._asked = 0.0
        """Time at which the most recently answered request was sent."""
        self.is_transferring: Callable[[], bool] = lambda: False
        """Returns whether a slow transfer to or from the peer is making progress."""
        self.may_be_alive: Callable[[], bool] = lambda: False
        """Returns whether bytes have come from the peer in the last few seconds, even if no whole reply has."""

    def extra_seconds(self, reply_bytes: int = MAX_FRAME_BYTES) -> float:
        """Return how much longer a request may wait because of a slow transfer.

        This is the time that `reply_bytes` take at the minimum rate, or 0 if no slow transfer is in progress.
        """
        return reply_bytes / LOWEST_BYTES_PER_SECOND if self.is_transferring() else 0.0

    def on_answer(self, asked: float, now: float) -> None:
        """Record a reply to the request that was sent at time `asked`."""
        self.heard, self._asked = now, asked

    def waited(self, asked: float) -> float:
        """Return how many seconds the request sent at time `asked` was queued behind earlier requests."""
        return max(self.heard - asked, 0.0) if self._asked <= asked else 0.0
