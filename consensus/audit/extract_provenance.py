"""Extracts an image's provenance from its evidence: who registered it, when, from what, and what happened since.

This module verifies nothing. Call it only for :class:`Evidence` that :func:`.evidence_verification.verify_evidence` has
accepted, whose checks cover the facts reported here.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.enums_and_permissions import Kind, StageType
from facechain.consensus.image_records import Record
from facechain.consensus.params import Genesis, read_known_genesis
from facechain.consensus.payloads import Attestation, Retract, RoleApproval, RoleProposal, Stage
from facechain.consensus.state import StageEntry
from facechain.consensus.statement import ABSENT, BatchHeader, Statement
from facechain.consensus.validation import median_time_past
from facechain.consensus.withhold_or_erase_requests import Erasure, Publication

from .counting_statements import counting_statements, disputed_since, reinstated_heights, role_entries_in
from .declared_image_kind import claimed_as, has_covered_faces, has_replaced_faces, is_composite
from .key_names import name_in
from .proof_file_format import Evidence
from .proof_part_checks import read_checkpoint

MEASUREMENTS_EACH: Final = 3
"""Maximum number of evaluations of one model that a node reports from any one author, besides the newest of its own.

The same limit applies separately to that author's privacy reports on the model.
"""

THIRD_PARTY_MEASUREMENTS_REPORTED: Final = 16
"""Maximum total number of a model's evaluations and privacy reports that a node reports from third parties."""

MEASUREMENTS: Final = frozenset({StageType.PRIVACY, StageType.EVALUATION})
"""The types of provenance statement that report measurements of a trained model: privacy and evaluation.

An image's batch does not link to them. They are found because they list the model's training as an input.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class StageFact:
    """One step in making an image, such as training or filtering, as its author recorded it on the chain."""

    id: bytes
    author: bytes
    stage: Stage
    retractions: tuple[tuple[bytes, str], ...]
    """Who withdrew this step in making the image, and why: one (public key, reason) pair per withdrawal."""
    reinstated_height: int = 0
    """Height at which administrators last undid the withdrawals of this step, or 0 if they never did."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Provenance:
    """The provenance of one registered image: everything that its verified evidence shows."""

    network_name: str
    network_id: bytes
    record: Record
    record_index: int
    batch: bytes
    """Id of the statement that registered the image. A large batch is split over several such statements."""
    header: BatchHeader
    author: bytes
    height: int
    block_hash: bytes
    sealed_by: bytes
    not_before_ms: int
    """Lower bound for the time of the registration's block: the median timestamp of the 11 blocks before it."""
    not_after_ms: int
    """Upper bound for the time of the registration's block: its timestamp plus the clock skew that nodes allow."""
    claimed_time_ms: int
    tip_height: int
    tip_hash: bytes
    confirmations: int
    checkpoint_height: int | None
    """Height of the newest block that the administrators have declared final, or None if there is none.

    The image's registration is final if its own block, `height`, is not above this one.
    """
    stages: tuple[StageFact, ...]
    retracted_height: int
    """Height of the block in which the image's whole batch was withdrawn, or 0 if it was not.

    If the withdrawal is newer than the proof's last block, its height is unknown, and this is `tip_height` +
    1.
    """
    record_retractions: tuple[tuple[bytes, str], ...]
    """Who withdrew this one image (not its whole batch), and why: one (public key, reason) pair per withdrawal."""
    disputed_since: int | None
    """Block height from which the administrators consider the author's key compromised.

    None if the key is not compromised, or if the compromise began after this image was registered.
    """
    attestations: tuple[bytes, ...]
    """Distinct keys, other than the author's, that attest that they generated the same pixels again."""
    attested_by_own_author: bool
    """Whether the image's own author has claimed to have generated it again with the same pixels.

    Such a claim is not independent, so it proves no more than the registration does.
    """
    attested_keys: int | None = None
    """Number of keys, the author's and disputed ones included, that claim to have reproduced the image.

    None under protocol version 1.
    """
    batch_retractions: tuple[tuple[bytes, str], ...] = ()
    """Who withdrew the image's whole batch, and why: one (public key, reason) pair per withdrawal."""
    author_name: str | None = None
    """The name that the administrators gave the author's key, if any."""
    block_time_ms: int = 0
    """Timestamp of the registration's block, which messages show as the date of registration."""
    erasure_requests: tuple[bytes, ...] = ()
    """Public keys that asked nodes to erase this image's file.

    Some of them may have had no right to ask. The function `erased_by` picks out the valid request.
    """
    record_reinstated_height: int = 0
    """Height at which administrators last undid the withdrawals of this one image, or 0 if they never did.

    The other fields list only withdrawals that still count.
    """
    batch_reinstated_height: int = 0
    """Height at which administrators last undid the withdrawals of the whole batch, or 0 if they never did."""

    def stage(self, reference: bytes) -> StageFact | None:
        """Return the provenance stage with the statement id `reference`, or None if the image has no such stage."""
        return next((fact for fact in self.stages if fact.id == reference), None)

    @property
    def model(self) -> StageFact | None:
        """The provenance stage that records the training of the image's model, or None if the evidence has none."""
        return self.stage(self.header.model)

    @property
    def has_replaced_faces(self) -> bool:
        """Whether the author registered an anonymised photograph, and not a generated image."""
        return self.model is not None and has_replaced_faces(self.model.stage.details)

    @property
    def has_covered_faces(self) -> bool:
        """Whether the faces of an anonymised photograph were only covered, so that nothing in it is generated."""
        return self.model is not None and has_covered_faces(self.model.stage.details)

    @property
    def is_composite(self) -> bool:
        """Whether the author registered the image as only partly AI-generated, such as a retouched photograph."""
        return self.model is not None and is_composite(self.model.stage.details)

    @property
    def claimed_as(self) -> str:
        """The phrase that completes "the image was registered as ...", such as "AI-generated"."""
        return claimed_as(
            has_replaced_faces=self.has_replaced_faces,
            is_composite=self.is_composite,
            has_covered_faces=self.has_covered_faces,
        )

    @property
    def publication(self) -> Publication:
        """How much of the image's batch its author chose to make public.

        - published: the image files and all their hashes are public.
        - unpublished: the files are withheld, but perceptual hashes are public, so edited copies can be
          found.
        - private: only exact hashes are public, so only identical images can be found.
        """
        details = () if self.model is None else self.model.stage.details
        return Publication.of(public=self.header.public, model_details=details)

    @property
    def filter(self) -> StageFact | None:
        """The provenance stage that records how the images were filtered before release, or None if there is none."""
        return None if self.header.filter == ABSENT else self.stage(self.header.filter)

    def of_type(self, stage_type: StageType) -> tuple[StageFact, ...]:
        """Return the image's provenance stages of one type, such as training or evaluation."""
        return tuple(fact for fact in self.stages if fact.stage.stage_type is stage_type)


