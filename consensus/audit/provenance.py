"""What evidence tells about an image, for people: who, when, from what, and what happened since.

Owns the reading of :class:`Evidence` that :func:`.proofs.verify_evidence` has accepted; it checks nothing
itself, so call it for verified evidence only. Every word of a story is covered by a layer of the verdict.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from ..kinds import Kind, StageType
from ..params import Genesis, read_known_genesis
from ..payloads import Attestation, Retract, RoleApproval, RoleProposal, Stage
from ..publication import Erasure, Publication
from ..records import Record
from ..state import RoleEntry, StageEntry
from ..statement import ABSENT, BatchHeader, Statement
from ..validation import median_time_past
from .content import claimed_as, has_replaced_faces
from .evidence import Evidence
from .evidence_parts import read_checkpoint
from .names import name_in

MEASUREMENTS: Final = frozenset({StageType.PRIVACY, StageType.EVALUATION})
"""Stages about a model: they name it, nothing names them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StageFact:
    """One step of the producer's pipeline, as its author stated it."""

    id: bytes
    author: bytes
    stage: Stage
    retractions: tuple[tuple[bytes, str], ...]
    """(author, reason) of withdrawals of this stage."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Story:
    """Everything that verified evidence says about one record."""

    network_name: str
    network_id: bytes
    record: Record
    record_index: int
    batch: bytes
    """Statement id of the batch (part)."""
    header: BatchHeader
    author: bytes
    height: int
    block_hash: bytes
    sealed_by: bytes
    not_before_ms: int
    """Median time past of the block: the chain was there already."""
    not_after_ms: int
    """The block's time and the network's future limit: no node took it from later than this."""
    claimed_time_ms: int
    tip_height: int
    tip_hash: bytes
    confirmations: int
    checkpoint_height: int | None
    """Highest block that administrators vouched for; it covers the image when it is at least `height`."""
    stages: tuple[StageFact, ...]
    retracted_height: int
    """Height at which the whole batch was withdrawn, one above the tip when it was later; 0 when it stands."""
    record_retractions: tuple[tuple[bytes, str], ...]
    """(author, reason) of withdrawals of this record."""
    disputed_since: int | None
    """Height from which the author's key is disputed, when the image is not older."""
    attestations: tuple[bytes, ...]
    """Authors other than the batch's who say that they rendered this image again, each once."""
    attested_by_own_author: bool
    """The batch's author says so too, which is no more than the claim itself."""
    attested_keys: int | None = None
    """How many keys attest it by the chain's count, its author's included; None under protocol version 1."""
    batch_retractions: tuple[tuple[bytes, str], ...] = ()
    """(author, reason) of withdrawals of the whole batch."""
    author_name: str | None = None
    """What administrators call the author."""
    block_time_ms: int = 0
    """The time in the block's header, which is the day that a sentence names."""
    erasure_requests: tuple[bytes, ...] = ()
    """Who asked nodes to erase this record's file; `erased_by` says whether that counts."""

    def stage(self, reference: bytes) -> StageFact | None:
        """Return a stage by statement id."""
        return next((fact for fact in self.stages if fact.id == reference), None)

    @property
    def model(self) -> StageFact | None:
        """The training stage that the batch names."""
        return self.stage(self.header.model)

    @property
    def has_replaced_faces(self) -> bool:
        """Whether the author registered a photograph with replaced faces, and not a generated image."""
        return self.model is not None and has_replaced_faces(self.model.stage.details)

    @property
    def claimed_as(self) -> str:
        """The author's claim, as the words that follow `is` or `was registered as`."""
        return claimed_as(has_replaced_faces=self.has_replaced_faces)

    @property
    def publication(self) -> Publication:
        """How much of its images the batch made public."""
        details = () if self.model is None else self.model.stage.details
        return Publication.of(public=self.header.public, model_details=details)

    @property
    def filter(self) -> StageFact | None:
        """The filter stage that the batch names; None means ``filter: none``."""
        return None if self.header.filter == ABSENT else self.stage(self.header.filter)

    @property
    def retracted_stage_types(self) -> tuple[StageType, ...]:
        """Types of the stages that were withdrawn, each once."""
        return tuple(dict.fromkeys(fact.stage.stage_type for fact in self.stages if fact.retractions))

    def of_type(self, stage_type: StageType) -> tuple[StageFact, ...]:
        """Return the stages of a type."""
        return tuple(fact for fact in self.stages if fact.stage.stage_type is stage_type)


