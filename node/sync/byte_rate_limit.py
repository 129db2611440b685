"""A token bucket that limits a rate of bytes. Times are monotonic seconds."""

from __future__ import annotations


class ByteAllowance:
    """Limits the bytes transferred per second, using a token bucket that starts full.

    A transfer may take more bytes than the bucket holds. The balance then goes negative, and no further
    transfer is allowed until refilling has paid off that debt.
    """

    def __init__(self, burst_bytes: int, bytes_per_second: float, now: float) -> None:
        self._burst_bytes = burst_bytes
        self._per_second = bytes_per_second
        self._left = float(burst_bytes)
        self._filled_at = now

    def has_left(self, now: float) -> bool:
        """Return whether the rate limit allows more bytes to be transferred at the monotonic time `now`."""
        self._left = min(self._left + max(now - self._filled_at, 0.0) * self._per_second, self._burst_bytes)
        self._filled_at = now
        return self._left > 0

    def take(self, count: int) -> None:
        self._left -= count
