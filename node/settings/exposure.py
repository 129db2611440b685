"""Says who can get a node's published files, for its log and for `doctor`.

The peer port serves files too, so an API on loopback does not keep them private.
"""

import json
from collections.abc import Iterable

from .config import NodeConfig
from .value_types import Endpoint


def is_closed(config: NodeConfig) -> bool:
    """Return whether the node keeps its blocks and files from visitors, and from peers that nobody has named."""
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
    elif is_closed(config):
        peers = "only the nodes that the operator has named"
    elif config.max_inbound:
        peers = f"{_who_reaches(peer)}, and {peers}"
    return (
        f"published files can be downloaded over the peer protocol by {peers}; and through the API by "
        f"{visitors}"
    )


def admitting_line(config: NodeConfig, peers: Iterable[str]) -> str:
    """Return the line of `config.toml` with which a closed node also admits these IP addresses or node keys."""
    return f"mirror_peers = {json.dumps(list(dict.fromkeys([*map(str, config.mirror_peers), *peers])))}"


def _who_reaches(address: Endpoint) -> str:
    if address.is_loopback:
        return f"anybody on this machine, at {address}"
    return f"anybody who can reach {address}"
