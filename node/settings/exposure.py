"""Says who can get a node's published files, for its log and for `doctor`.

The peer port hands out files too, so neither a token nor an API on loopback keeps them private.
"""

from __future__ import annotations

from .config import NodeConfig
from .value_types import Endpoint


def is_closed(config: NodeConfig) -> bool:
    """Return whether the API keeps published files from visitors."""
    return config.api_read_token or config.api_detect_only


def who_gets_files(config: NodeConfig, *, peer: Endpoint, api: Endpoint) -> str:
    """Return a sentence that names everybody who can get the files of a node that listens at these addresses."""
    visitors = _who_reaches(api)
    if config.api_detect_only:
        visitors = "nobody"
    elif config.api_read_token:
        visitors = "anybody with a token"
    elif config.public_url:
        visitors += f" or {config.public_url}"
    peers = "the nodes that this one connects to"
    if config.allow:
        peers = "only the nodes in the allow setting"
    elif config.max_inbound:
        peers = f"{_who_reaches(peer)}, and {peers}"
    return (
        f"published files can be downloaded over the peer protocol by {peers}; and through the API by "
        f"{visitors}"
    )


def open_port_warning(config: NodeConfig) -> tuple[str, str] | None:
    """Return the finding and its advice, if the API is closed to visitors while any peer gets the images."""
    if not is_closed(config) or config.allow or not config.max_inbound:
        return None
    setting = "api_read_token" if config.api_read_token else "api_detect_only"
    return (
        (
            f"{setting} only restricts the API: any node on this facechain network that can reach the "
            "peer port can still "
            "download the published images"
        ),
        "list your peers in the allow setting, or set max_inbound = 0 if you have none",
    )


def _who_reaches(address: Endpoint) -> str:
    if address.is_loopback:
        return f"anybody on this machine, at {address}"
    return f"anybody who can reach {address}"
