"""Detects a wrong local clock by comparing it with the clocks of outbound peers.

Inbound peers are ignored, because one host could reconnect to skew the median. The node only warns the
operator; it never adjusts its time.
"""

from collections import OrderedDict
from collections.abc import Callable
from statistics import median

from facechain.node.base.bounded_dict import put_bounded

CLOCK_PEERS_MIN = 3
"""Minimum number of peers that must report their time before the local clock is judged."""

CLOCK_PEERS_MAX = 32
"""Number of most recent peers whose clock offsets are kept."""


class ClockOffsets:
    """The offsets of peers' clocks from the local clock, in milliseconds; positive if a peer's is ahead."""

    def __init__(self, warn_ms: int, *, setting_ms: Callable[[], int] = lambda: 0) -> None:
        """Start with no readings. A warning is given if the peers' median clock offset exceeds `warn_ms`.

        `setting_ms` returns the wall clock less the monotonic clock. A peer reports its time only once per
        connection, so this is how its offset follows a later step of the local clock.
        """
        self._warn_ms = warn_ms
        self._setting_ms = setting_ms
        self._offsets: OrderedDict[bytes, tuple[int, int]] = OrderedDict()
        """Each peer's offset, and the setting of the local clock when that was measured."""

    def add(self, node_key: bytes, their_ms: int, now_ms: int) -> None:
        """Record the time that a peer reported, `their_ms`, which was received at local time `now_ms`."""
        reading = their_ms - now_ms, self._setting_ms()
        put_bounded(self._offsets, node_key, reading, CLOCK_PEERS_MAX, refresh=True)

    def median_ms(self, at_least: int = CLOCK_PEERS_MIN) -> int | None:
        """Return the median clock offset, or None if fewer than `at_least` peers have reported their time."""
        if len(self._offsets) < max(at_least, 1):
            return None
        setting = self._setting_ms()
        return int(median(_after_step(offset, setting - then) for offset, then in self._offsets.values()))

    def warning(self) -> str | None:
        """Return a warning for the operator if this node's clock seems wrong, and otherwise None."""
        offset = self.median_ms()
        if offset is None or abs(offset) <= self._warn_ms:
            return None
        way = "behind" if offset > 0 else "ahead of"
        return (
            f"the local time is {abs(offset) / 1_000:g} s {way} the median of {len(self._offsets)} peers, "
            f"but should be within {self._warn_ms / 1_000:g} s; check this machine's clock"
        )


def _after_step(offset_ms: int, step_ms: int) -> int:
    """Return a peer's offset after the local clock has stepped.

    Sleep looks like a step forwards, but changes no offset. Such a step therefore counts only as far as it
    brings the local clock closer to the peer's.
    """
    return max(offset_ms - step_ms, min(offset_ms, 0))