def tell_story(evidence: Evidence) -> Story:
    """Read verified evidence; raises DecodeError when it was not verified and is malformed."""
    genesis = read_known_genesis(evidence.genesis)
    statement, block = evidence.batch.statement, evidence.blocks[0].sealed
    header = statement.header
    if header.batch is None:
        raise ValueError("evidence: expected one that was verified, got one about no batch")
    entry = None if evidence.batch_entry.value is None else StageEntry.decode(evidence.batch_entry.value)
    attesting = tuple(dict.fromkeys(_attestations(evidence)))
    told = (*_others(evidence), *evidence.later)
    batch_retractions = retractions_of(told, statement.id)
    retracted = 0 if entry is None else entry.retracted_height
    if batch_retractions and not retracted:
        retracted = evidence.anchor.height + 1
    return Story(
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
            told, (header.batch.model, header.batch.clustering, header.batch.filter), header.batch.model
        ),
        retracted_height=retracted,
        record_retractions=retractions_of(told, statement.id, evidence.record.index),
        disputed_since=_disputed_since(evidence),
        attestations=tuple(author for author in attesting if author != header.author),
        attested_by_own_author=header.author in attesting,
        batch_retractions=batch_retractions,
        author_name=_author_name(evidence, min(genesis.params.quorum, _quorum_after(evidence, genesis))),
        attested_keys=_attested_keys(evidence),
        erasure_requests=_erasure_requests(evidence),
    )


def _erasure_requests(evidence: Evidence) -> tuple[bytes, ...]:
    batch = evidence.batch.statement.id
    about = {Erasure(batch=batch), Erasure(batch=batch, record=evidence.record.index)}
    found = (item for item in _others(evidence) if item.kind is Kind.CANCEL)
    return tuple(item.author for item in found if Erasure.read(item.decode_payload()) in about)


def erased_by(story: Story, claims: Iterable[Story | None]) -> bytes | None:
    """Return at whose request a story's file was erased; None if no request that counts is shown.

    `claims` are the stories of all registrations of the image, the oldest first: only those of the key that registered
    the file first count. That a signer other than this key is an administrator is the node's word.
    """
    same = [item for item in claims if item and item.record.file_hash == story.record.file_hash] or [story]
    return next(
        (key for item in same if item.author == same[0].author for key in item.erasure_requests), None
    )


def _quorum_after(evidence: Evidence, genesis: Genesis) -> int:
    """Return how many administrators decide after the last block that they vouched for."""
    return evidence.links[-1].board_after.needed(genesis) if evidence.links else genesis.params.quorum


def _author_name(evidence: Evidence, quorum: int) -> str | None:
    """Return the name in the newest proposal that opened a role of the author by the word of enough administrators."""
    entries = (RoleEntry.decode(proof.value) for proof in evidence.author_roles if proof.value is not None)
    opened = {start for entry in entries for start, _ in entry.intervals}
    said = [(evidence.blocks[proof.block].sealed.height, proof.statement) for proof in evidence.statements]
    found: list[tuple[int, str]] = []
    for height, statement in said:
        payload = statement.decode_payload()
        name = name_in(payload) if isinstance(payload, RoleProposal) else None
        if (
            name is None
            or not isinstance(payload, RoleProposal)
            or payload.subject != evidence.batch.statement.author
        ):
            continue
        approved = [
            (at, item) for at, item in said if item.decode_payload() == RoleApproval(proposal=statement.id)
        ]
        since = max((height, *(at for at, _ in approved))) + 1
        voices = {statement.author, *(item.author for _, item in approved)}
        if since in opened and len(voices) >= quorum:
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


def _others(evidence: Evidence) -> Iterator[Statement]:
    return (proof.statement for proof in evidence.statements)


def stage_facts(
    statements: Sequence[Statement], named: Iterable[bytes], model: bytes
) -> tuple[StageFact, ...]:
    """Return the named stages, what they were made from, and measurements of the model, each once.

    Whoever hands out statements may put any stage of the chain among them: those of other models are passed over.
    """
    told: dict[bytes, tuple[bytes, Stage]] = {}
    for statement in statements:
        payload = statement.decode_payload()
        if isinstance(payload, Stage):
            told[statement.id] = (statement.author, payload)
    belonging = set(named) - {ABSENT}
    waiting = list(belonging)
    while waiting:
        fact = told.get(waiting.pop())
        found = set() if fact is None else set(fact[1].inputs) - belonging
        belonging |= found
        waiting += found
    return tuple(
        StageFact(id=identity, author=author, stage=stage, retractions=retractions_of(statements, identity))
        for identity, (author, stage) in told.items()
        if identity in belonging or (stage.stage_type in MEASUREMENTS and model in stage.inputs)
    )


def retractions_of(
    statements: Iterable[Statement], target: bytes, record: int | None = None
) -> tuple[tuple[bytes, str], ...]:
    """Return who withdrew a statement, or one record of it, and why, each once."""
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
    for statement in _others(evidence):
        payload = statement.decode_payload()
        if isinstance(payload, Attestation) and about == (payload.batch, payload.record, payload.pixel_hash):
            yield statement.author


def _disputed_since(evidence: Evidence) -> int | None:
    entries = (RoleEntry.decode(proof.value) for proof in evidence.author_roles if proof.value is not None)
    return disputed_since(entries, evidence.blocks[0].sealed.height)


def disputed_since(roles: Iterable[RoleEntry], height: int) -> int | None:
    """Return from which height on an author is disputed in roles that let it register, None when `height` is older."""
    earliest = min((role.suspect_since for role in roles if role.suspect_since is not None), default=None)
    return earliest if earliest is not None and earliest <= height else None
