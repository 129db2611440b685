"""Checks of individual parts of a proof: a header, a statement's inclusion in a block, or a state entry.

Three modules combine these checks. :mod:`.evidence_verification` verifies that an image is registered,
:mod:`.verify_absence` that it is not, and :mod:`.role_and_header_files` that a key has a role.
"""

import struct
from collections.abc import Sequence
from contextlib import suppress

from facechain.consensus.base import merkle
from facechain.consensus.base.errors import DecodeError, ProofError
from facechain.consensus.base.hashing import HASH_BYTES, sha256, tagged_hash
from facechain.consensus.block import BODY_TAG, Header, SealedHeader
from facechain.consensus.enums_and_permissions import SEALING_ROLE
from facechain.consensus.params import Genesis, Params, Retarget
from facechain.consensus.proof_of_work import bits_to_target, meets_target
from facechain.consensus.retarget import fixed_bits
from facechain.consensus.statement import Statement
from facechain.consensus.upgrade import SUPPORTED_VERSIONS

from .checkpoint_chain import CheckpointLink, MissingLinks, SeenLink, check_links
from .light_client import LightClient
from .proof_file_format import StatementProof
from .state_proof import EntryProof, check_role_entry


def check_signed(statement: Statement, network_id: bytes) -> None:
    """Raise ProofError unless the statement's author signed it and its payload matches its header."""
    if sha256(statement.payload) != statement.header.payload_hash:
        raise ProofError("payload", expected=statement.header.payload_hash.hex(), got="another")
    if not statement.has_valid_signature(network_id):
        raise ProofError("signature of a stage", expected=statement.author.hex(), got="another")


def check_after_genesis(header: Header, genesis: Genesis) -> None:
    """Raise ProofError if a block claims to be no newer than the network's genesis, which no valid block can."""
    if header.height > 0 and header.time_ms <= genesis.time_ms:
        raise ProofError(
            f"time of block {header.height}",
            expected=f"after the genesis, {genesis.time_ms} ms",
            got=f"{header.time_ms} ms",
        )


def check_signed_header(sealed: SealedHeader, network_id: bytes) -> None:
    """Raise ProofError unless the header has a supported version and a valid producer signature."""
    if sealed.header.version not in SUPPORTED_VERSIONS:
        known = ", ".join(map(str, sorted(SUPPORTED_VERSIONS)))
        raise ProofError(
            "header version", expected=f"one that is known here ({known})", got=sealed.header.version
        )
    if not sealed.has_valid_seal(network_id):
        raise ProofError(
            f"seal of block {sealed.height}", expected=f"one by {sealed.header.producer.hex()}", got="another"
        )


def check_bits(header: Header, params: Params) -> None:
    """Raise ProofError unless the header's proof-of-work target is possible under the network's parameters."""
    if params.retarget is Retarget.FIXED:
        if header.bits != fixed_bits(params.fixed_digits):
            raise ProofError(
                "bits", expected=f"{fixed_bits(params.fixed_digits):#010x}", got=f"{header.bits:#010x}"
            )
    elif bits_to_target(header.bits) > bits_to_target(params.pow_limit_bits):
        raise ProofError(
            "bits", expected=f"at most {params.pow_limit_bits:#010x}", got=f"{header.bits:#010x}"
        )


def check_proof_of_work(header: Header) -> None:
    """Raise ProofError unless the header's hash meets its own proof-of-work target."""
    if not meets_target(header.hash, header.bits):
        raise ProofError("work", expected=f"below the target of {header.bits:#010x}", got=header.hash.hex())


def check_producer(
    sub_roots: tuple[bytes, ...], sealed: SealedHeader, role: EntryProof, what: str = "seal"
) -> None:
    """Raise ProofError unless the key that signed the block header `sealed` was allowed to mine that block.

    `role` is a Merkle proof of the heights at which the key was allowed to mine. The proof is checked against
    `sub_roots`: the roots of the Merkle trees that together hold this chain's ledger state. `what` names the
    check in the error. Raises DecodeError if the list of heights is malformed.
    """
    producer, height = sealed.header.producer, sealed.height
    if not check_role_entry(sub_roots, SEALING_ROLE, producer, role).holds_at(height):
        raise ProofError(what, expected=f"a producer at height {height}", got=producer.hex())


def check_linked(
    genesis: Genesis, links: Sequence[CheckpointLink], anchor: SealedHeader, seen: SeenLink | None
) -> None:
    """Verify a chain of checkpoints, which shows that administrators declared the block ``anchor`` final.

    ``links`` is that chain, and its last checkpoint must be ``anchor``. The chain must also agree with
    ``seen``, a checkpoint that the auditor verified earlier. If ``links`` is empty, nothing is checked.

    Raises:
        ProofError, RuleViolation, DecodeError: a checkpoint is invalid or contradicts ``seen``.
    """
    if not links:
        return
    check_links(genesis, links)
    if links[-1].sealed != anchor:
        raise ProofError(
            "last link", expected=f"the tip {anchor.hash.hex()}", got=links[-1].sealed.hash.hex()
        )
    if seen is not None:
        with suppress(MissingLinks):  # not a contradiction, but no trust anchor either
            seen.accept(genesis, links)


def count_confirmations(headers: LightClient, genesis: Genesis, anchor: SealedHeader) -> int:
    """Return the number of confirmations of the block ``anchor``, according to a light client.

    ``headers`` is the light client, which keeps only block headers. Raises ProofError if the block is not on
    its best chain, or if it follows a network other than the one that ``genesis`` defines.
    """
    if headers.genesis.network_id != genesis.network_id:
        raise ProofError(
            "network of the headers", expected=genesis.network_id.hex(), got=headers.genesis.network_id.hex()
        )
    return headers.check_on_chain(anchor.header)


def check_in_body(proof: StatementProof, header: Header) -> None:
    """Raise ProofError unless the statement is in the body that the header commits to."""
    sizes = struct.pack(">QQ", proof.count, proof.byte_count)
    root = tagged_hash(BODY_TAG, sizes, proof.tree_root)
    if root != header.body_root:
        raise ProofError("body root", expected=header.body_root.hex(), got=root.hex())
    merkle.check_inclusion(
        leaf=merkle.leaf_hash(proof.statement.leaf),
        index=proof.index,
        size=proof.count,
        proof=proof.path,
        root=proof.tree_root,
    )


def read_checkpoint(value: bytes) -> tuple[int, bytes]:
    """Decode the chain state's record of the newest final block, and return its (height, hash).

    Raises DecodeError if `value` is malformed.
    """
    if len(value) != 8 + HASH_BYTES:
        raise DecodeError("checkpoint", expected=f"{8 + HASH_BYTES} bytes", got=f"{len(value)} bytes")
    return int.from_bytes(value[:8], "big"), value[8:]
