"""Warns the operator when peers' blocks are dated in the future, which suggests that the local clock is slow.

Such headers are deferred, not rejected, so without this warning the node would silently lag behind the
network.
"""

import logging
from typing import Final

from facechain.consensus.block import Header
from facechain.consensus.params import Params
from facechain.node.base.clocks import monotonic_ms

WARN_EVERY_MS: Final = 60_000
RECENT_MS: Final = 60_000
"""How long the node keeps reporting a slow clock after it received a block dated in the future.

While a peer still has such a block, the node asks for it again within this time, which renews the report.
"""

_log = logging.getLogger(__name__)


class ClockWatch:
    """Tracks blocks that are dated too far in the future, and logs a warning at most once a minute."""

    def __init__(self, params: Params) -> None:
        self._limit_ms = params.future_limit_ms
        self._warned_ms: int | None = None
        self._last_seen: tuple[int, int] | None = None
        """The timestamp of the last block that had to wait, and the monotonic time at which it arrived."""

    def ahead_ms(self, now_ms: int) -> int:
        """Return by how many milliseconds peers' blocks are dated ahead of the local clock.

        Returns 0 unless a block recently had to wait because it was dated too far in the future. The producer's
        clock has run on since then, and is compared with `now_ms`, so a correction of the local clock counts at once.
        """
        if self._last_seen is None:
            return 0
        time_ms, seen_ms = self._last_seen
        age_ms = monotonic_ms() - seen_ms
        ahead = time_ms + age_ms - now_ms
        return ahead if age_ms < RECENT_MS and ahead > self._limit_ms else 0

    def on_future_header(self, header: Header, *, now_ms: int) -> None:
        """Record a header that is dated too far in the future. The caller has checked its work and signature."""
        seen_ms = monotonic_ms()
        self._last_seen = header.time_ms, seen_ms
        if self._warned_ms is not None and seen_ms - self._warned_ms < WARN_EVERY_MS:
            return
        self._warned_ms = seen_ms
        _log.warning(
            "cannot accept block %d from a peer yet: its timestamp may be at most %d s ahead of this "
            "machine's clock, but is %d s ahead; check this machine's clock",
            header.height,
            self._limit_ms // 1_000,
            (header.time_ms - now_ms) // 1_000,
        )
