"""Warns about scheduled protocol versions, and stops the node before an unsupported one takes effect.

The node works normally up to the last block before an unsupported version takes effect. It cannot validate
any later block. However, the node may be on a stale branch, and the branch that the rest of the network
follows may not schedule that version at all. `run` therefore waits briefly for a reorganisation before it
raises `UpgradeNeeded`.
"""

import asyncio
import logging
import time
from typing import Final

from facechain.consensus.upgrade import UpgradeNeeded

from .active_chain import ActiveChain

_log = logging.getLogger(__name__)

GRACE_SPACINGS: Final = 2
"""How long the node waits for a better branch before it stops at an unsupported protocol version.

The unit is the network's target interval between blocks.
"""
GRACE_SECONDS_MAX: Final = 20.0
GRACE_POLLS: Final = 20


class VersionWatch:
    """Watches a chain's schedule of protocol versions. Use it only on the event loop's thread."""

    def __init__(self, chain: ActiveChain) -> None:
        self._chain = chain
        self._needed: UpgradeNeeded | None = None
        self._news = asyncio.Event()
        self._logged: tuple[int, int] | None = None
        self._bodies = 0
        self.on_tip()

    def on_blocks(self) -> None:
        """Record that block bodies have arrived, which may mean that a better branch is being downloaded.

        The node then waits longer before it stops at a protocol version that it does not support.
        """
        self._bodies += 1

    def on_tip(self) -> None:
        """After the tip has changed, check that this software supports the next block's protocol version.

        Also log any change to the upcoming protocol upgrade.
        """
        pending = self._chain.scheduled
        if pending != self._logged:
            self._log_schedule(pending)
        self._logged = pending
        self._needed = self._chain.upgrade_needed()
        if self._needed is not None:
            self._news.set()

    def _log_schedule(self, pending: tuple[int, int] | None) -> None:
        if pending is None:
            if self._logged is not None and self._chain.version != self._logged[0]:
                _log.warning("protocol version %d is no longer scheduled", self._logged[0])
            elif self._chain.version in self._chain.versions:
                _log.warning("protocol version %d takes effect with the next block", self._chain.version)
        elif pending[0] in self._chain.versions:
            _log.warning("protocol version %d is scheduled for block %d", *pending)
        else:
            _log.warning(
                "protocol version %d is scheduled for block %d but is not supported: this node will stop "
                "before that block; install a release that supports it",
                *pending,
            )

    async def run(self) -> None:
        """Run until the node reaches a protocol version that it does not support, which may never happen.

        Raises:
            UpgradeNeeded: the next block's version is not supported.
        """
        while True:
            while self._needed is None:
                self._news.clear()
                await self._news.wait()
            if not await self._reorganises_away():
                raise self._needed

    async def _reorganises_away(self) -> bool:
        """Wait briefly, and return whether the chain moved to a branch whose protocol version this node supports.

        The wait is extended as long as a branch with more work is being downloaded.
        """
        tree = self._chain.tree
        patience = min(GRACE_SPACINGS * self._chain.params.spacing_ms / 1_000, GRACE_SECONDS_MAX)
        _log.warning(
            "the next block follows rules that this release does not support; stopping in %g s unless the network "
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
            await asyncio.sleep(patience / GRACE_POLLS)
        return True
