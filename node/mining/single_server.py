"""Recognises a node that is meant to run without peers, so that `doctor` and the alerts do not ask for any."""

from collections.abc import Mapping
from typing import Any

from facechain.consensus.audit.not_found_reliability import needs_no_peers


def is_single_server(status: Mapping[str, Any], *, has_named_peers: bool) -> bool:
    """Return whether the node with this `status` mines the chain alone, and has neither a configured nor a recent peer."""
    return needs_no_peers(status) and not has_named_peers and not status.get("recent_peers")
