"""Ends the background searches for portraits that were registered without files.

The chain does not say whether a batch's files were uploaded. So a node asks its peers for portraits as for any
images, but soon gives up, because it can regenerate them. Times are monotonic seconds.
"""

from typing import Final

PATIENCE_SECONDS: Final = 300.0
"""For so long after the first search in vain, a block's portraits are still asked for, since an upload may be late."""
BLOCKS_IN_VAIN_MAX: Final = 64
"""Below this many blocks whose portraits no peer had, none are asked for. It bounds the requests after a start."""


class PortraitSearches:
    """Remembers the blocks whose portraits no peer had. One thread may change it while others read."""

    def __init__(self) -> None:
        self._in_vain_since: dict[int, float] = {}
        self._given_up_below = 0

    def on_searched(self, height: int, *, got: int, now: float) -> None:
        """Note that a search for the portraits of a block brought `got` files."""
        if got:
            self._in_vain_since.pop(height, None)
        elif height >= self._given_up_below:
            self._in_vain_since.setdefault(height, now)
            if len(self._in_vain_since) > BLOCKS_IN_VAIN_MAX:
                self._given_up_below = min(self._in_vain_since) + 1
                del self._in_vain_since[self._given_up_below - 1]

    def on_new_blocks(self, lowest: int) -> None:
        """Forget the blocks from the height `lowest` on, which a reorganisation may have replaced."""
        self._in_vain_since = {at: since for at, since in self._in_vain_since.items() if at < lowest}
        self._given_up_below = min(self._given_up_below, lowest)

    def was_in_vain(self, height: int) -> bool:
        """Return whether the peers probably lack the portraits of a block."""
        return height < self._given_up_below or height in self._in_vain_since

    def is_given_up(self, height: int, now: float) -> bool:
        """Return whether the portraits of a block are no longer searched for."""
        return height < self._given_up_below or now - self._in_vain_since.get(height, now) > PATIENCE_SECONDS
