"""Defines the snapshot of one test network node that a status poll returns."""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import NodeStatus

    from .state_file import NodeRecord


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeSnapshot:
    """The result of polling one test network node: whether its process was running, and what its API reported."""

    node: NodeRecord
    is_running: bool
    status: NodeStatus | None
    """The node's status from its API, or None if it did not answer."""
    was_killed: bool = False
    """Whether a command has ended the node on purpose."""
    token: str | None = field(default=None, repr=False)
    """The node's API token, which it may demand for reads too."""

    def client(self, request_seconds: float) -> NodeApi:
        """Return a client of this node's API, to be used with `async with`."""
        from facechain.client.base.low_level_client import NodeApi

        return NodeApi(self.node.url or "", token=self.token, request_seconds=request_seconds)

    @property
    def tip(self) -> tuple[int, bytes] | None:
        """The height and hash of the node's tip, or None if it did not answer."""
        return None if self.status is None else (self.status.height, self.status.tip)

    @property
    def peers(self) -> int:
        """The number of connected peers."""
        return 0 if self.status is None else int(self.status.content.get("peers", 0))

    @property
    def mempool(self) -> int:
        """The number of statements in the node's mempool."""
        return 0 if self.status is None else int(self.status.content.get("mempool", {}).get("statements", 0))

    @property
    def equivocators(self) -> int:
        """The number of keys that the node has seen sign conflicting blocks or statements since it started."""
        return 0 if self.status is None else int(self.status.content.get("equivocations", {}).get("keys", 0))
