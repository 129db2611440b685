"""A node of a test network as a look at it found it: its record, whether its process runs, what it answers."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ...node.client.base.answers import NodeStatus
    from .record import NodeRecord


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeView:
    """A node as it was found."""

    node: NodeRecord
    is_running: bool
    status: NodeStatus | None
    """None when it does not answer."""

    @property
    def tip(self) -> tuple[int, bytes] | None:
        """Height and hash."""
        return None if self.status is None else (self.status.height, self.status.tip)

    @property
    def peers(self) -> int:
        """Connected peers."""
        return 0 if self.status is None else int(self.status.content.get("peers", 0))

    @property
    def mempool(self) -> int:
        """Statements that wait."""
        return 0 if self.status is None else int(self.status.content.get("mempool", {}).get("statements", 0))

    @property
    def equivocators(self) -> int:
        """Keys that it saw say two things in one place since it started."""
        return 0 if self.status is None else int(self.status.content.get("equivocations", {}).get("keys", 0))
