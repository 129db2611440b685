"""The token bucket behind the node's rate limits. Times are monotonic seconds, which the caller passes in."""

from typing import Final, Self

SHORTEST_WAIT_SECONDS: Final = 0.001
"""Shortest time that a sender waits when it has reached a rate limit.

A shorter wait could be lost to floating-point rounding, and the sender would then retry in a busy loop.
"""


class TokenBucket:
    """A balance of tokens that grows by `per_second` until it reaches `size`."""

    __slots__ = ("_filled_at", "_per_second", "_size", "_tokens")

    def __init__(self, size: float, per_second: float, now: float, *, tokens: float | None = None) -> None:
        """Start with `tokens`, or else full."""
        self._size = size
        self._per_second = per_second
        self._tokens = size if tokens is None else tokens
        self._filled_at = now

    @classmethod
    def per_minute(cls, count: float, now: float) -> Self:
        """Return a full bucket of `count` tokens that refills in one minute."""
        return cls(max(count, 1.0), count / 60, now)

    def balance(self, now: float) -> float:
        """Return the number of tokens at the time `now`, which is negative while there is a debt."""
        if self._tokens < self._size:
            self._tokens = min(self._size, self._tokens + max(0.0, now - self._filled_at) * self._per_second)
        self._filled_at = max(now, self._filled_at)
        return self._tokens

    def has_left(self, now: float) -> bool:
        """Return whether the balance is positive."""
        return self.balance(now) > 0

    def take(self, now: float) -> bool:
        """Take one token and return True, or return False if none is available."""
        if self.balance(now) < 1.0:
            return False
        self.spend(1)
        return True

    def spend(self, count: float) -> None:
        """Remove `count` tokens, even if that leaves a debt for refilling to pay off."""
        self._tokens -= count

    def grant(self, count: float) -> None:
        """Add `count` tokens, even beyond the bucket's size."""
        self._tokens += count

    def seconds_until_next(self, now: float) -> float:
        """Return the seconds until a token is available: 0 if one is now, and else at least `SHORTEST_WAIT_SECONDS`."""
        missing = 1.0 - self.balance(now)
        return max(SHORTEST_WAIT_SECONDS, missing / self._per_second) if missing > 0 else 0.0
