"""Holds a miner back until its node has caught up with a peer, after a restore or the loss of its store.

Such a node has forgotten the newest blocks that its key signed. If it mined at once, it would sign those heights
again, and every node would report the key as possibly stolen. A marker file beside the store records the
need to catch up, so that it survives a restart.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

POLL_SECONDS: Final = 0.1
FIRST_START_SECONDS: Final = 2.0
"""How long a miner without blocks waits for its peers, in case the network is not new but the data directory is."""

WAITING: Final = (
    "mining waits until the node has caught up with a configured peer, so that it signs no height twice"
)
OVERRIDE: Final = (
    "start one of those peers; if no other node has newer blocks, restart this one with "
    "FACECHAIN_NODE_MINING_CATCH_UP=false"
)

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerProgress:
    """How a node compares with the peers that its operator has configured."""

    has_peers: bool
    """Whether any peer is configured."""
    is_answered: bool
    """Whether a configured peer is connected and has reported its height."""
    is_behind: bool
    """Whether one of those has reported more blocks, or the node is downloading a better chain."""


class CatchUp:
    """Decides when a starting node may mine."""

    def __init__(self, marker: Path, progress: Callable[[], PeerProgress], *, has_blocks: bool) -> None:
        """`marker` is the file that exists while the node may have forgotten blocks."""
        self._marker, self._progress, self._has_blocks = marker, progress, has_blocks
        self._has_forgotten = marker.exists()
        self.is_waiting = False
        """Whether a miner is being held back."""

    async def before_mining(self, *, is_enabled: bool) -> None:
        """Return once the miner may start. `is_enabled` is the setting `mining_catch_up`."""
        if is_enabled and (self._has_forgotten or not self._has_blocks):
            patience = None if self._has_forgotten else time.monotonic() + FIRST_START_SECONDS
            while (found := self._progress()).has_peers and not _is_level(found):
                if patience is not None and not found.is_answered and time.monotonic() >= patience:
                    break
                if not self.is_waiting and (self._has_forgotten or found.is_answered):
                    self.is_waiting = True
                    _log.warning("%s; %s", WAITING, OVERRIDE)
                await asyncio.sleep(POLL_SECONDS)
        if self.is_waiting:
            self.is_waiting = False
            _log.info("mining starts")
        self._remove_marker()

    async def without_mining(self) -> None:
        """Remove the marker once a node that does not mine has caught up."""
        while self._has_forgotten and not _is_level(self._progress()):  # noqa: ASYNC110 - no event covers all peers
            await asyncio.sleep(10 * POLL_SECONDS)
        self._remove_marker()

    def _remove_marker(self) -> None:
        try:
            if self._has_forgotten:
                self._marker.unlink(missing_ok=True)
        except OSError as error:
            _log.warning("cannot delete %s, so the next start waits again: %s", self._marker, error.strerror)


def _is_level(found: PeerProgress) -> bool:
    return found.is_answered and not found.is_behind
