"""Decides whether a node's answer that an image is not registered is conclusive.

Two audit results rest on that answer: *not found*, and *altered* (an unregistered copy of a registered
image). Both require that the node knows every registration. A node that is syncing, isolated, pruned or on
another network may lack some, and the audit then says that it cannot tell.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from facechain.consensus.base.display import time_text

from .revocation import Cause, Reason, Severity

STALE_MS: Final = 3_600_000
"""Age of a node's newest block at which the node is assumed to be out of date.

Producers mine empty blocks when there is nothing to register, so an up-to-date node has a recent block.
"""

OTHER_NODE: Final = "ask another node"

_WAITING: Final = Reason(
    cause=Cause.SUBMISSIONS_WAITING,
    severity=Severity.CAUTION,
    text="submissions are waiting for a block at this node",
    remedy="if the image was just submitted, check again after the next block",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Search:
    """The status of a node at the time when it was searched for an image and did not find it.

    The status shows whether the node may have missed a registration.
    """

    asked: str
    """A description of the node that was asked, such as its address."""
    network_name: str
    network_id: bytes
    height: int
    """Height of the node's tip."""
    time_ms: int
    """Timestamp of the node's tip."""
    now_ms: int
    """The current time according to the node's clock."""
    peers: int
    is_sole_producer: bool = False
    """Whether the node is the network's only block producer, so that it cannot miss blocks even without peers."""
    syncing: bool = False
    pruned_below: int = 0
    """Block height below which the node has deleted its lists of registered images. 0 or 1 if it has deleted none."""
    clock_trouble: str = ""
    """A description of what is wrong with the node's clock. Empty if nothing is."""
    unproven: str = ""
    """What went wrong if the node claimed that the image is registered, but gave no proof. Otherwise empty."""
    has_waiting: bool = False
    """Whether any batch waits for a block at the node. This does not depend on the image that was searched for."""
    conflict: Reason | None = None
    """Set if the node's chain conflicts with the auditor's checkpoint."""
    behind: Reason | None = None
    """Set if the node's chain ends below the auditor's checkpoint."""

    @property
    def where(self) -> str:
        """A phrase that names the network, the newest block and the node that was searched."""
        return (
            f"network {self.network_name} ({self.network_id.hex()}), up to block "
            f"{self.height} of {time_text(self.time_ms)}, according to {self.asked}"
        )

    def facts(self) -> dict[str, object]:
        """Return the network, the newest block and the node that was searched, for JSON output."""
        return {
            "network": {"name": self.network_name, "id": self.network_id.hex()},
            "height": self.height,
            "time_ms": self.time_ms,
            "asked": self.asked,
        }

    def gaps(self, network_id: bytes | None) -> tuple[Reason, ...]:
        """Return the reasons why the searched node may have missed a registration, such as being out of date.

        `network_id` is the network that the auditor trusts, if any.
        """
        return tuple(
            Reason(cause=Cause.SEARCH_INCOMPLETE, severity=Severity.CAUTION, text=text, remedy=remedy)
            for text, remedy in self._gaps(network_id)
        )

    def cautions(self) -> tuple[Reason, ...]:
        """Return what a negative answer should also say. Unlike `gaps`, these do not change its result."""
        return tuple(filter(None, (self.behind, _WAITING if self.has_waiting else None)))

    def _gaps(self, network_id: bytes | None) -> Iterator[tuple[str, str]]:
        if self.conflict is not None:
            yield self.conflict.text, self.conflict.remedy
        if network_id not in {None, self.network_id}:
            yield "the node that was asked is on another network", "ask a node on the network you specified"
        if self.unproven:
            yield f"the node names a registration but cannot prove it: {self.unproven}", OTHER_NODE
        if self.syncing:
            yield "the node that was asked is still fetching blocks", "try again when it has caught up"
        if not self.peers and not self.is_sole_producer:
            yield "the node that was asked has no peers, so it may have missed blocks", OTHER_NODE
        if self.clock_trouble:
            yield f"the node that was asked has a wrong clock: {self.clock_trouble}", OTHER_NODE
        elif self.now_ms - self.time_ms > STALE_MS:
            yield (
                f"the newest block of the node that was asked dates from {time_text(self.time_ms)}",
                OTHER_NODE,
            )
        if self.pruned_below > 1:
            text = f"the node that was asked has pruned the records below block {self.pruned_below}"
            yield text, "ask a node that keeps all records"


NO_PEERS: Final = "has no peers"


def is_catching_up(status: Mapping[str, Any]) -> bool:
    """Return whether a node lacks blocks for longer than they take to arrive. `status` is its status as JSON."""
    return bool(status.get("catching_up", status.get("syncing")))


def needs_no_peers(status: Mapping[str, Any]) -> bool:
    """Return whether a node mines all blocks itself, even if a reserve key may mine too."""
    return bool(status.get("sole_producer") or status.get("mined_recent_blocks"))


def why_lacking_blocks(status: Mapping[str, Any]) -> str | None:
    """Return why a node must be taken to lack blocks, as a phrase such as "has no peers", or else None."""
    if is_catching_up(status):
        return "is still fetching blocks"
    return NO_PEERS if status.get("peers") == 0 and not needs_no_peers(status) else None


def why_cut_off(status: Mapping[str, Any]) -> str | None:
    """Return why a node may lack the newest blocks, or None if nothing suggests that. An old tip counts too."""
    return why_lacking_blocks(status) or ("is not receiving new blocks" if status.get("stale_tip") else None)
