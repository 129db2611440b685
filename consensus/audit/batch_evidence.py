"""Defines the evidence for a whole batch of images, and verifies it offline.

The proof of any one image shows that its part's signed header is on the chain. That header commits to all records
of the part and to its seed, and the group's id commits to all parts. One proof for each part is therefore enough.

It does not show which other images were withdrawn or erased one by one. Those lists rest on the node's word.

Source: ``docs/formats.md``.
"""

import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final, Self

from facechain.consensus.base.encoding import Value, as_array, as_bytes, as_list, pack, split_fixed, unpack
from facechain.consensus.base.errors import DecodeError, ProofError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.image_records import RECORD_BYTES, Record, Records
from facechain.consensus.payloads import MAX_BATCH_RECORDS
from facechain.consensus.statement import ABSENT, group_id, seed_commitment

from .batch_versions import version_key
from .checkpoint_chain import SeenLink
from .combine_registrations import Result, result_of
from .evidence_verification import Subject
from .extract_provenance import Provenance
from .judgement import JudgedClaim, TrustAnchors, judge_claim
from .proof_file_format import Evidence
from .revocation import Cause, Reason, reasons_of

MAGIC: Final = b"FCBATCH\x00"
VERSION: Final = 1
MAX_PARTS: Final = 2**16
"""Most parts of one batch. Images of different sizes need a part for each size."""
MAX_BATCH_PROOF_BYTES: Final = 2**29
"""Size limit of a batch's proof file. The records of a million images take 70 MB."""

_PREFIX: Final = MAGIC + VERSION.to_bytes(2, "big")
_POSITION: Final = struct.Struct(">I")


@dataclass(frozen=True, slots=True, kw_only=True)
class PartEvidence:
    """What a node says about one part of a batch. Nothing in it is verified yet."""

    evidence: Evidence
    """The proof of any one image of the part."""
    records: Records
    seed: bytes | None
    withdrawn: frozenset[int] = frozenset()
    """The positions in `records` of the images that are withdrawn, by the rule of `batch_image_status`."""
    erased: frozenset[int] = frozenset()
    """The positions in `records` of the images whose files were erased."""

    def values(self) -> list[object]:
        """Return the fields in the order in which a proof file encodes them."""
        lists = (b"".join(map(_POSITION.pack, sorted(items))) for items in (self.withdrawn, self.erased))
        return [self.evidence.encode(), self.records.packed, self.seed, *lists]

    @classmethod
    def of(cls, value: Value) -> Self:
        """Build the evidence from its decoded MessagePack array. Raises DecodeError if it is malformed."""
        evidence, records, seed, withdrawn, erased = as_array(value, "part", 5)
        return cls(
            evidence=Evidence.decode(as_bytes(evidence, "evidence")),
            records=Records(as_bytes(records, "records", max_size=RECORD_BYTES * MAX_BATCH_RECORDS)),
            seed=None if seed is None else as_bytes(seed, "seed", size=HASH_BYTES),
            withdrawn=_read_positions(withdrawn, "withdrawn images"),
            erased=_read_positions(erased, "erased images"),
        )


@short_repr("parts")
@dataclass(frozen=True, slots=True, kw_only=True)
class BatchEvidence:
    """The contents of a batch's proof file: one part, or all parts of a group in order."""

    parts: tuple[PartEvidence, ...]

    @property
    def is_final(self) -> bool:
        """Whether the proof of every part leads to a checkpoint, so that it verifies without block headers."""
        return all(part.evidence.links for part in self.parts)

    def encode(self) -> bytes:
        """Return the proof file: magic, version, canonical MessagePack."""
        return _PREFIX + pack([part.values() for part in self.parts])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode a batch's proof file without verifying it. Raises DecodeError if it is malformed."""
        if not is_batch_proof(data):
            raise DecodeError("proof file", expected="the proof file of a batch", got="other content")
        if not data.startswith(_PREFIX):
            version = int.from_bytes(data[len(MAGIC) : len(_PREFIX)], "big")
            raise DecodeError("batch proof file version", expected=VERSION, got=version)
        parts = unpack(data[len(_PREFIX) :], max_bytes=MAX_BATCH_PROOF_BYTES, max_items=MAX_PARTS)
        return cls(
            parts=tuple(map(PartEvidence.of, as_list(parts, "parts", min_items=1, max_items=MAX_PARTS)))
        )


