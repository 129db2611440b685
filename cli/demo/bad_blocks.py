"""Sends a validator two invalid blocks over the peer protocol, and reports why it rejects them.

Each block is a copy of the validator's newest block with a different nonce, and breaks exactly one rule.
"""

import asyncio
from itertools import count
from typing import TYPE_CHECKING, Final

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from facechain.cli.errors import CheckFailedError
from facechain.client.base.low_level_client import NodeApi
from facechain.consensus.base.signing import LedgerKey, NodeKey
from facechain.consensus.block import Header, SealedHeader, seal_header
from facechain.consensus.proof_of_work import meets_target
from facechain.node.settings.value_types import Endpoint
from facechain.node.wire.errors import ConnectionClosed, DisconnectReason
from facechain.node.wire.handshake import LocalNode
from facechain.node.wire.messages import AnnounceBlock
from facechain.node.wire.transport import connect

if TYPE_CHECKING:
    from facechain.cli.testnet.state_file import NodeRecord

REFUSE_SECONDS: Final = 30.0


async def send_bad_blocks(node: NodeRecord, producer: LedgerKey) -> tuple[str, str]:
    """Send `node` two invalid blocks, and return its reason for rejecting each.

    The first block has a wrong nonce. The second names the producer, but is signed with another key. Raises
    CheckFailedError if the node does not reject one of them.
    """
    async with NodeApi(str(node.url)) as client:
        status = await client.status()
        newest = SealedHeader.decode(await client.sealed_header(status.tip)).header
    network, peer = status.network_id, Endpoint.parse(str(node.peer))
    unmined = seal_header(producer, network, _with_other_nonce(newest, is_mined=False))
    stranger = LedgerKey(Ed25519PrivateKey.generate())
    forged = seal_header(stranger, network, _with_other_nonce(newest, is_mined=True))
    return await _refusal(peer, network, unmined), await _refusal(peer, network, forged)


def _with_other_nonce(header: Header, *, is_mined: bool) -> Header:
    """Return the header with another nonce, so that its hash meets the target only if `is_mined`."""
    others = (header.with_nonce(nonce) for nonce in count() if nonce != header.nonce)
    return next(other for other in others if meets_target(other.hash, other.bits) == is_mined)


async def _refusal(peer: Endpoint, network_id: bytes, block: SealedHeader) -> str:
    """Announce a block, and return the reason that the node gives for disconnecting.

    Each call uses a new node key, because the node bans the sender's key.
    """
    local = LocalNode(
        key=NodeKey(Ed25519PrivateKey.generate()), network_id=network_id, user_agent="facechain demo"
    )
    try:
        async with asyncio.timeout(REFUSE_SECONDS), await connect(peer.host, peer.port, local=local) as link:
            await link.send(AnnounceBlock(sealed_header=block.encode(), byte_count=0, leaves=()))
            while True:
                await link.receive()
    except TimeoutError:
        raise CheckFailedError(
            f"the node at {peer} did not refuse an invalid block within {REFUSE_SECONDS:g} s"
        ) from None
    except ConnectionClosed as closed:
        if closed.reason != DisconnectReason.MISBEHAVIOUR:
            raise CheckFailedError(
                f"the node at {peer} disconnected for an unexpected reason: {closed}"
            ) from None
        return closed.message
