"""Detects a wrong system clock from block times, peers' clocks and sudden jumps, and says how to fix it.

After the clock jumps, mining pauses for a minute, so that no block gets a timestamp that other nodes would
refuse. All clock readings are passed in by the caller.
"""

from bisect import bisect_right
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from facechain.consensus.base.steps import Step
from facechain.node.repair_advice import DOCTOR, command_in

SETTLE_MS: Final = 60_000
"""After the system clock jumps, the node distrusts it and pauses mining for this many milliseconds."""

WATCH_SECONDS: Final = 1.0
"""How often a node checks its clock, so that the time of distrust begins at a jump and not at the next request."""

CLOCK_ADVICE: Final = "correct this machine's clock, for example with: timedatectl set-ntp true"

BlockTimes = tuple[int, Callable[[int], int]]
"""The height of a chain's tip, and a function that returns the timestamp of the block at a height."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClockTrouble:
    """A problem with this machine's clock or with a block's timestamp, and the advice for the operator."""

    reason: str
    advice: str
    pauses_mining: bool
    """Whether mining must pause, because other nodes would refuse blocks with the current time."""

    def __str__(self) -> str:
        return f"{self.reason}; {self.advice}"


def future_tip_advice(
    chain: BlockTimes | None, latest_ms: int, data_dir: Path | None = None, *, lowest_rollback: int = 0
) -> str:
    """Return advice for an operator whose newest block has a timestamp in the future.

    `latest_ms` is the latest timestamp that a block may have now. If `chain` is given, the advice names the
    height to roll back to. If that is below `lowest_rollback`, as with final blocks, a plain rollback would be refused,
    so the advice points to the plan of `doctor`. Leave out `data_dir` if visitors can read the advice.
    """
    advice, target = (
        f"{CLOCK_ADVICE}; if the clock is right, other nodes will refuse the newest blocks",
        "HEIGHT",
    )
    if chain is not None:
        tip_height, time_ms_at = chain
        target = str(bisect_right(range(1, tip_height + 1), latest_ms, key=time_ms_at))
        advice += f", and block {target} is the last one with a plausible timestamp"
        if int(target) < lowest_rollback or time_ms_at(0) > latest_ms:
            return Step(
                f"{CLOCK_ADVICE}; if the clock is right, run ",
                DOCTOR,
                " on the node to see what to do next",
            )
    rollback = command_in(data_dir, "db", "rollback", "--to", target, "--refuse")
    where = " with the node's --data-dir" if data_dir is None else ""
    return Step(f"{advice}: stop the node and run ", rollback, where)


class ClockHealth:
    """Checks the wall clock against the monotonic clock, and against the times of blocks and peers."""

    def __init__(self, limit_ms: int, *, wall_ms: Callable[[], int], steady_ms: Callable[[], int]) -> None:
        """Start watching the system clock for jumps.

        `limit_ms` is how far in the future the consensus rules allow a block's timestamp to be. `wall_ms`
        reads the system clock, and `steady_ms` reads a monotonic clock.
        """
        self._limit_ms = limit_ms
        self._wall_ms = wall_ms
        self._steady_ms = steady_ms
        self._jumped_at_ms = steady_ms()
        self._offset_ms = self._trusted_offset_ms = wall_ms() - self._jumped_at_ms
        """The wall clock less the monotonic clock: since the last jump, and when the wall clock was last trusted."""

    def trouble(
        self,
        *,
        tip_ms: int,
        blocks_ahead_ms: int,
        peers_ahead_ms: int | None,
        chain: BlockTimes | None = None,
        lowest_rollback: int = 0,
    ) -> ClockTrouble | None:
        """Return the current clock problem, or None if there is none.

        Args:
            tip_ms: the timestamp of the tip.
            blocks_ahead_ms: how far the blocks that are held back for a future timestamp are ahead of the
                clock.
            peers_ahead_ms: the median offset of the peers' clocks; None if no peer has reported its time.
            chain: the times of all blocks, so that the advice can name the height to go back to.
            lowest_rollback: the lowest height to which the chain can be rolled back without losing final blocks.
        """
        jump, ahead = self._jump_ms(), tip_ms - self._wall_ms()
        set_back = f", which was set back by {_seconds(-jump)}" if jump < 0 else ""
        waiting = (
            f"the network's blocks are {_seconds(blocks_ahead_ms)} ahead of this machine's clock{set_back}, "
            "so the node cannot accept them yet"
        )
        peers_agree = peers_ahead_ms is not None and peers_ahead_ms <= self._limit_ms // 2
        if blocks_ahead_ms and not peers_agree:
            if jump or ahead > self._limit_ms:
                return ClockTrouble(reason=waiting, advice=CLOCK_ADVICE, pauses_mining=True)
            advice = f"{CLOCK_ADVICE}; if it is already correct, check the clocks of the other nodes"
            return ClockTrouble(reason=waiting, advice=advice, pauses_mining=peers_ahead_ms is not None)
        if ahead > self._limit_ms:
            return ClockTrouble(
                reason=f"the tip of the chain is {_seconds(ahead)} ahead of this machine's clock{set_back}",
                advice=future_tip_advice(
                    chain, self._wall_ms() + self._limit_ms, lowest_rollback=lowest_rollback
                ),
                pauses_mining=True,
            )
        if jump:
            way = "forward" if jump > 0 else "back"
            return ClockTrouble(
                reason=f"this machine's clock was set {way} by {_seconds(abs(jump))}",
                advice=(
                    f"if that was a mistake, {CLOCK_ADVICE}; otherwise the node will accept the new time after "
                    "a minute"
                ),
                pauses_mining=True,
            )
        if blocks_ahead_ms:
            advice = "the peers agree with this clock, so the miner of those blocks has the wrong time"
            return ClockTrouble(reason=waiting, advice=advice, pauses_mining=False)
        return None

    def _jump_ms(self) -> int:
        """Return by how many milliseconds the system clock was recently set forward (positive) or back (negative).

        Return 0 for a small change, and once the new time has lasted long enough (a minute) to be accepted.
        """
        steady = self._steady_ms()
        offset = self._wall_ms() - steady
        if abs(offset - self._offset_ms) > self._limit_ms:
            self._offset_ms, self._jumped_at_ms = offset, steady
        if steady - self._jumped_at_ms >= SETTLE_MS:
            self._trusted_offset_ms = self._offset_ms
        jump = self._offset_ms - self._trusted_offset_ms
        return jump if abs(jump) > self._limit_ms else 0


def _seconds(milliseconds: int) -> str:
    return f"{milliseconds / 1_000:,.0f} s"
