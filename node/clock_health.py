"""Is this machine's clock right? What blocks, peers and the clock itself say about it, and what to do.

Owns the judgement, and no clock: its readings are handed in. A clock that was set forth or back is believed after a
minute, so that a miner seals no block with a time that others refuse.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

SETTLE_MS: Final = 60_000
"""For a clock that was set to be believed."""

MEND: Final = "correct this machine's clock, for example with: timedatectl set-ntp true"


@dataclass(frozen=True, slots=True, kw_only=True)
class ClockTrouble:
    """Something is wrong with this machine's clock, or was when a block was sealed."""

    reason: str
    cure: str
    pauses_mining: bool
    """Whether blocks sealed now would be refused by others."""

    def __str__(self) -> str:
        return f"{self.reason}; {self.cure}"


class ClockHealth:
    """Compares the wall clock with one that nobody sets, and both with what the network says."""

    def __init__(self, limit_ms: int, *, wall_ms: Callable[[], int], steady_ms: Callable[[], int]) -> None:
        """`limit_ms`: how far ahead a block's time may be, by the rules."""
        self._limit_ms = limit_ms
        self._wall_ms = wall_ms
        self._steady_ms = steady_ms
        self._apart_ms = wall_ms() - steady_ms()
        self._set_since_ms: int | None = None

    def trouble(
        self, *, tip_ms: int, blocks_ahead_ms: int, peers_ahead_ms: int | None
    ) -> ClockTrouble | None:
        """Return what is wrong; None while nothing is.

        `tip_ms`: time of the tip's header. `blocks_ahead_ms`: how far blocks of others, which have to wait, are ahead of
        the clock. `peers_ahead_ms`: the median of the same for peers' clocks, None when no peer said his.
        """
        if blocks_ahead_ms:
            alone = peers_ahead_ms is not None and peers_ahead_ms <= self._limit_ms // 2
            return ClockTrouble(
                reason=f"blocks of the network are {_seconds(blocks_ahead_ms)} ahead of this machine's clock, so they "
                "have to wait",
                cure="the peers agree with this clock, so the clock of those blocks' producer is wrong"
                if alone
                else MEND,
                pauses_mining=peers_ahead_ms is not None and not alone,
            )
        if jump := self._jump_ms():
            way = "forward" if jump > 0 else "back"
            return ClockTrouble(
                reason=f"this machine's clock was set {way} by {_seconds(abs(jump))}",
                cure=f"if that was wrong, {MEND}; otherwise the node accepts the new time after a minute",
                pauses_mining=True,
            )
        ahead = tip_ms - self._wall_ms()
        if ahead > self._limit_ms:
            return ClockTrouble(
                reason=f"the tip of the chain is {_seconds(ahead)} ahead of this machine's clock",
                cure=f"{MEND}; if the clock is right, the block has a future time and other nodes refuse it: "
                "stop the node and remove the block with: facechain db rollback",
                pauses_mining=True,
            )
        return None

    def _jump_ms(self) -> int:
        """Return by how much the clock was set lately, 0 when it was not, or long enough ago."""
        steady = self._steady_ms()
        jump = self._wall_ms() - steady - self._apart_ms
        if abs(jump) <= self._limit_ms:
            self._set_since_ms = None
            return 0
        if self._set_since_ms is None:
            self._set_since_ms = steady
        if steady - self._set_since_ms < SETTLE_MS:
            return jump
        self._apart_ms, self._set_since_ms = self._apart_ms + jump, None
        return 0


def _seconds(milliseconds: int) -> str:
    return f"{milliseconds / 1_000:,.0f} s"
