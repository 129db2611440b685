"""Finds the genesis with which a node starts: in a file, at another node's explorer, or at its peers.

No other node is trusted. A network's id is a hash that covers its genesis, so a downloaded genesis is checked
against the id that the operator gives. Without an id, the operator must confirm the network that the peers
report.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

from facechain.client.base.errors import (
    CheckFailedError,
    ClientError,
    RefusedError,
    UnreachableError,
    UsageError,
)
from facechain.client.base.low_level_client import NodeApi
from facechain.client.base.node_url import without_credentials
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.params import Genesis
from facechain.node.keys.node_key import open_node_key
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.genesis_file import (
    GenesisDocument,
    missing_genesis_advice,
    read_genesis,
    write_document,
)
from facechain.node.settings.known_network import known_network
from facechain.node.settings.value_types import PEER_PORT, Endpoint
from facechain.node.wire.errors import DisconnectReason, WireError
from facechain.node.wire.genesis_exchange import ANY_NETWORK
from facechain.node.wire.handshake import LocalNode
from facechain.node.wire.transport import request_genesis
from facechain.system.data_dir import DataDir, default_data_dir
from facechain.version import find_version


def obtain_genesis(config: NodeConfig, *, approves: Callable[[Genesis], bool] = lambda _: False) -> Genesis:
    """Read or download the genesis, and copy it into the data directory for later starts.

    The sources are, in order of precedence: a genesis file, the URL in the setting `genesis`, and the peers.
    If the settings have no network id, `approves` is called to accept or reject the genesis from the peers. A
    genesis that is already in the data directory is never replaced.

    Raises ClientError if the genesis is missing, cannot be downloaded, does not have the configured id, or is
    not approved.
    """
    url = config.genesis if isinstance(config.genesis, str) else None
    if url is not None and not config.network_id:
        raise UsageError(
            "--genesis with a URL requires --network-id, which is used to check the download",
            advice=Step(
                "ask a member you trust for the id, which ", Command("facechain node status"), " shows"
            ),
        )
    if config.genesis_file.exists():
        source, genesis = str(config.genesis_file), read_genesis(config.genesis_file)
    elif url is not None:
        source, genesis = without_credentials(url), asyncio.run(_download(url))
    elif config.genesis is None and config.peers:
        source, genesis = "the peers' genesis file", _genesis_of_peers(config, approves)
    else:
        raise UsageError(
            f"the genesis file {config.genesis_file} does not exist"
            + ("" if config.genesis else ", and neither --peers nor --genesis URL --network-id ID was given"),
            advice=missing_genesis_advice(config.genesis_file),
        )
    if config.network_id and genesis.network_id.hex() != config.network_id:
        raise CheckFailedError(
            f"{source} belongs to network {genesis.network_id.hex()}, not to {config.network_id}",
            advice="check --network-id, --genesis and --data-dir",
        )
    if not config.layout.genesis_file.exists():
        write_document(config.layout.genesis_file, GenesisDocument.of(genesis))
    return genesis


def is_users_network(network_id: bytes, environment: Mapping[str, str]) -> bool:
    """Return whether the user's default data directory belongs to this network, so that audits trust it already.

    That is the platform's folder, or the one that FACECHAIN_DATA_DIR names.
    """
    named = environment.get("FACECHAIN_DATA_DIR")
    for root in (default_data_dir(), *([Path(named).expanduser()] if named else [])):
        with suppress(OSError, DecodeError):
            if known_network(DataDir(root=root)) == network_id:
                return True
    return False


def _genesis_of_peers(config: NodeConfig, approves: Callable[[Genesis], bool]) -> Genesis:
    """Ask all configured peers, and return the genesis on which those that answer agree."""
    local = LocalNode(
        key=open_node_key(config.data_dir), network_id=ANY_NETWORK, user_agent=f"facechain/{find_version()}"
    )
    results = asyncio.run(_ask_all(config.peers, local))
    answers = {peer: result for peer, result in results.items() if isinstance(result, Genesis)}
    if not answers:
        errors = {peer: result for peer, result in results.items() if isinstance(result, WireError)}
        raise _no_answer(errors, local.key.public)
    network_id = _agreed_network(answers, config.network_id)
    genesis = next(iter(answers.values()))
    _check_storable(genesis)
    if config.network_id:
        return genesis
    if not approves(genesis):
        raise RefusedError(
            f"the node has not joined network {network_id.hex()}",
            advice="ask a member you trust for the network's id, and pass it with --network-id",
        )
    return genesis


async def _ask_all(peers: tuple[Endpoint, ...], local: LocalNode) -> dict[Endpoint, Genesis | WireError]:
    async def ask(peer: Endpoint) -> Genesis | WireError:
        try:
            return await request_genesis(peer.host, peer.port, local=local)
        except WireError as error:
            return error

    return dict(zip(peers, await asyncio.gather(*map(ask, peers)), strict=True))


def _agreed_network(answers: Mapping[Endpoint, Genesis], expected_hex: str) -> bytes:
    """Return the network id that all peers report.

    Raise CheckFailedError if the peers disagree, or if their network is not the expected one.
    """
    first_peers = {answer.network_id: peer for peer, answer in reversed(list(answers.items()))}
    if len(first_peers) > 1:
        listed = ", ".join(f"{peer} is on {network.hex()}" for network, peer in first_peers.items())
        raise CheckFailedError(
            f"the peers belong to different networks: {listed}",
            advice="remove the peers of the other network from --peers",
        )
    network_id, peer = first_peers.popitem()
    if expected_hex not in {"", network_id.hex()}:
        raise CheckFailedError(
            f"the peer {peer} belongs to network {network_id.hex()}, not to {expected_hex}",
            advice="check --network-id and --peers",
        )
    return network_id


def _check_storable(genesis: Genesis) -> None:
    """Refuse a genesis that the next start could not read from genesis.json, such as one with an unprintable name."""
    try:
        GenesisDocument.decode(GenesisDocument.of(genesis).encode())
    except DecodeError as error:
        raise CheckFailedError(
            f"the peers sent an unusable genesis file: {error}", advice="check --peers"
        ) from error


def _no_answer(errors: Mapping[Endpoint, WireError], node_key: bytes) -> ClientError:
    """Return the error to raise when every peer was unreachable or refused to send the genesis."""
    admission = f"ask its operator to admit this machine's address or the node key {node_key.hex()}"
    for peer, error in errors.items():
        if error.reason == DisconnectReason.BANNED:
            return RefusedError(
                f"{peer} refused to send its genesis file to this node: {error.message}", advice=admission
            )
    peer, error = next(iter(errors.items()))
    cause = error.message if str(peer) in error.message else f"{peer}: {error.message}"
    return UnreachableError(
        f"no peer sent the genesis file: {cause}",
        advice=f"check that the peer is running and that --peers specifies its peer port ({PEER_PORT} by "
        f"default); if the peer admits only certain nodes, {admission}",
    )


async def _download(url: str) -> Genesis:
    """Download a node's genesis. No token is sent, because that node may be a stranger's."""
    try:
        async with NodeApi(url.rstrip("/").removesuffix("/v1/genesis")) as client:
            return await client.genesis()
    except ClientError as error:
        error.advice = (
            "--genesis needs the URL of a node's explorer (port 7441 by default) that can be read without a "
            "token; otherwise ask the node's operator for the genesis file"
        )
        raise