def is_batch_proof(data: bytes) -> bool:
    """Return whether a file that starts with `data` is the proof of a batch."""
    return data.startswith(MAGIC)


def _read_positions(value: Value, name: str) -> frozenset[int]:
    items = split_fixed(as_bytes(value, name), name, size=_POSITION.size, max_items=MAX_BATCH_RECORDS)
    return frozenset(int.from_bytes(item, "big") for item in items)


@short_repr("id", "records", "withdrawn", "erased")
@dataclass(frozen=True, slots=True, kw_only=True)
class BatchPart:
    """One verified part of a batch."""

    claim: JudgedClaim
    """The result for the part as a whole, which no withdrawal of a single image changes."""
    provenance: Provenance
    """The provenance of one of the part's images, without what was stated about that image alone."""
    records: Records
    seed: bytes | None
    """The public seed, or None if the part is private or has no seed."""
    withdrawn: frozenset[int]
    erased: frozenset[int]

    def __hash__(self) -> int:
        """Hash only the id, because the records can be megabytes."""
        return hash(self.id)

    @property
    def id(self) -> bytes:
        """The id of the statement that registers the part."""
        return self.provenance.batch


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchMember:
    """One image of a verified batch."""

    part: BatchPart
    index: int
    """The image's position in its part."""
    record: Record
    stem: str
    """The name of the image's file in a batch folder, without its suffix."""

    @property
    def is_withdrawn(self) -> bool:
        """Whether the node lists the image as withdrawn, or its part, its model or its training data is."""
        return self.index in self.part.withdrawn or result_of(self.part.claim.reasons) is Result.WITHDRAWN

    @property
    def is_erased(self) -> bool:
        """Whether nodes were asked to delete the image's file."""
        return self.index in self.part.erased


@short_repr("result", "id", "parts")
@dataclass(frozen=True, slots=True, kw_only=True)
class RegisteredBatch:
    """A batch, or one part of it, whose evidence passed all checks. `result` says whether its chain is trusted."""

    evidence: BatchEvidence
    parts: tuple[BatchPart, ...]

    @property
    def id(self) -> bytes:
        """The id in the batch's link.

        This is the id of the first part if the batch has only one part or `is_version` is true. Otherwise it
        is the id of the group.
        """
        return self.parts[0].id if self.is_version else self.plain_id

    @property
    def plain_id(self) -> bytes:
        """The id of the batch's only part, or the id of its group if it has several parts.

        Some stored data uses this id even if `is_version` is true.
        """
        return self.parts[0].id if len(self.parts) == 1 else self.provenance.header.group

    @property
    def details(self) -> tuple[tuple[str, str], ...]:
        """The details of the clustering stage, which describe the batch as a whole."""
        clustering = self.provenance.stage(self.provenance.header.clustering)
        return () if clustering is None else clustering.stage.details

    @property
    def is_version(self) -> bool:
        """Whether the batch has a predecessor, a file list or a published generator."""
        return bool(version_key(self.details))

    @property
    def provenance(self) -> Provenance:
        """The provenance of the first part."""
        return self.parts[0].provenance

    @property
    def authors(self) -> tuple[bytes, ...]:
        """The keys that signed the parts. There are several if another key completed the submission."""
        return tuple(dict.fromkeys(part.provenance.author for part in self.parts))

    @property
    def reasons(self) -> tuple[Reason, ...]:
        """The problems of whole parts, such as a withdrawn model or a missing trust anchor."""
        return tuple(dict.fromkeys(reason for part in self.parts for reason in part.claim.reasons))

    @property
    def result(self) -> Result:
        """The worst result of any part: unvouched, withdrawn, disputed or verified."""
        is_trusted = all(part.claim.voucher is not None for part in self.parts)
        return result_of(self.reasons) if is_trusted else Result.UNVOUCHED

    @property
    def is_from_lagging_node(self) -> bool:
        """Whether a node has just sent this evidence, and it ends below the auditor's checkpoint."""
        return any(reason.cause is Cause.NODE_BEHIND for reason in self.reasons)

    @property
    def seen(self) -> SeenLink | None:
        """The newest checkpoint that the auditor now trusts, for the caller to store."""
        links = (part.claim.seen for part in self.parts if part.claim.seen is not None)
        return max(links, key=lambda link: link.height, default=None)

    def __len__(self) -> int:
        return sum(len(part.records) for part in self.parts)

    def images(self) -> Iterator[BatchMember]:
        """Yield the images in order. They are named by generator index or, if those repeat, by position."""
        stems = image_stems([record.generator_index for part in self.parts for record in part.records])
        for part in self.parts:
            for index, record in enumerate(part.records):
                yield BatchMember(part=part, index=index, record=record, stem=next(stems))


