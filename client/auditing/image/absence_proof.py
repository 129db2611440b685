"""Fetches and verifies proofs that an image is not registered."""

from typing import TYPE_CHECKING

from facechain.client.base.errors import CheckFailedError, UsageError

if TYPE_CHECKING:
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.chain_choice import NodeChain
    from facechain.consensus.audit.light_client import LightClient
    from facechain.consensus.audit.verify_absence import JudgedAbsence


async def fetch_absence(
    client: NodeApi, pixel_hash: bytes, *, trusted: bytes | None, trust_store: TrustStore | None
) -> tuple[bytes, JudgedAbsence]:
    """Fetch and verify a proof that a pixel hash is not registered. Return the proof's bytes and the verdict on it.

    Raises:
        RefusedError: the image is registered, or the network's protocol version does not support such proofs.
        CheckFailedError: the node's proof is invalid.
    """
    from facechain.consensus.audit.judgement import Result
    from facechain.consensus.base.errors import DecodeError

    own = None if trust_store is None else await trust_store.follow(client, None)
    data = await client.absence(pixel_hash)
    try:
        found = judge_absence_file(
            data, pixel_hash, trusted=trusted, trust_store=trust_store, node=None if own is None else own.node
        )
    except DecodeError as error:
        raise CheckFailedError(f"cannot read the node's proof of absence: {error.message}") from error
    if found.result is Result.FAILED:
        raise CheckFailedError(
            f"the node's proof of absence failed verification: {found.headline}", advice="ask another node"
        )
    return data, found


def judge_absence_file(
    data: bytes,
    pixel_hash: bytes | None,
    *,
    trusted: bytes | None,
    headers: LightClient | None = None,
    trust_store: TrustStore | None = None,
    node: NodeChain | None = None,
) -> JudgedAbsence:
    """Verify a proof that no image with this pixel hash is registered, and return the verdict.

    `data` is the proof file. It is checked against the block headers in `headers`. If that is None, the
    headers come from `trust_store`, which stores those that earlier audits verified. Raise DecodeError if the file
    is malformed. `node` is the chain of the node that has just sent the file.
    """
    from dataclasses import replace

    from facechain.consensus.audit.absence_file import AbsenceFile
    from facechain.consensus.audit.judgement import TrustAnchors
    from facechain.consensus.audit.verify_absence import judge_absence
    from facechain.consensus.params import Genesis

    if pixel_hash is None:
        raise UsageError("there is no proof of absence for an image whose pixels cannot be registered")
    file = AbsenceFile.decode(data)
    own = (
        TrustAnchors(network_id=trusted)
        if trust_store is None
        else trust_store.own(Genesis.decode(file.genesis))
    )
    found = judge_absence(
        file, replace(own, headers=headers or own.headers, node=node), pixel_hash=pixel_hash
    )
    if trust_store is not None and found.voucher is not None:
        trust_store.remember(found.seen)
    return found
