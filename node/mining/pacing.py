"""Paces a miner, so that the difficulty stays within reach of one plain core.

The difficulty rises while the chain is ahead of its schedule of one block an interval. A miner that mines as
early as it may drives it up to its own speed, and the chain stalls when that miner leaves. Work only orders
the blocks, so a paced miner waits instead of hashing.

The pace is a token bucket that is computed from the blocks' times. All producers therefore share one
allowance, and a restart does not refill it. Blocks with statements may run ahead of the schedule by that
allowance, and empty blocks wait until it is paid back. The few empty blocks for which witnesses wait after a
registration may use a small part of it. This is a convention, not a consensus rule.
"""

from dataclasses import dataclass
from itertools import islice
from typing import Final

from facechain.consensus.chain import HeaderNode
from facechain.consensus.params import Params, Retarget
from facechain.consensus.proof_of_work import block_work

BURST_BLOCKS: Final = 60
"""Most blocks that are mined ahead of the schedule. On the standard preset, they raise the difficulty by 12%."""
WINDOW_BLOCKS: Final = 1_440
"""A chain that is behind its schedule, as after an outage, gains at most one allowance in this many blocks."""
SLOWEST_INTERVALS: Final = 1.75
"""Intervals between the blocks of a chain that is far ahead. The rest of two intervals is for the producers' turns."""
CONFIRMING_BLOCKS: Final = 6
"""How many blocks witnesses want, by default, above a registration before they vote for it."""
CONFIRMING_INTERVALS: Final = 8
"""How far ahead of the schedule those blocks may be, even if they are empty."""
TEST_SPACING_MS: Final = 10_000
TEST_WORK: Final = 4_096
"""A test network has at most `TEST_SPACING_MS` between blocks, and its easiest block takes at most so many hashes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pace:
    """The Unix times before which the search for the next block does not start. The default is no wait."""

    statements_ms: int = 0
    empty_ms: int = 0


UNPACED: Final = Pace()


def needs_pacing(params: Params) -> bool:
    """Return whether a network's miners pace themselves: not with a fixed difficulty, nor on a test network."""
    is_test = params.spacing_ms <= TEST_SPACING_MS and block_work(params.pow_limit_bits) <= TEST_WORK
    return params.retarget is not Retarget.FIXED and not is_test


def pace_after(tip: HeaderNode, params: Params, *, search_ms: float, is_confirming: bool = False) -> Pace:
    """Return when to start on the block after `tip`. `search_ms` is the expected search time, or 0 if unknown.

    `is_confirming` says that the block is one of the `CONFIRMING_BLOCKS` of a registration that is not final.
    """
    if tip.anchor_time_ms is None:
        return UNPACED
    spacing = params.spacing_ms
    recent = enumerate(islice(tip.ancestors(), min(tip.height, WINDOW_BLOCKS)), start=1)
    due_ms = max(
        tip.anchor_time_ms + tip.height * spacing, *(node.time_ms + back * spacing for back, node in recent)
    )
    # A whole interval at least, or many slow miners together would keep the difficulty up.
    latest_ms = tip.time_ms + max(spacing, int(SLOWEST_INTERVALS * spacing - search_ms))
    # With a short half-life, a burst may at most double the difficulty.
    allowance_ms = min(BURST_BLOCKS * spacing, max(params.half_life_ms, spacing))
    # Empty blocks may be one interval early, so that they make up for the time of turns and searches.
    early_ms = min(CONFIRMING_INTERVALS * spacing, allowance_ms) if is_confirming else spacing
    return Pace(
        statements_ms=min(due_ms - allowance_ms, latest_ms), empty_ms=min(due_ms - early_ms, latest_ms)
    )