def read_provenance(evidence: Evidence) -> Provenance:
    """Read an image's history from its proof: who registered it, when, and how it was made.

    The proof must already be verified. If it is not, this may raise DecodeError or ValueError.
    """
    genesis = read_known_genesis(evidence.genesis)
    statement, block = evidence.batch.statement, evidence.blocks[0].sealed
    header = statement.header
    if header.batch is None:
        raise ValueError("evidence: expected one that was verified, got one without a batch")
    if (last := max((proof.block for proof in evidence.statements), default=0)) >= len(evidence.blocks):
        raise DecodeError("statement block", expected=f"below {len(evidence.blocks)}", got=last)
    entry = None if evidence.batch_entry.value is None else StageEntry.decode(evidence.batch_entry.value)
    attesting = tuple(dict.fromkeys(_attestations(evidence)))
    related = (*counting_statements(evidence), *evidence.later)
    batch_retractions = retractions_of(related, statement.id)
    retracted = 0 if entry is None else entry.retracted_height
    if batch_retractions and not retracted:
        retracted = evidence.anchor.height + 1
    reinstated = reinstated_heights(evidence)
    named = (header.batch.model, header.batch.clustering, header.batch.filter)
    return Provenance(
        network_name=genesis.name,
        network_id=genesis.network_id,
        record=Record.decode(evidence.record.record),
        record_index=evidence.record.index,
        batch=statement.id,
        header=header.batch,
        author=header.author,
        height=block.height,
        block_hash=block.hash,
        sealed_by=block.header.producer,
        not_before_ms=median_time_past([item.time_ms for item in evidence.ancestors]),
        not_after_ms=block.header.time_ms + genesis.params.future_limit_ms,
        block_time_ms=block.header.time_ms,
        claimed_time_ms=header.claimed_time_ms,
        tip_height=evidence.anchor.height,
        tip_hash=evidence.anchor.hash,
        confirmations=evidence.anchor.height - block.height + 1,
        checkpoint_height=_checkpoint_height(evidence),
        stages=stage_facts(
            related, named, header.batch.model, lambda stage: reinstated.get((stage, None), 0)
        ),
        retracted_height=retracted,
        record_retractions=retractions_of(related, statement.id, evidence.record.index),
        disputed_since=disputed_since(role_entries_in(evidence.author_roles), block.height),
        attestations=tuple(author for author in attesting if author != header.author),
        attested_by_own_author=header.author in attesting,
        batch_retractions=batch_retractions,
        author_name=_author_name(evidence, min(genesis.params.quorum, _quorum_after(evidence, genesis))),
        attested_keys=_attested_keys(evidence),
        erasure_requests=_erasure_requests(evidence),
        record_reinstated_height=reinstated.get((statement.id, evidence.record.index), 0),
        batch_reinstated_height=reinstated.get((statement.id, None), 0),
    )


def _erasure_requests(evidence: Evidence) -> tuple[bytes, ...]:
    batch = evidence.batch.statement.id
    about = {Erasure(batch=batch), Erasure(batch=batch, record=evidence.record.index)}
    found = (item for item in counting_statements(evidence) if item.kind is Kind.CANCEL)
    return tuple(item.author for item in found if Erasure.read(item.decode_payload()) in about)


