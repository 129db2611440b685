"""Resolves `--trust-network`, a network's id, genesis file or link, and creates a client that trusts that network."""

import os
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.cli.errors import UsageError
from facechain.client.auditing.trust import trust_store
from facechain.client.base.hash_parsing import hash_unless_file
from facechain.client.base.node_url import API_VARIABLE
from facechain.media.dataset.link import is_web_address

from .options import is_typed, unnamed_api

if TYPE_CHECKING:
    from facechain.client.synchronous import NodeClient
    from facechain.system.data_dir import DataDir


def trusted_network(text: str | None, data_dir: DataDir) -> bytes | None:
    """Return the id of the network that the user trusts. `text` is that id in hex, a genesis file's path, or a link.

    If `text` is None, the data directory's genesis file is used. Return None if that is missing too.
    """
    if text is not None and is_web_address(text):
        from facechain.client.base.links import read_link

        if (network := read_link(text).network) is None:
            raise UsageError(
                "the link does not specify a network",
                advice="copy the whole link, which ends with ?network=…",
            )
        return network
    named = None if text is None else hash_unless_file(text) or Path(text)
    return trust_store.trusted_network(named, data_dir)


def named_network(text: str | None, data_dir: DataDir) -> str | None:
    """Return the id, in hex, of the network that the user named with `text`, or None if the user named none."""
    trusted = None if text is None else trusted_network(text, data_dir)
    return None if trusted is None else trusted.hex()


def is_api_named(api: str) -> bool:
    """Return whether the user named this node for the running command. Only then does it go before a link."""
    return is_typed("api") or api != (os.environ.get(API_VARIABLE) or unnamed_api())


def node_client(api: str, data_dir: DataDir, trust_network: str | None = None) -> NodeClient:
    """Return a client of the node at `api` that trusts the network in `--trust-network`. Use it in a `with` block."""
    from facechain.client.base.node_requests import COMMAND_PATIENCE_SECONDS
    from facechain.client.synchronous import NodeClient

    network = named_network(trust_network, data_dir)
    address = api if is_api_named(api) else None
    return NodeClient(
        address, network=network, data_dir=data_dir.root, patience_seconds=COMMAND_PATIENCE_SECONDS
    )


def network_and_trust_store(
    trust_network: str | None, data_dir: DataDir
) -> tuple[bytes | None, trust_store.TrustStore | None]:
    """Return (id of the network that the user trusts, trust store), or (None, None) if no network is trusted.

    The trust store keeps the checkpoint and the block headers that earlier audits on that network verified.
    """
    trusted = trusted_network(trust_network, data_dir)
    return trusted, trust_store.trust_store(trusted, data_dir)
