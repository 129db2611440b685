"""Finds the genesis with which a node starts: in a file, or at another node.

The other node is not trusted. A network's id is a hash that covers its genesis, so the download is checked
against the id that the operator gives.
"""

from __future__ import annotations

import asyncio

from facechain.consensus.params import Genesis
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.genesis_file import (
    MISSING_GENESIS_ADVICE,
    GenesisDocument,
    read_genesis,
    write_document,
)

from .base.errors import CheckFailedError, ClientError, UsageError
from .base.low_level_client import NodeApi
from .base.node_url import without_credentials


def obtain_genesis(config: NodeConfig) -> Genesis:
    """Read or download the genesis, and copy it into the data directory, where later starts find it.

    Raises ClientError if it is missing, cannot be downloaded, or does not have the configured id.
    """
    url = config.genesis if isinstance(config.genesis, str) else None
    if url is not None and not config.network_id:
        raise UsageError(
            "--genesis with a URL needs --network-id, against which the download is checked",
            advice="ask a member whom you trust for the id, which `facechain node status` shows",
        )
    if config.genesis_file.exists():
        source, genesis = str(config.genesis_file), read_genesis(config.genesis_file)
    elif url is not None:
        source, genesis = without_credentials(url), asyncio.run(_download(url))
    else:
        raise UsageError(
            f"the genesis file {config.genesis_file} does not exist, and none is named for download "
            "(--genesis URL --network-id ID)",
            advice=MISSING_GENESIS_ADVICE,
        )
    if config.network_id and genesis.network_id.hex() != config.network_id:
        raise CheckFailedError(
            f"{source} belongs to network {genesis.network_id.hex()}, not to {config.network_id}",
            advice="check --network-id, --genesis and --data-dir",
        )
    if not config.layout.genesis_file.exists():
        write_document(config.layout.genesis_file, GenesisDocument.of(genesis))
    return genesis


async def _download(url: str) -> Genesis:
    """Download a node's genesis. No token is sent, because that node may be a stranger's."""
    try:
        async with NodeApi(url.rstrip("/").removesuffix("/v1/genesis")) as client:
            return await client.genesis()
    except ClientError as error:
        error.advice = (
            "--genesis needs the URL of a node's explorer (port 7441 by default) that can be read without a "
            "token; otherwise ask its operator for the genesis file"
        )
        raise