def erased_by(provenance: Provenance, claims: Iterable[Provenance | None]) -> bytes | None:
    """Return the public key that asked nodes to erase an image's file, or None if there is no valid request.

    `provenance` describes one registration of the image. `claims` describes all its registrations, oldest
    first. Several authors can register the same file. A request counts only if it refers to a registration by
    the first of these authors.

    If the request was signed by someone other than that author, this function relies on the node to have
    checked that the signer is an administrator.
    """
    same = [item for item in claims if item and item.record.file_hash == provenance.record.file_hash] or [
        provenance
    ]
    return next(
        (key for item in same if item.author == same[0].author for key in item.erasure_requests), None
    )


def _quorum_after(evidence: Evidence, genesis: Genesis) -> int:
    """Return how many administrators must agree on a decision, according to the proof's newest checkpoint.

    If the proof has no checkpoint, return the number set in the genesis.
    """
    return evidence.links[-1].board_after.needed(genesis) if evidence.links else genesis.params.quorum


def _author_name(evidence: Evidence, quorum: int) -> str | None:
    """Return the display name that administrators gave the image's author, or None if the evidence shows none.

    The name comes from the newest proposal that granted the author a role with at least ``quorum`` approvals.
    """
    opened = {start for entry in role_entries_in(evidence.author_roles) for start, _ in entry.intervals}
    placed = [(evidence.blocks[proof.block].sealed.height, proof.statement) for proof in evidence.statements]
    found: list[tuple[int, str]] = []
    for height, statement in placed:
        payload = statement.decode_payload()
        name = name_in(payload) if isinstance(payload, RoleProposal) else None
        if (
            name is None
            or not isinstance(payload, RoleProposal)
            or payload.subject != evidence.batch.statement.author
        ):
            continue
        approved = [
            (at, item) for at, item in placed if item.decode_payload() == RoleApproval(proposal=statement.id)
        ]
        since = max((height, *(at for at, _ in approved))) + 1
        approvers = {statement.author, *(item.author for _, item in approved)}
        if since in opened and len(approvers) >= quorum:
            found.append((since, name))
    return max(found)[1] if found else None


def _attested_keys(evidence: Evidence) -> int | None:
    counts = evidence.counts
    return None if counts is None else int.from_bytes(counts.attested.value or b"", "big")


def _checkpoint_height(evidence: Evidence) -> int | None:
    value = evidence.checkpoint.entry.value
    if evidence.links:
        return evidence.anchor.height
    return None if value is None else read_checkpoint(value)[0]


def stage_facts(
    statements: Sequence[Statement],
    named: Iterable[bytes],
    model: bytes,
    reinstated_height: Callable[[bytes], int] = lambda _: 0,
) -> tuple[StageFact, ...]:
    """Pick from ``statements`` the steps (stages) that led to a batch of images, such as training or filtering.

    ``named`` has the ids of the stages that the batch refers to. Those are returned, with all stages that
    they used as direct or indirect inputs. So are the evaluations and privacy reports about the training
    stage with the id ``model``. Each is returned once. ``reinstated_height`` looks that height up by id.

    Other stages are ignored, since a node could put any stage of the chain into a proof.
    """
    related: dict[bytes, tuple[bytes, Stage]] = {}
    for statement in statements:
        payload = statement.decode_payload()
        if isinstance(payload, Stage):
            related[statement.id] = (statement.author, payload)
    ancestry = set(named) - {ABSENT}
    waiting = list(ancestry)
    while waiting:
        fact = related.get(waiting.pop())
        found = set() if fact is None else set(fact[1].inputs) - ancestry
        ancestry |= found
        waiting += found
    return tuple(
        StageFact(
            id=identity,
            author=author,
            stage=stage,
            retractions=retractions_of(statements, identity),
            reinstated_height=reinstated_height(identity),
        )
        for identity, (author, stage) in related.items()
        if identity in ancestry or (stage.stage_type in MEASUREMENTS and model in stage.inputs)
    )


def retractions_of(
    statements: Iterable[Statement], target: bytes, record: int | None = None
) -> tuple[tuple[bytes, str], ...]:
    """Return who withdrew the statement with the id `target`, and why, as distinct (public key, reason) pairs.

    The withdrawals are looked for in `statements`. If `record` is given, `target` is a batch of images, and
    only withdrawals of its image number `record` are returned.
    """
    found = (
        (statement.author, payload.reason)
        for statement in statements
        if isinstance(payload := statement.decode_payload(), Retract)
        and (payload.target, payload.record) == (target, record)
    )
    return tuple(dict.fromkeys(found))


def _attestations(evidence: Evidence) -> Iterator[bytes]:
    record = Record.decode(evidence.record.record)
    about = (evidence.batch.statement.id, evidence.record.index, record.pixel_hash)
    for statement in counting_statements(evidence):
        payload = statement.decode_payload()
        if isinstance(payload, Attestation) and about == (payload.batch, payload.record, payload.pixel_hash):
            yield statement.author
