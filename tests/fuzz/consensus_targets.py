"""Targets of `consensus/`: everything that a stranger's bytes can reach, and what the store keeps."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache
from typing import Any, Final

from facechain.consensus.audit.checkpoint_chain import CheckpointLink, SeenLink
from facechain.consensus.audit.evidence_verification import read_checkpoint, verify_evidence
from facechain.consensus.audit.extract_provenance import read_provenance
from facechain.consensus.audit.light_client import ProvenHeader
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.audit.role_and_header_files import (
    RoleFile,
    decode_headers_file,
    encode_headers_file,
    verify_role_file,
)
from facechain.consensus.audit.state_proof import HeaderProof, RoleProof
from facechain.consensus.base import merkle, sparse_merkle
from facechain.consensus.base.encoding import pack, unpack
from facechain.consensus.base.errors import DecodeError, ProofError
from facechain.consensus.base.kv import Delta
from facechain.consensus.base.sparse_merkle import SparseProof
from facechain.consensus.block import Body, Header, SealedHeader
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.image_records import Record, Records
from facechain.consensus.params import Genesis
from facechain.consensus.payloads import ImageBatch, decode_payload
from facechain.consensus.proof_of_work import bits_to_target, target_to_bits
from facechain.consensus.state import ProposalEntry, RoleEntry, StageEntry
from facechain.consensus.statement import Statement, StatementHeader
from facechain.consensus.upgrade import Schedule
from facechain.media.formats.identification import PNG_SIGNATURE
from facechain.media.marks.facts.unverified_manifest import read_unchecked
from facechain.media.marks.manifest_parser import (
    find_store,
    read_manifest,
    split_store,
    store_with_newest_manifest,
)
from facechain.media.pixels.perceptual_hashing import perceptual_hash
from facechain.media.pixels.pixel_hashing import ImageRejected, decode_as_displayed, decode_image, pixel_hash
from support.chain import ADMIN, PRODUCER, SUBMITTER, ChainBuilder, make_batch, make_genesis
from support.manifests import UNIT, binding, store
from support.statements import sample_payloads
from support.vectors import load

from .target import MIB, MULTIPLE, STORED_MULTIPLE, Disagreement, Form, Target

LIMIT: Final = MIB
HASH: Final = 32
IMAGE_BYTES: Final = 16 * MIB
"""Room for pictures: a file of some bytes may hold 16 million pixels of one colour, which the limits allow."""


@cache
def _chain() -> ChainBuilder:
    """A block with a statement in it, and a batch that waits."""
    chain = ChainBuilder()
    payloads = sample_payloads(PRODUCER, SUBMITTER, chain.network_id)
    chain.mine([chain.statement(ADMIN, payloads[Kind.CANCEL], sequence=0)])
    return chain


@cache
def _batch() -> Statement:
    payload, header = make_batch(3, name="sample")
    return _chain().statement(PRODUCER, payload, batch=header, sequence=0)


def _structure(
    name: str,
    cls: Any,
    seeds: Callable[[], Sequence[bytes]],
    *,
    decode: Callable[[bytes], object] | None = None,
    multiple: int = MULTIPLE,
) -> Target:
    """Return the target of a class with `decode` and `encode`."""
    return Target(
        name=name,
        read=decode or cls.decode,
        encode=cls.encode,
        refusals=(DecodeError,),
        seeds=seeds,
        multiple=multiple,
    )


def _payload(kind: Kind) -> Target:
    def read(data: bytes) -> object:
        payload = decode_payload(kind, data)
        if isinstance(payload, ImageBatch):
            payload.perceptual_root()
            payload.records.root()
        return payload

    return Target(
        name=f"payload-{kind.label}",
        read=read,
        encode=lambda payload: bytes(payload.encode()),
        refusals=(DecodeError,),
        seeds=lambda: (sample_payloads(PRODUCER, SUBMITTER, _chain().network_id)[kind].encode(),),
    )


def _read_records(data: bytes) -> bytes:
    return b"".join(record.encode() for record in Records(data))


def _evidence_seeds() -> tuple[bytes, ...]:
    return tuple(bytes.fromhex(load(name)["proof"]) for name in ("evidence", "links"))


def _read_verdict(data: bytes) -> None:
    """Run the checks, which never raise, and read the provenance of any evidence that is or might be valid."""
    evidence = Evidence.decode(data)
    verdict = verify_evidence(evidence)
    try:
        read_provenance(evidence)
    except DecodeError:
        if verdict.is_verified:
            raise Disagreement("verified evidence without a provenance") from None


def _light_seeds(rows: str, column: str) -> tuple[bytes, ...]:
    return tuple(bytes.fromhex(row[column]) for row in load("light")[rows][:3])


def _role_file_seeds() -> tuple[bytes, ...]:
    genesis = bytes.fromhex(load("light")["genesis"])
    return tuple(
        RoleFile(genesis=genesis, proof=RoleProof.decode(proof)).encode()
        for proof in _light_seeds("role_proofs", "proof")
    )


def _read_role_file(data: bytes) -> RoleFile:
    file = RoleFile.decode(data)
    with suppress(ProofError, DecodeError):
        verify_role_file(file)
    return file


def _headers_file_seeds() -> tuple[bytes, ...]:
    genesis = Genesis.decode(bytes.fromhex(load("light")["genesis"]))
    items = [ProvenHeader.decode(item) for item in _light_seeds("headers", "proven")]
    return encode_headers_file(genesis, items), encode_headers_file(genesis, ())


def _read_headers_file(data: bytes) -> tuple[Genesis, list[ProvenHeader]]:
    genesis, items = decode_headers_file(data)
    return genesis, list(items)


def _read_role_proof(data: bytes) -> RoleProof:
    proof = RoleProof.decode(data)
    with suppress(ProofError, DecodeError):
        proof.held_at(1)
    return proof


def _read_header_proof(data: bytes) -> HeaderProof:
    proof = HeaderProof.decode(data)
    with suppress(ProofError):
        proof.check()
    return proof


def _read_sparse_proof(data: bytes) -> SparseProof:
    proof = SparseProof.decode(data)
    root = bytes([1]) * HASH
    with suppress(ProofError):
        sparse_merkle.check_absence(root, bytes(HASH), proof)
        raise Disagreement("a proof under a root that no tree has")
    with suppress(ProofError):
        sparse_merkle.check_membership(root, bytes(HASH), b"", proof)
        raise Disagreement("a proof under a root that no tree has")
    return proof


def _sparse_seeds() -> tuple[bytes, ...]:
    leaf = (bytes([7]) * HASH, bytes([8]) * HASH)
    return (
        SparseProof(siblings=(bytes([1]) * HASH, bytes([2]) * HASH), terminal=leaf).encode(),
        SparseProof(siblings=(bytes([1]) * HASH,), terminal=None).encode(),
    )


def _read_merkle_proof(data: bytes) -> None:
    """First sizes and index, then hashes: the input as both kinds of proofs."""
    index, size = int.from_bytes(data[:8], "big"), int.from_bytes(data[8:16], "big")
    hashes = [data[start : start + HASH] for start in range(16, len(data), HASH)] or [b""]
    merkle.check_inclusion(leaf=hashes[0], index=index, size=size, proof=hashes[1:-1], root=hashes[-1])


def _merkle_seeds() -> tuple[bytes, ...]:
    leaves = [merkle.leaf_hash(bytes([number])) for number in range(7)]
    sizes = (3).to_bytes(8, "big") + (7).to_bytes(8, "big")
    path = merkle.inclusion_proof(leaves, 3)
    return (
        (0).to_bytes(8, "big") + (1).to_bytes(8, "big") + leaves[0],
        sizes + b"".join((leaves[3], *path, merkle.root(leaves))),
    )


def _read_image(data: bytes) -> None:
    pixels = decode_image(data)
    if len(pixels.rgb) != 3 * pixels.width * pixels.height:
        raise Disagreement(f"{pixels.width} x {pixels.height} pixels in {len(pixels.rgb)} bytes")
    pixel_hash(pixels)
    perceptual_hash(pixels)


def _read_look(data: bytes) -> None:
    pixels = decode_as_displayed(data)
    if pixels is not None:
        perceptual_hash(pixels)


def _read_store(data: bytes) -> None:
    """Look for a manifest store in pictures, and read it alone."""
    for picture in (
        PNG_SIGNATURE + len(data).to_bytes(4, "big") + b"caBX",
        b"\xff\xd8\xff\xeb",
        b"....ftypavif",
    ):
        find_store(picture + data)
    read_manifest(data)
    for manifest in split_store(data).values():
        read_unchecked(manifest)
    store_with_newest_manifest(data)


def _image_seeds() -> tuple[bytes, ...]:
    from fuzz.pictures import sample_images

    return (*(bytes.fromhex(case["file"]) for case in load("images")["cases"]), *sample_images())


def _look_seeds() -> tuple[bytes, ...]:
    from fuzz.pictures import sample_pictures

    return sample_pictures()


def _sample(cls: Any, **fields: Any) -> Callable[[], Sequence[bytes]]:
    return lambda: (cls(**fields).encode(),)


TARGETS: Final = (
    Target(
        name="value",
        read=lambda data: unpack(data, max_bytes=LIMIT),
        encode=pack,
        refusals=(DecodeError,),
        seeds=lambda: tuple(bytes.fromhex(row["encoding"]) for row in load("encoding")["cases"]),
    ),
    _structure("header", Header, lambda: (_chain().tip.header.encode(),)),
    _structure("sealed-header", SealedHeader, lambda: (_chain().tip.sealed.encode(),)),
    _structure(
        "body",
        Body,
        lambda: (_chain().tip.body.encode(), Body((_batch(),)).encode(), Body(()).encode()),
        decode=lambda data: Body.decode(data, max_bytes=LIMIT),
    ),
    _structure("statement", Statement, lambda: (_batch().encode(), _chain().tip.body.statements[0].encode())),
    _structure("statement-header", StatementHeader, lambda: (_batch().header_bytes,)),
    *(_payload(kind) for kind in Kind),
    _structure("record", Record, lambda: (bytes(range(70)),)),
    Target(
        name="records",
        read=_read_records,
        encode=bytes,
        refusals=(DecodeError,),
        seeds=lambda: (bytes(140), b""),
        form=Form.BYTES,
    ),
    _structure(
        "role-entry",
        RoleEntry,
        _sample(RoleEntry, intervals=((1, 2), (3, 2**64 - 1)), encryption_key=bytes(HASH), suspect_since=3),
    ),
    _structure(
        "proposal-entry",
        ProposalEntry,
        _sample(ProposalEntry, payload=b"p", height=1, approvals=(bytes(HASH),) * 2, effective_height=0),
    ),
    _structure(
        "stage-entry",
        StageEntry,
        _sample(StageEntry, kind=Kind.STAGE, stage_type=2, height=1, author=bytes(HASH)),
    ),
    _structure(
        "delta",
        Delta,
        lambda: (_chain().deltas[_chain().tip.hash].encode(), Delta(changes=()).encode()),
        multiple=STORED_MULTIPLE,
    ),
    _structure("genesis", Genesis, lambda: (make_genesis().encode(),)),
    _structure("sparse-proof", SparseProof, _sparse_seeds, decode=_read_sparse_proof),
    Target(
        name="merkle-proof",
        read=_read_merkle_proof,
        refusals=(ProofError,),
        seeds=_merkle_seeds,
        form=Form.BYTES,
    ),
    Target(
        name="evidence",
        read=Evidence.decode,
        encode=lambda evidence: bytes(evidence.encode()),
        refusals=(DecodeError,),
        seeds=_evidence_seeds,
        max_bytes=16_384,
    ),
    Target(
        name="verdict", read=_read_verdict, refusals=(DecodeError,), seeds=_evidence_seeds, max_bytes=16_384
    ),
    _structure(
        "link", CheckpointLink, lambda: tuple(bytes.fromhex(row["link"]) for row in load("links")["links"])
    ),
    _structure("seen-link", SeenLink, lambda: (bytes.fromhex(load("links")["seen"]),)),
    _structure("proven-header", ProvenHeader, lambda: _light_seeds("headers", "proven")),
    _structure(
        "role-proof", RoleProof, lambda: _light_seeds("role_proofs", "proof"), decode=_read_role_proof
    ),
    _structure(
        "header-proof", HeaderProof, lambda: _light_seeds("header_proofs", "proof"), decode=_read_header_proof
    ),
    _structure("role-file", RoleFile, _role_file_seeds, decode=_read_role_file),
    Target(
        name="headers-file",
        read=_read_headers_file,
        encode=lambda file: encode_headers_file(*file),
        refusals=(DecodeError,),
        seeds=_headers_file_seeds,
    ),
    _structure(
        "schedule",
        Schedule,
        lambda: (Schedule(decisions=1, version=1, following=2, activation_height=9).encode(),),
    ),
    Target(
        name="checkpoint-entry",
        read=read_checkpoint,
        encode=lambda entry: entry[0].to_bytes(8, "big") + entry[1],
        refusals=(DecodeError,),
        seeds=lambda: (bytes(40),),
        form=Form.BYTES,
    ),
    Target(
        name="bits",
        read=lambda data: bits_to_target(int.from_bytes(data, "big")),
        encode=lambda target: target_to_bits(target).to_bytes(4, "big"),
        refusals=(DecodeError,),
        seeds=lambda: (bytes.fromhex("1d00ffff"), bytes.fromhex("207fffff")),
        form=Form.BYTES,
        max_bytes=4,
    ),
    Target(
        name="manifest-store",
        read=_read_store,
        refusals=(DecodeError,),
        seeds=lambda: (store(binding(b"\x58\x22" + UNIT)), store()),
        form=Form.BYTES,
        multiple=STORED_MULTIPLE,
    ),
    Target(
        name="image",
        read=_read_image,
        refusals=(ImageRejected,),
        seeds=_image_seeds,
        form=Form.IMAGE,
        constant_bytes=IMAGE_BYTES,
    ),
    Target(
        name="look",
        read=_read_look,
        refusals=(),
        seeds=_look_seeds,
        form=Form.IMAGE,
        constant_bytes=IMAGE_BYTES,
    ),
)
