"""Two file formats for auditors: a proof of a key's role, and a chain of headers for a light client.

Both may come from anyone, so they are untrusted until checked, by :func:`verify_role_file` and by
:mod:`.light_client` respectively.

Source: ``docs/protocol.md``, sections "State proofs" and "Light clients".
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.base.encoding import as_array, as_bytes, pack, unpack
from facechain.consensus.base.errors import DecodeError, ProofError
from facechain.consensus.block import SealedHeader
from facechain.consensus.params import MAX_GENESIS_BYTES, Genesis
from facechain.consensus.proof_of_work import meets_target
from facechain.consensus.state import RoleEntry
from facechain.consensus.state_transition import genesis_block

from .light_client import MAX_PROVEN_HEADER_BYTES, LightClient, ProvenHeader
from .proof_part_checks import check_after_genesis, check_bits, check_signed_header, count_confirmations
from .state_proof import MAX_ROLE_PROOF_BYTES, RoleProof

ROLE_MAGIC: Final = b"FCROLE\x00\x00"
HEADERS_MAGIC: Final = b"FCHEADS\x00"
FILE_VERSION: Final = 1
"""Version of the role proof and headers file formats, a big-endian u16 after the magic bytes."""

MAX_ROLE_FILE_BYTES: Final = 160 * 1024
"""Size limit of a file that proves a key's role. The largest genesis and the largest proof fit in it together."""

_PREFIX_BYTES: Final = 10
_LENGTH_BYTES: Final = 4


def _strip_prefix(data: bytes, magic: bytes, what: str) -> bytes:
    if not data.startswith(magic) or len(data) < _PREFIX_BYTES:
        raise DecodeError(what, expected=f"a facechain {what}", got="other content")
    version = int.from_bytes(data[len(magic) : _PREFIX_BYTES], "big")
    if version != FILE_VERSION:
        raise DecodeError(f"{what} version", expected=FILE_VERSION, got=version)
    return data[_PREFIX_BYTES:]


def _prefix(magic: bytes) -> bytes:
    return magic + FILE_VERSION.to_bytes(2, "big")


@dataclass(frozen=True, slots=True, kw_only=True)
class RoleFile:
    """The contents of a file that proves when a key had a role, such as producer.

    The file includes the genesis, which identifies the network.
    """

    genesis: bytes
    proof: RoleProof

    def encode(self) -> bytes:
        """Return the file contents: magic bytes, version and canonical MessagePack."""
        return _prefix(ROLE_MAGIC) + pack([self.genesis, self.proof.encode()])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode a role proof file without verifying it. Raises DecodeError if it is malformed."""
        if len(data) > MAX_ROLE_FILE_BYTES:
            raise DecodeError(
                "role proof file", expected=f"at most {MAX_ROLE_FILE_BYTES} bytes", got=len(data)
            )
        content = _strip_prefix(data, ROLE_MAGIC, "role proof file")
        genesis, proof = as_array(unpack(content, max_bytes=MAX_ROLE_FILE_BYTES), "role proof file", 2)
        return cls(
            genesis=as_bytes(genesis, "genesis", max_size=MAX_GENESIS_BYTES),
            proof=RoleProof.decode(as_bytes(proof, "role proof", max_size=MAX_ROLE_PROOF_BYTES)),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class RoleVerdict:
    """The result of verifying a role proof file: the network, and the history of the key's role."""

    network_name: str
    network_id: bytes
    entry: RoleEntry
    confirmations: int | None
    """Confirmations of the proof's block on the caller's own header chain, or None if no headers were given."""


def verify_role_file(
    file: RoleFile, *, network_id: bytes | None = None, headers: LightClient | None = None
) -> RoleVerdict:
    """Verify a role proof file and return what it proves.

    ``network_id`` is the network that the caller trusts. Without ``headers``, the proof's block is only shown
    to have a signature and proof of work, not to be on the real chain.

    Raises:
        ProofError, DecodeError: a part of the proof is invalid.
    """
    genesis, anchor = Genesis.decode(file.genesis), file.proof.anchor
    if network_id is not None and genesis.network_id != network_id:
        raise ProofError("network", expected=network_id.hex(), got=genesis.network_id.hex())
    _check_anchor_alone(anchor, genesis)
    entry = file.proof.check()
    return RoleVerdict(
        network_name=genesis.name,
        network_id=genesis.network_id,
        entry=entry,
        confirmations=None if headers is None else count_confirmations(headers, genesis, anchor),
    )


def _check_anchor_alone(anchor: SealedHeader, genesis: Genesis) -> None:
    """Check as much of a proof's block header as is possible without the rest of the chain.

    The header must have a valid signature and proof of work, unless it is the network's block 0.
    """
    if anchor.height == 0:
        first, _ = genesis_block(genesis)
        if anchor.hash != first.hash:
            raise ProofError("block 0", expected=first.hash.hex(), got=anchor.hash.hex())
        return
    check_after_genesis(anchor.header, genesis)
    check_signed_header(anchor, genesis.network_id)
    check_bits(anchor.header, genesis.params)
    if not meets_target(anchor.hash, anchor.header.bits):
        raise ProofError(
            "work", expected=f"below the target of {anchor.header.bits:#010x}", got=anchor.hash.hex()
        )


# Chains of headers.


def encode_frames(items: Iterable[ProvenHeader]) -> bytes:
    """Concatenate headers with their role proofs, each prefixed with its length as a u32."""
    parts = []
    for item in items:
        data = item.encode()
        parts += [len(data).to_bytes(_LENGTH_BYTES, "big"), data]
    return b"".join(parts)


def decode_frames(data: bytes) -> Iterator[ProvenHeader]:
    """Yield the block headers, each with its role proof, from a sequence of length-prefixed items.

    Raises DecodeError if the data is malformed.
    """
    position = 0
    while position < len(data):
        item, position = _frame(data, position, MAX_PROVEN_HEADER_BYTES)
        yield ProvenHeader.decode(item)


def _frame(data: bytes, position: int, limit: int) -> tuple[bytes, int]:
    start = position + _LENGTH_BYTES
    length = int.from_bytes(data[position:start], "big")
    if start > len(data) or length > limit or start + length > len(data):
        raise DecodeError(
            "frame",
            expected=f"a length up to {limit} and that many bytes",
            got=f"{len(data) - position} bytes",
        )
    return data[start : start + length], start + length


def encode_headers_file(genesis: Genesis, items: Iterable[ProvenHeader]) -> bytes:
    """Encode a file of block headers from which a light client can follow the chain offline.

    The file starts with magic bytes and a version. The genesis follows, then the headers from block 1 on,
    each prefixed with its length.
    """
    encoded = genesis.encode()
    return (
        _prefix(HEADERS_MAGIC) + len(encoded).to_bytes(_LENGTH_BYTES, "big") + encoded + encode_frames(items)
    )


def decode_headers_file(data: bytes) -> tuple[Genesis, Iterator[ProvenHeader]]:
    """Return a headers file's genesis and a lazy iterator over its headers. Either step may raise DecodeError."""
    content = _strip_prefix(data, HEADERS_MAGIC, "headers file")
    encoded, position = _frame(content, 0, MAX_GENESIS_BYTES)
    return Genesis.decode(encoded), decode_frames(content[position:])
