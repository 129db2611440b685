"""Who begins first: the order in which producers start on the next block, drawn anew for every tip.

Owns the draw and nothing else. Without it, all producers of an idle network start at the same instant, and while blocks
are easy most of what they find is stale. The order is a courtesy, not a rule: whoever does not keep it makes valid
blocks all the same, and whoever is absent is waited for no longer than :data:`PLACES_MAX` slots.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from itertools import islice, takewhile
from typing import Final

from ...consensus.base.hashing import sha256
from ...consensus.chain import HeaderNode

RECENT_BLOCKS: Final = 60
"""Who sealed none of these is taken for absent."""
PLACES_MAX: Final = 3
"""Further producers start together."""
SLOT_MS_MAX: Final = 2_000
"""Long enough for an easy block to be found and to reach everybody."""
SLOTS_OF_SPACING: Final = 5


def producers_at_work(tip: HeaderNode, first: Collection[bytes]) -> frozenset[bytes]:
    """Return the keys that seal blocks at present; `first` are those of the genesis, of whom a young chain tells little."""
    recent = takewhile(lambda node: node.height > 0, islice(tip.ancestors(), RECENT_BLOCKS))
    return frozenset(node.producer for node in recent).union(first if tip.height < RECENT_BLOCKS else ())


def seals_alone(tip: HeaderNode, key: bytes, first: Collection[bytes]) -> bool:
    """Tell whether nobody else seals blocks at present, stale ones included."""
    if producers_at_work(tip, first) != {key}:
        return False
    recent = islice(tip.ancestors(), RECENT_BLOCKS)
    return all(child.producer == key for node in recent for child in node.children())


def turn_ms(tip_hash: bytes, key: bytes, others: Iterable[bytes], *, spacing_ms: int) -> int:
    """Return how much later than the first producer `key` starts on the block after `tip_hash`."""
    mine = sha256(tip_hash + key)
    place = sum(sha256(tip_hash + other) < mine for other in others if other != key)
    return min(place, PLACES_MAX) * min(SLOT_MS_MAX, spacing_ms // SLOTS_OF_SPACING)
