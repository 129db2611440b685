"""Distinguishes a slow connection from a peer that has stopped responding.

One frame can take minutes on a slow connection, and all other messages wait behind it. The bytes of such a
transfer therefore *earn* time: the timeouts are extended by as long as those bytes would take at the minimum
rate. A peer below that rate earns less time than it uses, and eventually times out.

Whole frames that arrive promptly earn nothing, so a peer cannot delay an answer by sending other messages.
"""

from typing import Final

from facechain.system.tcp_progress import TcpProgress

PAUSE_SECONDS_MAX: Final = 20.0
"""The most time that a transfer can earn in advance. This is also the longest pause allowed in it."""


class SlowTransfer:
    """Follows the byte counters of one connection. Times are monotonic seconds."""

    def __init__(self, lowest_bytes_per_second: float, now: float) -> None:
        self._counters: TcpProgress | None = None
        self._earlier_bytes = 0
        """The bytes that had arrived at the count before the last."""
        self._rate = lowest_bytes_per_second
        self._counted_at = now
        self._has_new_frame = False
        self._arriving_seconds = self._leaving_seconds = 0.0

    @property
    def is_moving(self) -> bool:
        """Whether a frame is being received, or queued data sent, at the minimum rate or faster."""
        return self._arriving_seconds > 0 or self._leaving_seconds > 0

    def has_received_lately(self, counters: TcpProgress) -> bool:
        """Return whether any byte has arrived since the count before the last. Unlike `is_moving`, this does not lag."""
        return counters.received_bytes > self._earlier_bytes

    def on_frame(self) -> None:
        """Record that a whole frame has arrived."""
        self._has_new_frame = True

    def count(self, counters: TcpProgress, now: float) -> tuple[float, float]:
        """Return the seconds that received bytes and sent bytes have earned since the last call."""
        before, passed = self._counters or counters, now - self._counted_at
        received = sent = 0.0
        if not self._has_new_frame:
            received = (counters.received_bytes - before.received_bytes) / self._rate
        if before.unsent_bytes:
            sent = (counters.sent_bytes - before.sent_bytes) / self._rate
        self._arriving_seconds = _bounded(self._arriving_seconds + received - passed)
        self._leaving_seconds = _bounded(self._leaving_seconds + sent - passed)
        self._earlier_bytes = before.received_bytes
        self._counters, self._counted_at, self._has_new_frame = counters, now, False
        return received, sent


def _bounded(seconds: float) -> float:
    return min(max(seconds, 0.0), PAUSE_SECONDS_MAX)
