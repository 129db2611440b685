"""Counters of peer offences, bans, evictions and feeler connections, which the HTTP API publishes as metrics.

Reasons are this node's own codes (consensus rules and `wire.errors.DisconnectReason`), never text from a peer, so the
number of labels stays small.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Final

BY_OPERATOR: Final = "operator"
"""The reason under which bans made by the operator are counted."""


@dataclass(slots=True, kw_only=True)
class PeerCounts:
    """Counters of peer offences, bans, evictions and feeler connections since the node started."""

    offences: Counter[str] = field(default_factory=Counter)
    """Number of peer offences, by reason. It includes peers that the operator added, which are never banned."""
    bans: Counter[str] = field(default_factory=Counter)
    """Number of bans imposed, by reason."""
    evictions: int = 0
    """Number of inbound connections closed to admit a new peer."""
    feelers_worked: int = 0
    """Number of successful feelers: short connections that test whether an address is reachable."""
    feelers_failed: int = 0
