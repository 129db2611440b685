"""Remembers which nodes were connected to a miner's node, in a file that outlives the store and is backed up.

A second node usually dials the first, whose settings then name no peer. After a restore, this file is how the
first knows that another node may have its newest blocks (see `catch_up`).
"""

import json
import logging
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.system.files.atomic_write import write_durably

FILE_NAME: Final = "recent-peers.json"
FORMAT: Final = "facechain-recent-peers-1"
KEPT_DAYS: Final = 14
"""A node is forgotten after it has stayed away for this long, so that a restore does not wait for past visitors."""
PEERS_MAX: Final = 32
"""Most nodes that are remembered. Newcomers do not replace them, so strangers cannot push a known node out."""

_log = logging.getLogger(__name__)


class RecentPeers:
    """The node keys of the recent peers, each with the last day on which it was connected."""

    def __init__(self, data_dir: Path) -> None:
        """Read the file in a data directory. A missing or damaged file names no peer."""
        self._path = data_dir / FILE_NAME
        try:
            content = parse_json(self._path.read_bytes())
            days = content["peers"] if content["format"] == FORMAT else {}
            self._days = {bytes.fromhex(key): int(day) for key, day in days.items()}
        except OSError, ValueError, KeyError, TypeError, AttributeError:
            self._days = {}

    @property
    def keys(self) -> frozenset[bytes]:
        return frozenset(self._days)

    def forget(self) -> None:
        """Delete the file, so that the miner waits for none of these nodes."""
        self._days = {}
        self._path.unlink(missing_ok=True)

    def note(self, connected: Iterable[bytes], *, day: int) -> None:
        """Record the peers that are connected on a day, counted from 1970. The file is written only if it changes."""
        days = self._days | dict.fromkeys(connected, day)
        days = dict([item for item in days.items() if item[1] > day - KEPT_DAYS][:PEERS_MAX])
        if days == self._days:
            return
        self._days = days
        content = {"format": FORMAT, "peers": {key.hex(): last for key, last in days.items()}}
        try:
            write_durably(self._path, json.dumps(content).encode() + b"\n")
        except OSError as error:
            _log.warning("cannot write %s: %s", self._path, error.strerror)
