"""Resolves `--trust-network`, a network id or genesis file, and creates a client that trusts that network."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING

from ...node.client.auditing.trust import trust_store
from ...node.client.base.node_url import API_VARIABLE, DEFAULT_API
from .hexadecimal import hash_unless_file
from .options import is_typed

if TYPE_CHECKING:
    from ...node.client.synchronous import NodeClient
    from ...node.settings.data_dir import DataDir


def trusted_network(text: str | None, data_dir: DataDir) -> bytes | None:
    """Return the id of the network that the user trusts. `text` is that id in hex, or a genesis file's path.

    If `text` is None, the data directory's genesis file is used. Return None if that is missing too.
    """
    named = None if text is None else hash_unless_file(text) or Path(text)
    return trust_store.trusted_network(named, data_dir)


def is_api_named(api: str) -> bool:
    """Return whether the user named this node for the running command. Only then does it go before a link."""
    return is_typed("api") or api != (os.environ.get(API_VARIABLE) or DEFAULT_API)


def node_client(api: str, data_dir: DataDir, trust_network: str | None = None) -> NodeClient:
    """Return a client of the node at `api` that trusts the network in `--trust-network`. Use it in a `with` block."""
    from ...node.client.base.node_requests import COMMAND_PATIENCE_SECONDS
    from ...node.client.synchronous import NodeClient

    trusted = trusted_network(trust_network, data_dir)
    network = None if trusted is None or trust_network is None else trusted.hex()
    address = api if is_api_named(api) else None
    return NodeClient(
        address, network=network, data_dir=data_dir.root, patience_seconds=COMMAND_PATIENCE_SECONDS
    )
