"""Tell the operator of protocol versions that this software does not know, and end the node before one begins.

The chain's state says which version is scheduled. Until its height the node works and warns. At the block before it, the
node could not judge what follows. That block may be stale, though, and the version never scheduled on the chain of the
others. So `run` looks for a while whether the chain moves elsewhere, and then raises `UpgradeNeeded`.
"""

from __future__ import annotations

import asyncio
import logging
import time
from typing import Final

from ...consensus.upgrade import UpgradeNeeded
from .state import ChainState

_log = logging.getLogger(__name__)

LOOK_SPACINGS: Final = 2
"""So many ideal block times without news of another branch, and the node stops."""
LOOK_SECONDS_MAX: Final = 20.0
LOOKS: Final = 20


class VersionWatch:
    """Watches one chain; used on the event loop's thread."""

    def __init__(self, chain: ChainState) -> None:
        """Watch `chain`, whose schedule may say something already."""
        self._chain = chain
        self._needed: UpgradeNeeded | None = None
        self._news = asyncio.Event()
        self._said: tuple[int, int] | None = None
        self._bodies = 0
        self.on_tip()

    def on_blocks(self) -> None:
        """Note that bodies came, of whatever branch."""
        self._bodies += 1

    def on_tip(self) -> None:
        """Look at the schedule after a new tip."""
        pending = self._chain.scheduled
        if pending != self._said:
            self._say(pending)
        self._said = pending
        self._needed = self._chain.upgrade_needed()
        if self._needed is not None:
            self._news.set()

    def _say(self, pending: tuple[int, int] | None) -> None:
        if pending is None:
            if self._said is not None and self._chain.version != self._said[0]:
                _log.warning("protocol version %d is no longer scheduled", self._said[0])
            elif self._chain.version in self._chain.versions:
                _log.warning("protocol version %d is in force from the next block on", self._chain.version)
        elif pending[0] in self._chain.versions:
            _log.warning("protocol version %d is scheduled for block %d", *pending)
        else:
            _log.warning(
                "protocol version %d is scheduled for block %d but is not supported: this node will stop "
                "before that block; install a release that supports it",
                *pending,
            )

    async def run(self) -> None:
        """Wait until this node can go no further, which may be never.

        Raises:
            UpgradeNeeded: the next block has a version that is not known here.
        """
        while True:
            while self._needed is None:
                self._news.clear()
                await self._news.wait()
            if not await self._moves_elsewhere():
                raise self._needed

    async def _moves_elsewhere(self) -> bool:
        """Tell whether the chain leaves the branch that stops it; wait as long as a better one is on its way."""
        tree = self._chain.tree
        patience = min(LOOK_SPACINGS * self._chain.params.spacing_ms / 1_000, LOOK_SECONDS_MAX)
        _log.warning(
            "the next block follows rules that this software does not know: stopping in %g s unless the network "
            "is on another branch",
            patience,
        )
        seen, quiet_since = None, time.monotonic()
        while self._needed is not None:
            # A header of an unknown version is not in the tree, so one with more work is on another branch.
            news = tree.tip, tree.best_header, self._bodies
            if news != seen and tree.best_header.chainwork > tree.tip.chainwork:
                quiet_since = time.monotonic()
            seen = news
            if time.monotonic() - quiet_since >= patience:
                return False
            await asyncio.sleep(patience / LOOKS)
        return True
