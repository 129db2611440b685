"""Counts peer offences, bans, evictions and connections that test an address. The HTTP API publishes the counts.

Offences and bans are counted by reason. A reason is one of this node's own codes (a consensus rule or a
`wire.errors.DisconnectReason`), never text from a peer. The number of Prometheus label values thus stays
small.
"""

from collections import Counter
from dataclasses import dataclass, field
from typing import Final

BY_OPERATOR: Final = "operator"
"""The reason under which bans made by the operator are counted."""


@dataclass(slots=True, kw_only=True)
class PeerCounts:
    """Counts of peer offences, bans, evictions and connections that test an address, since the node started."""

    offences: Counter[str] = field(default_factory=Counter)
    """Number of peer offences, by reason. It includes peers that the operator added, which are never banned."""
    bans: Counter[str] = field(default_factory=Counter)
    """Number of bans imposed, by reason."""
    evictions: int = 0
    """Number of inbound connections closed to admit a new peer."""
    feelers_worked: int = 0
    """Number of successful feelers: short connections that test whether an address is reachable."""
    feelers_failed: int = 0
