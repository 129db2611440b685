"""Tell the operator when the blocks of others come from the future: the clock here may be behind.

Such headers are nobody's fault and only wait, so a node whose clock is wrong would otherwise stay behind its
network without a word.
"""

from __future__ import annotations

import logging
from typing import Final

from ...consensus.block import Header
from ...consensus.params import Params

SAY_EVERY_MS: Final = 60_000
RECENT_MS: Final = 60_000
"""How long a block that had to wait counts: behind a clock that is slow, one comes after the other."""

_log = logging.getLogger(__name__)


class ClockWatch:
    """Remembers the latest block that has to wait, and says so at most once a minute."""

    def __init__(self, params: Params) -> None:
        self._limit_ms = params.future_limit_ms
        self._said_ms: int | None = None
        self._latest_ms = 0
        self._seen_ms = 0
        self._was_ahead_ms = 0

    def ahead_ms(self, now_ms: int) -> int:
        """Return how far blocks of others are ahead of this machine's clock, 0 when none had to wait lately."""
        ahead = self._latest_ms - now_ms
        if ahead > self._limit_ms:
            return ahead
        return self._was_ahead_ms if 0 <= now_ms - self._seen_ms < RECENT_MS else 0

    def on_future_header(self, header: Header, *, now_ms: int) -> None:
        """Take a header that is too far ahead of this machine's clock, and that a producer sealed with its work."""
        self._latest_ms = max(self._latest_ms, header.time_ms)
        self._seen_ms, self._was_ahead_ms = now_ms, header.time_ms - now_ms
        if self._said_ms is not None and 0 <= now_ms - self._said_ms < SAY_EVERY_MS:
            return
        self._said_ms = now_ms
        _log.warning(
            "block %d from a peer has to wait: its time may be at most %d s ahead of this machine's clock, "
            "but is %d s ahead; check this machine's clock",
            header.height,
            self._limit_ms // 1_000,
            (header.time_ms - now_ms) // 1_000,
        )
