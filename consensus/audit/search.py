"""Where an image was looked for without success, and whether that settles anything.

Owns what the answers *not found* and *altered* stand on: whom one asked, on which network, and how much of its chain
that node has. It reads no clock; the node's own time is handed in.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from .revocation import Cause, Reason, Severity

STALE_MS: Final = 3_600_000
"""Age of the tip from which a node may have missed blocks. Idle networks make empty ones all the time."""

NAMED_DIGITS: Final = 16
"""Hex digits of a network's id in a sentence."""

OTHER_NODE: Final = "ask another node"


@dataclass(frozen=True, slots=True, kw_only=True)
class Search:
    """What a node that was asked says of itself."""

    asked: str
    """Who that is, e.g. its address."""
    network_name: str
    network_id: bytes
    height: int
    """Of its tip."""
    time_ms: int
    """Of its tip."""
    now_ms: int
    """By its clock."""
    peers: int
    is_sole_producer: bool = False
    """It holds the only producer's key, so it misses no block for want of peers."""
    syncing: bool = False
    pruned_below: int = 0
    """Height below which it dropped the records, 0 or 1 when it did not."""
    clock_trouble: str = ""
    """What is wrong with its clock."""
    unproven: str = ""
    """Why it cannot prove a registration that it names."""

    @property
    def where(self) -> str:
        """Return network, height, time and who was asked."""
        return (
            f"network {self.network_name} ({self.network_id.hex()[:NAMED_DIGITS]}…), up to block "
            f"{self.height} of {moment(self.time_ms)}, according to {self.asked}"
        )

    def facts(self) -> dict[str, object]:
        """Return the same for answers in JSON."""
        return {
            "network": {"name": self.network_name, "id": self.network_id.hex()},
            "height": self.height,
            "time_ms": self.time_ms,
            "asked": self.asked,
        }

    def gaps(self, network_id: bytes | None) -> tuple[Reason, ...]:
        """Return why the node may not know a registration on the network that counts; none when it should know all."""
        return tuple(
            Reason(cause=Cause.SEARCH_INCOMPLETE, severity=Severity.CAUTION, text=text, remedy=remedy)
            for text, remedy in self._gaps(network_id)
        )

    def _gaps(self, network_id: bytes | None) -> Iterator[tuple[str, str]]:
        if network_id not in {None, self.network_id}:
            yield "the node that was asked is on another network", "ask a node of the network that you named"
        if self.unproven:
            yield f"the node names a registration but cannot prove it: {self.unproven}", OTHER_NODE
        if self.syncing:
            yield "the node that was asked is still fetching blocks", "try again when it has caught up"
        if not self.peers and not self.is_sole_producer:
            yield "the node that was asked has no peers, so it may have missed blocks", OTHER_NODE
        if self.clock_trouble:
            yield f"the node that was asked has a wrong clock: {self.clock_trouble}", OTHER_NODE
        elif self.now_ms - self.time_ms > STALE_MS:
            yield f"the newest block of the node that was asked dates from {moment(self.time_ms)}", OTHER_NODE
        if self.pruned_below > 1:
            text = f"the node that was asked has pruned the records below block {self.pruned_below}"
            yield text, "ask a node that keeps all records"


def moment(time_ms: int) -> str:
    """Return a time for people; one that no calendar has as milliseconds."""
    try:
        return datetime.fromtimestamp(time_ms / 1_000, tz=UTC).isoformat(timespec="seconds")
    except (OverflowError, ValueError, OSError):
        return f"{time_ms} ms"
