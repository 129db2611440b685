"""Builds the `Audit` of one image of a verified batch, and checks a node's word that the image is gone.

`consensus.audit.batch_image_status` has the rule by which an image of a batch is withdrawn.
"""

from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.client.auditing.image.audit import (
    CLAIMS_MAX,
    Audit,
    AuditedRegistration,
    Unproven,
    audit_of,
)
from facechain.client.auditing.image.registration_evidence import judge_claims
from facechain.client.base.errors import NotFoundError
from facechain.client.submitting.lookups.key_rotation_lookup import predecessors
from facechain.consensus.audit.batch_image_status import status_in_batch
from facechain.consensus.audit.combine_registrations import Result, result_of
from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.extract_provenance import erased_by
from facechain.consensus.audit.judgement import JudgedClaim, judgement_of
from facechain.consensus.audit.revocation import Cause, Reason, Severity
from facechain.consensus.audit.sibling_proofs import restate_checks

if TYPE_CHECKING:
    from facechain.client.auditing.image.image_reading import AuditedImage
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.batch_evidence import BatchMember


def own_claim(member: BatchMember, asked: Audit | None) -> JudgedClaim | None:
    """Return the registration of exactly this record among those that the audit of its pixel hash found."""
    place = (member.part.id, member.index)
    claims = () if asked is None else asked.claims
    return next(
        (
            item.judged
            for item in claims
            if item.provenance and (item.provenance.batch, item.provenance.record_index) == place
        ),
        None,
    )


async def is_proven_gone(
    client: NodeApi, member: BatchMember, asked: Audit | None, trust_store: TrustStore | None
) -> bool:
    """Return whether signed statements show that an image was withdrawn, or its file erased.

    `asked` is the audit of its pixel hash. That has only the oldest registrations, and none of the same file under
    another pixel hash, so the node may be asked for more.
    """
    if _shows_withdrawn(member, asked) or _shows_erased(member, asked):
        return True
    record, place = member.record, (member.part.id, member.index)
    trusted = member.part.provenance.network_id

    async def audit(digest: bytes, ready: tuple[bytes, ...] | None = None) -> Audit:
        found = await judge_claims(
            client, digest, None, trusted=trusted, trust_store=trust_store, ready=ready
        )
        return audit_of(found, digest, None, trusted)

    with suppress(NotFoundError, Unproven):
        if member.is_erased and _shows_erased(member, await audit(record.file_hash)):
            return True
        if member.is_withdrawn or member.is_erased:
            places = [(item.batch, item.record) for item in await client.registrations(record.pixel_hash)]
            if place in places[CLAIMS_MAX:]:
                proof = await client.evidence(record.pixel_hash, places.index(place))
                alone = await audit(record.pixel_hash, ready=(proof,))
                return _shows_withdrawn(member, alone) or _shows_erased(member, alone)
    return False


async def repeats_erased_image(client: NodeApi, member: BatchMember, asked: Audit | None) -> bool:
    """Return whether the image's author, or a predecessor of that key, has an older erased file with its pixels.

    That excuses a missing file, but is no reason to delete one. The rotations rest on the node's word.
    """
    if not member.is_erased or asked is None or asked.judgement is None:
        return False
    own = member.part.provenance
    proven = [
        item.provenance
        for item in asked.judgement.claims
        if item.provenance is not None and _counts(item, member)
    ]
    keys = {
        item.author for item in proven if item.height <= own.height and erased_by(item, proven) is not None
    }
    if not keys:
        return False
    return own.author in keys or not keys.isdisjoint(await predecessors(client, own.author))


def _shows_withdrawn(member: BatchMember, asked: Audit | None) -> bool:
    own, deciding = own_claim(member, asked), _deciding_claim(asked)
    own_reasons = own.reasons if own is not None and _counts(own, member) else member.part.claim.reasons
    other_reasons = deciding.reasons if deciding is not None and _counts(deciding, member) else ()
    return status_in_batch(own_reasons, other_reasons) is Result.WITHDRAWN


def _shows_erased(member: BatchMember, asked: Audit | None) -> bool:
    claims = () if asked is None or asked.judgement is None else asked.judgement.claims
    provenances = [
        claim.provenance for claim in claims if claim.provenance is not None and _counts(claim, member)
    ]
    listed = replace(member.part.provenance, record=member.record, record_index=member.index)
    own = next(
        (item for item in provenances if (item.batch, item.record_index) == (listed.batch, member.index)),
        listed,
    )
    return bool(own.erasure_requests) or erased_by(own, provenances) is not None


def _counts(claim: JudgedClaim, member: BatchMember) -> bool:
    """Return whether a proof is valid, and as well anchored as that of the batch. A node could invent any other."""
    return claim.provenance is not None and (claim.voucher is not None or member.part.claim.voucher is None)


def _deciding_claim(asked: Audit | None) -> JudgedClaim | None:
    return None if asked is None or asked.judgement is None else asked.judgement.deciding


def member_audit(
    member: BatchMember, asked: Audit | None, image: AuditedImage | None, *, is_trusted: bool
) -> Audit:
    """Return the audit of a batch's image. `image` is its file, which must have one of the record's hashes.

    `asked` is the audit of its pixel hash, if a node was asked. Only that can prove that the image was not withdrawn.
    """
    proven = own_claim(member, asked)
    own = proven or _listed_claim(member)
    if own.provenance is not None:
        subject = Subject(pixel_hash=member.record.pixel_hash) if image is None else image.subject
        own = replace(own, verdict=restate_checks(own.verdict, own.provenance, subject))
    claims = [
        AuditedRegistration.of(own, item.proof) if item.judged is proven else item
        for item in (() if asked is None else asked.claims)
    ]
    if proven is None:
        claims.append(AuditedRegistration.of(own, b""))
    primary, deciding = own, _deciding_claim(asked)
    if deciding is not None and status_in_batch(own.reasons, deciding.reasons) is not result_of(own.reasons):
        primary = deciding
    judgement = judgement_of(tuple(item.judged for item in claims if item.judged), primary)
    return Audit(
        result=judgement.result,
        digest=member.record.pixel_hash,
        image=image,
        network_trusted=is_trusted,
        claims=tuple(claims),
        judgement=judgement,
    )


def _listed_claim(member: BatchMember) -> JudgedClaim:
    """Derive an image's registration from that of its part, and from the node's list of withdrawn images."""
    claim, reasons = member.part.claim, member.part.claim.reasons
    if member.index in member.part.withdrawn:
        text = "the image was withdrawn, according to the node"
        reasons = (Reason(cause=Cause.IMAGE_WITHDRAWN, severity=Severity.BAD, text=text), *reasons)
    provenance = replace(member.part.provenance, record=member.record, record_index=member.index)
    return claim.restated(provenance, reasons)