def image_stems(generator_indices: Sequence[int]) -> Iterator[str]:
    """Yield the names, without a suffix, of all the images of a batch, given their generator indices in order."""
    are_distinct = len(set(generator_indices)) == len(generator_indices)
    return (
        f"{number:08d}" for number in (generator_indices if are_distinct else range(len(generator_indices)))
    )


def verify_batch(evidence: BatchEvidence, own: TrustAnchors) -> RegisteredBatch:
    """Verify a batch's evidence against what the auditor already trusts.

    Raises:
        ProofError: a proof is invalid, or the records, the seed or the parts are not the registered ones.
    """
    parts = tuple(_verify_part(part, own) for part in evidence.parts)
    if len(parts) != 1:
        _check_group([part.provenance for part in parts])
    return RegisteredBatch(evidence=evidence, parts=parts)


def _verify_part(part: PartEvidence, own: TrustAnchors) -> BatchPart:
    claim = judge_claim(part.evidence, Subject(), own)
    if claim.provenance is None:
        raise ProofError("evidence", expected="a valid proof", got=f"one in which {claim.reasons[0].text}")
    _check_contents(part, claim.provenance)
    _check_generation_shown(part.evidence, claim.provenance)
    provenance = replace(
        claim.provenance,
        record_retractions=(),
        record_reinstated_height=0,
        erasure_requests=(),
        attestations=(),
        attested_by_own_author=False,
        attested_keys=None,
    )
    of_image = set(reasons_of(claim.provenance)) - set(reasons_of(provenance))
    reasons = tuple(reason for reason in claim.reasons if reason not in of_image)
    return BatchPart(
        claim=claim.restated(provenance, reasons),
        provenance=provenance,
        records=part.records,
        seed=part.seed,
        withdrawn=part.withdrawn
        | ({provenance.record_index} if claim.provenance.record_retractions else set()),
        erased=part.erased,
    )


def _check_contents(part: PartEvidence, provenance: Provenance) -> None:
    header = provenance.header
    if len(part.records) != header.record_count:
        raise ProofError("records", expected=header.record_count, got=len(part.records))
    if (root := part.records.root()) != header.records_root:
        raise ProofError("records root", expected=header.records_root.hex(), got=root.hex())
    expected = header.seed_commitment if header.public else ABSENT
    if (commitment := ABSENT if part.seed is None else seed_commitment(part.seed)) != expected:
        raise ProofError("hash of the public seed", expected=expected.hex(), got=commitment.hex())
    for position in part.withdrawn | part.erased:
        if not 0 <= position < header.record_count:
            raise ProofError("withdrawn image", expected=f"one below {header.record_count}", got=position)


def _check_generation_shown(evidence: Evidence, provenance: Provenance) -> None:
    """Check that the generation stage was not left out, which would keep images and labels from being checked.

    It is the only input of the batch's filter stage or, without one, of its clustering stage.
    """
    following = provenance.filter or provenance.stage(provenance.header.clustering)
    if following is None or len(following.stage.inputs) != 1 or provenance.of_type(StageType.GENERATION):
        return
    (source,) = following.stage.inputs
    if all(proof.statement.id != source for proof in evidence.statements):
        raise ProofError("provenance", expected=f"stage {source.hex()}", got="nothing")


def _check_group(parts: Sequence[Provenance]) -> None:
    if len({(part.network_id, part.header.public) for part in parts}) != 1:
        raise ProofError("parts", expected="those of one registration", got="others")
    group = group_id(part.header.records_root for part in parts)
    for index, header in enumerate(part.header for part in parts):
        if (header.group, header.part_index, header.part_count) != (group, index, len(parts)):
            raise ProofError(
                "parts",
                expected=f"part {index + 1} of {len(parts)} of group {group.hex()}",
                got=f"part {header.part_index + 1} of {header.part_count} of group {header.group.hex()}",
            )
