"""Holds a miner back until its node has caught up with a peer, after a restore or the loss of its store.

Such a node has forgotten the newest blocks that its key signed. If it mined at once, it would sign those heights
again, and every node would report the key as possibly stolen. A marker file beside the store records the
need to catch up, so that it survives a restart.

The miner waits for one configured peer. Without any, it waits for the nodes that were connected before
(`recent_peers`): for all of them, or for one that has newer blocks. Any one would not do, because it may be a
stranger's that is no further than the backup. If the miner knows of no peer, it waits a few seconds, in case a node
dials it that joined after the backup was made. While the store lacks a final block (`chain.final_block`), it waits
in any case.

The deletion of hidden batches waits too. On a node that does not mine, one configured peer ends that wait, once
the store has its final blocks.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from facechain.consensus.base.steps import step_lines
from facechain.node.repair_advice import absent_peers

from .recent_peers import RecentPeers

POLL_SECONDS: Final = 0.1
FIRST_START_SECONDS: Final = 2.0
"""How long a miner without blocks waits for its peers, in case the network is not new but the data directory is."""
REDIAL_SECONDS: Final = 10.0
"""How long a restored miner waits for the peers that it can do without. A node dials its configured peers every 5 s."""
DAY_SECONDS: Final = 86_400

WAITING: Final = (
    "mining is on hold until the node has caught up with its peers, to avoid signing the same height twice"
)

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerProgress:
    """How a node compares with the peers that it waits for: the configured ones, or else the recent ones."""

    has_peers: bool
    """Whether there is any such peer."""
    is_answered: bool
    """Whether one of them is connected and has reported its height."""
    is_behind: bool
    """Whether one of those has reported more blocks, or the node is downloading a better chain."""
    absent: int = 0
    """How many of the recent peers have not reported their height."""
    is_sufficient: bool = True
    """Whether an answer is enough without the absent peers: it is a configured peer's, or it has brought blocks."""
    lacks_final_block: bool = False


class CatchUp:
    """Decides when a starting node may mine, and may trust that its chain has every batch."""

    def __init__(
        self,
        marker: Path,
        progress: Callable[[], PeerProgress],
        *,
        has_blocks: bool,
        holds_miner: bool = False,
        has_lost_blocks: bool = False,
        data_dir: Path | None = None,
    ) -> None:
        """`marker` is the file that exists while the node may have forgotten blocks.

        `holds_miner` says that `before_mining` will be called and enabled. `has_lost_blocks` counts like the marker.
        `data_dir` is named in the commands that the log advises.
        """
        self._marker, self._progress, self._has_blocks = marker, progress, has_blocks
        self._data_dir, self._started = data_dir, time.monotonic()
        self._has_forgotten = has_lost_blocks or marker.exists()
        self.is_waiting = holds_miner and self._has_forgotten
        """Whether a miner is being held back. It is set before the API opens, because witnesses wait too."""

    @property
    def knows_its_past(self) -> bool:
        """Whether the node has blocks, and has forgotten none. Ask this before it has caught up."""
        return self._has_blocks and not self._has_forgotten

    def awaits_forgotten_blocks(self) -> bool:
        """Return whether the node may have forgotten blocks, and a peer may still bring them back."""
        if not self._has_forgotten:
            return False
        found = self._progress()
        may_get_answer = found.has_peers or time.monotonic() < self._started + REDIAL_SECONDS
        return self.is_waiting or (may_get_answer and not _is_level(found))

    async def before_mining(self, *, is_enabled: bool) -> None:
        """Return once the miner may start. `is_enabled` is the setting `mining_catch_up`."""
        if is_enabled and self._has_forgotten:
            await self._after_forgetting()
        elif is_enabled and not self._has_blocks:
            await self._at_first_start()
        if self.is_waiting:
            self.is_waiting = False
            _log.info("starting to mine")
        self._remove_marker()

    async def _after_forgetting(self) -> None:
        self.is_waiting, start = True, time.monotonic()
        found = self._progress()
        if found.lacks_final_block:  # that loss is logged with its own plan
            _log.info("mining is on hold until the lost final blocks are recovered or abandoned")
        elif found.has_peers:
            self._log_wait()
        else:
            _log.info("waiting %g s before mining, in case a node with newer blocks connects", REDIAL_SECONDS)
        while True:
            found = self._progress()
            could_redial = time.monotonic() >= start + REDIAL_SECONDS
            if found.has_peers and _is_level(found) and not found.absent:
                return
            if found.has_peers and _is_level(found) and found.is_sufficient and could_redial:
                return
            if not found.has_peers and not found.is_behind and not found.lacks_final_block and could_redial:
                return
            await asyncio.sleep(POLL_SECONDS)

    async def _at_first_start(self) -> None:
        end = time.monotonic() + FIRST_START_SECONDS
        while (found := self._progress()).has_peers and not _is_level(found):
            if not found.is_answered and time.monotonic() >= end:
                return
            if found.is_answered and not self.is_waiting:
                self.is_waiting = True
                self._log_wait()
            await asyncio.sleep(POLL_SECONDS)

    def _log_wait(self) -> None:
        for line in (WAITING, *step_lines(absent_peers(self._data_dir))):
            _log.warning("%s", line)

    async def remember_peers(self, recent: RecentPeers, connected: Callable[[], Iterable[bytes]]) -> None:
        """Keep `recent` up to date with the node keys of the `connected` peers, except while the miner waits."""
        while True:
            if not self.is_waiting:
                recent.note(connected(), day=int(time.time()) // DAY_SECONDS)
            await asyncio.sleep(5 * POLL_SECONDS)

    async def without_mining(self) -> None:
        """Remove the marker once a node that does not mine has caught up."""
        while self._has_forgotten and not _is_level(self._progress()):  # noqa: ASYNC110 - no event covers all peers
            await asyncio.sleep(10 * POLL_SECONDS)
        self._remove_marker()

    def _remove_marker(self) -> None:
        try:
            if self._has_forgotten:
                self._has_forgotten = False
                self._marker.unlink(missing_ok=True)
        except OSError as error:
            _log.warning(
                "cannot delete %s, so mining will be delayed again at the next start: %s",
                self._marker,
                error.strerror,
            )


def _is_level(found: PeerProgress) -> bool:
    return found.is_answered and not found.is_behind and not found.lacks_final_block
