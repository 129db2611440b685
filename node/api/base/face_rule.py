"""Defines the rule by which a text chooses one of a batch's images. `docs/api.md` has its test vectors.

Web pages depend on its results, so they must never change. A text puts all candidates in an order of its own, and
gets the first that is neither withdrawn nor erased. Removing an image therefore moves only the texts that led to it.
The order begins with independent draws, which spread those texts evenly, and cost the same in a batch of any size.
"""

import hashlib
from collections.abc import Callable, Iterable
from typing import Final

TAG: Final = b"facechain/face/v1"
DRAWS: Final = 64
"""Number of draws before the candidates are tried in turn. With nine in ten removed, one text in 800 needs that."""


def draw(text: bytes, attempt: int, count: int) -> int:
    """Return the position among `count` candidates that a text draws in one attempt."""
    digest = hashlib.sha256(TAG + bytes([attempt]) + text).digest()
    return int.from_bytes(digest[:8], "big") % count


def choose(
    text: bytes,
    count: int,
    is_removed: Callable[[int], bool],
    positions_after: Callable[[int], Iterable[int]] | None = None,
) -> int | None:
    """Return the position among `count` candidates that a text chooses, or None if none is left.

    `positions_after` may speed up the search in turn. It yields the positions that follow the given one, going on
    with 0 after the last, and may leave out those that are known to be removed.
    """
    if not count:
        return None
    for attempt in range(DRAWS):
        if not is_removed(position := draw(text, attempt, count)):
            return position
    in_turn = ((position + step) % count for step in range(1, count))
    following = in_turn if positions_after is None else positions_after(position)
    return next((later for later in following if not is_removed(later)), None)
