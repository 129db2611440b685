"""Builds the `Audit` of one image of a verified batch, in which that batch's registration decides."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from ....consensus.audit.combine_registrations import Result, result_of
from ....consensus.audit.evidence_verification import Subject
from ....consensus.audit.extract_provenance import erased_by
from ....consensus.audit.judgement import judgement_of
from ....consensus.audit.revocation import Cause, Reason, Severity
from ....consensus.audit.sibling_proofs import restate_checks
from .audit import Audit, AuditedRegistration

if TYPE_CHECKING:
    from ....consensus.audit.batch_evidence import BatchMember
    from ....consensus.audit.judgement import JudgedClaim
    from ....consensus.image_records import Record
    from .image_reading import AuditedImage


def own_claim(member: BatchMember, asked: Audit | None) -> JudgedClaim | None:
    """Return the registration of exactly this record among those that the audit of its pixel hash found."""
    place = (member.part.id, member.index)
    claims = () if asked is None else asked.claims
    return next(
        (
            item.judged
            for item in claims
            if item.story and (item.story.batch, item.story.record_index) == place
        ),
        None,
    )


def is_shown_gone(member: BatchMember, asked: Audit | None) -> bool:
    """Return whether the audit of its pixel hash shows that exactly this record was withdrawn, or its file erased."""
    claim = own_claim(member, asked)
    if claim is None or claim.story is None or asked is None:
        return False
    stories = (item.story for item in asked.claims)
    return result_of(claim.reasons) is Result.WITHDRAWN or erased_by(claim.story, stories) is not None


def member_audit(
    member: BatchMember, asked: Audit | None, image: AuditedImage | None, *, is_trusted: bool
) -> Audit:
    """Return the audit of a batch's image. `image` is its file, which must have one of the record's hashes.

    `asked` is the audit of its pixel hash, if a node was asked. Only that can prove that the image was not withdrawn.
    """
    proven = own_claim(member, asked)
    own = proven or _listed_claim(member)
    if own.story is not None:
        subject = Subject(pixel_hash=member.record.pixel_hash) if image is None else image.subject
        own = replace(own, verdict=restate_checks(own.verdict, own.story, subject))
    claims = [
        replace(item, verdict=own.verdict, judged=own) if item.judged is proven else item
        for item in (() if asked is None else asked.claims)
    ]
    if proven is None:
        claims.append(AuditedRegistration(proof=b"", verdict=own.verdict, story=own.story, judged=own))
    judgement = judgement_of(tuple(item.judged for item in claims if item.judged), own)
    return Audit(
        result=judgement.result,
        digest=member.record.pixel_hash,
        image=image,
        network_trusted=is_trusted,
        claims=tuple(claims),
        judgement=judgement,
    )


def is_file_of(image: AuditedImage, record: Record) -> bool:
    """Return whether a file has a record's pixels, or is its file in a format that decoders may read differently."""
    return image.pixel_hash == record.pixel_hash or (image.is_lossy and image.file_hash == record.file_hash)


def _listed_claim(member: BatchMember) -> JudgedClaim:
    """Derive an image's registration from that of its part, and from the node's list of withdrawn images."""
    claim, reasons = member.part.claim, member.part.claim.reasons
    if member.index in member.part.withdrawn:
        text = "the image was withdrawn, according to the node"
        reasons = (Reason(cause=Cause.IMAGE_WITHDRAWN, severity=Severity.BAD, text=text), *reasons)
    return replace(
        claim,
        result=Result.UNVOUCHED if claim.voucher is None else result_of(reasons),
        reasons=reasons,
        story=replace(member.part.provenance, record=member.record, record_index=member.index),
    )
