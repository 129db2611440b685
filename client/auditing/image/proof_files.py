"""Fetches the proof that an audited image is registered or that it is not, and verifies proof files offline."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.auditing.trust.header_chain import read_trusted_headers
from facechain.client.auditing.trust.trust_store import TrustStore, read_network, trust_store
from facechain.client.base.errors import (
    CheckFailedError,
    NotFoundError,
    RefusedError,
    UsageError,
    reading_input,
)
from facechain.client.base.hash_parsing import read_digest
from facechain.consensus.base.short_repr import short_repr
from facechain.system.data_dir import DataDir

from .audit import Audit, Result, audit_proof, portable_proof
from .image_reading import AuditedImage, open_image, read_image
from .regeneration_result import REFUTED

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.chain_choice import NodeChain
    from facechain.consensus.audit.light_client import LightClient
    from facechain.consensus.audit.verify_absence import JudgedAbsence


class NoProof(NotFoundError):
    """The node has no valid proof that an image is registered, or that it is not. The message says why."""


@short_repr("content", "absence", "awaits_checkpoint")
@dataclass(frozen=True, slots=True, kw_only=True)
class Proof:
    """A proof that an image or a batch is registered, or that an image is not."""

    content: bytes
    """The bytes of the proof file, for `verify_proof` and `facechain verify`."""
    absence: JudgedAbsence | None = None
    """The verified result if this is a proof that the image is not registered; otherwise None."""
    awaits_checkpoint: bool = False
    """True if the registration and its current status are not yet covered by a verifiable checkpoint.

    Verifying this proof then requires the chain's block headers.
    """


async def fetch_proof(
    client: NodeApi, found: Audit, *, trusted: bytes | None, trust_store: TrustStore | None
) -> Proof:
    """Fetch a proof that the image audited in `found` is registered, or that it is not.

    The proof can be verified later without a node. Raises NoProof if none is available.
    """
    from facechain.consensus.audit.proof_file_format import Evidence

    if found.regenerated is False:
        raise NoProof(
            f"the audit failed because {REFUTED}. A proof file cannot record that, and would make the image "
            "appear to have passed"
        )
    if trust_store is not None and found.result in {Result.UNVOUCHED, Result.CANNOT_TELL}:
        node = (await trust_store.at(client)).node
        if node is not None and node.conflict is not None:
            raise NoProof(f"the node's chain is not trusted: {node.conflict.text}")
    if found.claims:
        content = await portable_proof(client, found)
        if content is None:
            raise NoProof("there is no valid evidence")
        return Proof(content=content, awaits_checkpoint=not Evidence.decode(content).links)
    pixel_hash = found.digest if found.image is None else found.image.pixel_hash
    if pixel_hash is None:
        raise NoProof("an image that cannot be registered has no proof of absence")
    try:
        content, absence = await _fetch_absence(client, pixel_hash, trusted=trusted, trust_store=trust_store)
    except (NotFoundError, RefusedError) as error:
        raise NoProof(f"the node has no proof of absence: {error.message}") from error
    return Proof(content=content, absence=absence.for_bare_hash() if found.image is None else absence)


@reading_input()
def verify_proof(
    image: Path | bytes | str,
    proof: Path | bytes,
    *,
    network: Path | str | None = None,
    headers: Path | None = None,
    data_dir: Path | None = None,
) -> Audit | JudgedAbsence:
    """Verify a proof file without a node.

    Return a `JudgedAbsence` for a proof of absence, and an `Audit` otherwise. Both have a `result`.

    Args:
        image: the image file, its bytes, or its pixel hash or file hash in hex. A proof of absence covers
            only pixel hashes, so if you pass a hash, the result's `reasons` warn that a file with that
            SHA-256 may still be registered.
        proof: the proof file, or its bytes.
        network: the network to trust, as its genesis file or its id in hex. Default: the data directory's
            network.
        headers: a file from `facechain headers sync`. Its chain must contain the proof's newest block. It counts
            only if you also trust a network.
        data_dir: the data directory whose trust store is consulted and updated. The trust store holds the
            headers and the checkpoint that were verified earlier.

    Raises:
        UsageError: a file is malformed.
        CheckFailedError: the headers are invalid, are dated in the future, or belong to another network.
    """
    from facechain.consensus.audit.absence_file import MAX_FILE_BYTES, is_absence_file
    from facechain.consensus.audit.batch_evidence import is_batch_proof
    from facechain.consensus.base.errors import DecodeError

    folder = None if data_dir is None else DataDir(root=data_dir)
    trusted = read_network(network, folder)
    store = None if folder is None else trust_store(trusted, folder)
    own = _read_subject(image)
    if isinstance(proof, Path):
        with proof.open("rb") as file:
            name, data = str(proof), file.read(MAX_FILE_BYTES + 1)
    else:
        name, data = "proof", proof
    if is_batch_proof(data):
        raise UsageError(
            f"{name} is a proof for a batch, not for a single image",
            advice="use it to verify the batch's folder",
        )

    def judge(chain: LightClient | None, trust_store: TrustStore | None) -> Audit | JudgedAbsence:
        try:
            if is_absence_file(data):
                pixel_hash = own if isinstance(own, bytes) else own.pixel_hash
                found = _judge_absence_file(
                    data, pixel_hash, trusted=trusted, headers=chain, trust_store=trust_store
                )
                return found.for_bare_hash() if isinstance(own, bytes) else found
            return audit_proof(own, data, trusted=trusted, headers=chain, trust_store=trust_store)
        except DecodeError as error:
            raise UsageError(f"{name}: {error.what}", expected=error.expected, got=error.got) from error

    def check_alone() -> None:
        if judge(None, None).result is Result.FAILED:
            raise CheckFailedError(
                f"{name} is not a valid proof for this image",
                advice="run the verification again without the headers to see why",
            )

    chain = None if headers is None else read_trusted_headers(headers, trusted, check_alone=check_alone)
    return judge(None if chain is None else chain.client, store)


def _read_subject(image: Path | bytes | str) -> AuditedImage | bytes:
    if isinstance(image, str):
        return read_digest(image)
    return open_image(image) if isinstance(image, Path) else read_image(image, "image")


async def _fetch_absence(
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
        found = _judge_absence_file(
            data, pixel_hash, trusted=trusted, trust_store=trust_store, node=None if own is None else own.node
        )
    except DecodeError as error:
        raise CheckFailedError(f"cannot read the node's proof of absence: {error.message}") from error
    if found.result is Result.FAILED:
        raise CheckFailedError(
            f"the node's proof of absence failed verification: {found.headline}", advice="ask another node"
        )
    return data, found


def _judge_absence_file(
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
