"""Staggers the times at which producers start mining, in a pseudo-random order derived from the tip's hash.

Without this, all producers of an idle network would start at the same instant, and at low difficulty most
would find competing blocks that are then discarded. The order is a convention, not a consensus rule: a block
mined out of turn is still valid, and absent producers delay the others by at most :data:`PLACES_MAX` time
slots.

Random delays would not do, since two producers may draw nearly the same one. `tests/simulation/idle.py`
measures the effect.
"""

from collections.abc import Collection, Iterable
from itertools import islice, takewhile
from typing import Final

from facechain.consensus.base.hashing import sha256
from facechain.consensus.chain import HeaderNode

RECENT_BLOCKS: Final = 60
"""A producer (miner) counts as active if it mined at least one of this many latest blocks."""
PLACES_MAX: Final = 3
"""Producers (miners) start on a new block in turn, but none waits for more than this many turns.

All producers whose turn would come later start together at that point.
"""
SLOT_MS_MAX: Final = 2_000
"""Longest delay, in milliseconds, between one producer starting to mine a block and the next producer starting.

At low difficulty, this is enough for the first to find the block and for the block to reach the others.
"""
SLOTS_OF_SPACING: Final = 5


def recent_producer_keys(tip: HeaderNode, first: Collection[bytes]) -> frozenset[bytes]:
    """Return the keys of the active producers: those that mined one of the recent blocks up to `tip`.

    While the chain is still short, the producers named in the genesis (`first`) count as active too.
    """
    recent = takewhile(lambda node: node.height > 0, islice(tip.ancestors(), RECENT_BLOCKS))
    return frozenset(node.producer for node in recent).union(first if tip.height < RECENT_BLOCKS else ())


def mines_alone(tip: HeaderNode, key: bytes, first: Collection[bytes]) -> bool:
    """Return whether `key` is the only producer that mined recently, counting blocks on side branches too.

    `first` has the keys of the producers named in the genesis. While the chain is still short, these count as
    having mined recently.
    """
    if recent_producer_keys(tip, first) != {key}:
        return False
    recent = islice(tip.ancestors(), RECENT_BLOCKS)
    return all(child.producer == key for node in recent for child in node.children())


def has_mined_recent_blocks(tip: HeaderNode, key: bytes, producers: Collection[bytes]) -> bool:
    """Return whether `key` signed every recent block, so that no other producer seems to be at work.

    `producers` are the keys that may sign the next block. Blocks of other keys are ignored, because a rotated or
    revoked key can continue no chain.
    """
    return key in producers and recent_producer_keys(tip, ()).intersection(producers) <= {key}


def turn_ms(tip_hash: bytes, key: bytes, others: Iterable[bytes], *, spacing_ms: int) -> int:
    """Return how long producer `key` waits before mining on top of `tip_hash`, so that producers start in turn.

    `others` are the keys of the active producers, and `spacing_ms` is the target time between blocks.
    """
    mine = sha256(tip_hash + key)
    place = sum(sha256(tip_hash + other) < mine for other in others if other != key)
    return min(place, PLACES_MAX) * min(SLOT_MS_MAX, spacing_ms // SLOTS_OF_SPACING)
