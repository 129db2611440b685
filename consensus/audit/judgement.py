"""Decides the result of auditing an image, which the CLI, the explorer and the Python API all show.

A proof file can come from anyone, and a proof from an attacker's own chain passes every check too. An image
is therefore *verified* only if the proof agrees with something that the auditor already trusts, such as its
own block headers (:mod:`.chain_choice`). The result also shows whether the registration was withdrawn, or
its author's key was reported as compromised. The sentences that state a result are in
:mod:`.audit_headlines`.

Source: ``docs/check.md``, section "Audit".
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.params import read_known_genesis

from .audit_headlines import (
    Resemblance,
    copy_headline,
    failed_check_text,
    invalid_headline,
    match_text,
    not_found_headline,
    trusted_headline,
    uncertain_copy_headline,
    untrusted_headline,
)
from .chain_choice import TrustAnchorKind, TrustAnchors, block_ids, headers_to_check, place_evidence
from .checkpoint_chain import SeenLink
from .combine_registrations import (
    Result,
    author_label,
    combined_reasons,
    deciding_registration,
    highest_severity,
    result_of,
)
from .evidence_verification import FILE_CHECK, PIXELS_CHECK, Subject, Verdict, verify_evidence
from .extract_provenance import Provenance, read_provenance
from .light_client import BlockId
from .not_found_reliability import Search
from .proof_file_format import Evidence
from .proof_part_checks import read_checkpoint
from .revocation import Cause, Reason, Severity, reasons_of

__all__ = [
    "JudgedClaim",
    "Judgement",
    "Result",
    "TrustAnchorKind",
    "TrustAnchors",
    "combine",
    "judge",
    "judge_claim",
    "judge_copy",
    "judgement_of",
    "not_found",
]


@dataclass(frozen=True, slots=True, kw_only=True)
class OtherNetwork:
    """The two networks of a proof whose only fault is that the auditor trusts another network."""

    trusted: bytes
    named: bytes
    """The id of the network whose genesis the proof contains."""

    @property
    def text(self) -> str:
        """The end of a sentence that begins with the proof's name."""
        return f"comes from network {self.named.hex()}, but you trust network {self.trusted.hex()}"


def other_network(
    genesis: bytes, trusted: bytes | None, passes_on: Callable[[bytes], bool]
) -> OtherNetwork | None:
    """Find out whether a proof failed only because it is from another network than the `trusted` one.

    `genesis` is the encoded genesis in the proof. `passes_on` verifies the proof for the network with a given id.
    Return None for a proof that is from the trusted network, or that is damaged.
    """
    try:
        named = read_known_genesis(genesis).network_id
        if trusted is None or named == trusted or not passes_on(named):
            return None
    except ConsensusError:
        return None
    return OtherNetwork(trusted=trusted, named=named)


@short_repr("result", "voucher", "reasons")
@dataclass(frozen=True, slots=True, kw_only=True)
class JudgedClaim:
    """The result of auditing one registration of an image."""

    result: Result
    verdict: Verdict
    provenance: Provenance | None
    """The image's provenance according to the evidence, or None if a check failed."""
    voucher: TrustAnchorKind | None
    as_of_ms: int
    """Timestamp of the newest block in the proof, which tells how up to date the audit result is.

    A proof may also include later statements that withdraw the registration. It shows no other later event.
    """
    reasons: tuple[Reason, ...]
    """Problems with this registration, for example that it was withdrawn or its author's key was compromised."""
    seen: SeenLink | None
    """The newest checkpoint that the auditor now trusts, for the caller to store. None if there is none yet."""
    other_network: OtherNetwork | None = None
    """Set if the proof failed only because the auditor trusts another network."""

    def restated(self, provenance: Provenance, reasons: tuple[Reason, ...]) -> JudgedClaim:
        """Return what the same valid proof shows about another image of its batch, or about the batch as a whole."""
        return replace(
            self, result=_claim_result(self.voucher, reasons), provenance=provenance, reasons=reasons
        )

    @property
    def author(self) -> str:
        """The author's name or key, for use in a sentence. Empty if the registration's proof is invalid."""
        return (
            ""
            if self.provenance is None
            else author_label(self.provenance.author, self.provenance.author_name)
        )

    @property
    def is_of_the_file(self) -> bool:
        """Whether the audited file itself was registered, and not just another file with the same pixels."""
        return self.verdict.has_passed(FILE_CHECK)

    @property
    def is_of_the_pixels(self) -> bool:
        """Whether the audited pixel hash is the record's. False if only the file's hash was compared."""
        return self.verdict.has_passed(PIXELS_CHECK)


@dataclass(frozen=True, slots=True, kw_only=True)
class Judgement:
    """The overall result of auditing an image, combining all its registrations."""

    result: Result
    severity: Severity
    headline: str
    """The result as one sentence for the user."""
    reasons: tuple[Reason, ...]
    """Problems found with the image, most severe first."""
    claims: tuple[JudgedClaim, ...]
    """The result for each registration, in the order in which the evidence was given."""
    primary: JudgedClaim | None
    """The registration to show to the user, or None if the image has none.

    Normally this is the registration that decides the result. For a verified image, a verified registration
    of this exact file is preferred.
    """
    search: Search | None = None
    """Details of the node that was searched for the image, such as how up to date it was.

    Set only if that node had no registration of exactly this image.
    """

    @property
    def deciding(self) -> JudgedClaim | None:
        """The registration that decides the result, which may be older than `primary`."""
        return deciding_registration(_best_claims(self.claims)) if self.claims else None


def judge(
    claims: Sequence[Evidence],
    subject: Subject,
    own: TrustAnchors,
    *,
    distance: int | None = None,
    change: str = "",
    search: Search | None = None,
) -> Judgement:
    """Audit an image, given a proof for each time that it was registered (``claims``, oldest first).

    ``subject`` has the image's hashes, and ``own`` is what the auditor already trusts about the chain.

    If ``distance`` is given, the image itself is not registered, and ``claims`` are about a similar image.
    Their perceptual hashes differ by that many bits. ``change`` says how the image was transformed to match,
    such as `mirrored`.

    ``search`` describes the node on which the image itself was not found. If that node may lack
    registrations, the result is *cannot tell* instead of *not found* or *altered*.

    Invalid proofs, and proofs from a chain that the auditor cannot confirm, are ignored if there are better
    ones. Of the rest, the oldest registration decides (`combine_registrations.deciding_registration`).
    """
    judged = tuple(judge_claim(evidence, subject, own) for evidence in claims)
    gaps = () if search is None else search.gaps(own.network_id)
    if not judged:
        return not_found(search, gaps)
    judgement = combine(judged)
    if distance is None:
        return judgement
    return judge_copy(judgement, match_text(distance, change), search=search, gaps=gaps)


def combine(claims: tuple[JudgedClaim, ...]) -> Judgement:
    """Return the result for an image from the results of its registrations, of which there is at least one."""
    counting = _best_claims(claims)
    primary = deciding_registration(counting)
    if primary.result is Result.VERIFIED:
        own_file = (claim for claim in counting if claim.is_of_the_file and claim.result is Result.VERIFIED)
        primary = next(own_file, primary)
    return judgement_of(claims, primary)


def judgement_of(claims: tuple[JudgedClaim, ...], primary: JudgedClaim) -> Judgement:
    """Return the result for an image with these registrations, of which `primary` decides."""
    reasons = (
        primary.reasons if primary.provenance is None else combined_reasons(_best_claims(claims), primary)
    )
    return Judgement(
        result=primary.result,
        severity=highest_severity(reasons),
        headline=_headline(primary, reasons),
        reasons=reasons,
        claims=claims,
        primary=primary,
    )


def judge_copy(
    original: Judgement,
    how: str,
    *,
    search: Search | None,
    gaps: Sequence[Reason],
    is_confirmed: bool = True,
    may_be_copy: bool = True,
    is_similar: bool = True,
    may_be_source: bool = False,
    is_part: bool = False,
) -> Judgement:
    """Derive the result for an unregistered image from the result for a registered image that it matches.

    Args:
        original: the result for the registered image.
        how: a description of the match, such as `distance 12, mirrored`.
        search: the node on which the unregistered image was not found.
        gaps: reasons why that node may have missed a registration.
        is_confirmed: a pixel comparison shows that the image is a copy. Otherwise the two only look similar.
        may_be_copy: whether the image may be a copy of the registered one. Pass False if their pixels differ
            and nothing else suggests a copy. A withdrawal of the registered image is then only mentioned, and
            the unregistered image is not reported as withdrawn.
        is_similar: False if the registered image was found by a watermark alone.
        may_be_source: the registered image is only partly AI-generated, and may have been made from this one.
        is_part: only a part of the image matches, and the rest shows something else.
    """
    provenance = None if original.primary is None else original.primary.provenance
    if provenance is None or original.result is Result.UNVOUCHED:
        return replace(original, search=search)
    is_valid = original.result is Result.VERIFIED
    resemblance = Resemblance(
        how=how,
        is_confirmed=is_confirmed,
        is_similar=is_similar,
        may_be_source=may_be_source,
        is_part=is_part,
    )
    headline = copy_headline(resemblance, provenance, original.reasons, is_valid=is_valid)
    copy = replace(original, headline=headline, search=search)
    if may_be_copy and not is_valid:
        return copy
    reasons = tuple(dict.fromkeys((*gaps, *original.reasons, *(() if search is None else search.cautions()))))
    if not gaps:
        return replace(copy, result=Result.ALTERED, severity=Severity.BAD, reasons=reasons)
    return replace(
        copy,
        result=Result.CANNOT_TELL,
        severity=Severity.CAUTION,
        headline=uncertain_copy_headline(resemblance, headline, gaps[0]),
        reasons=reasons,
    )


def not_found(search: Search | None, gaps: tuple[Reason, ...]) -> Judgement:
    """Return the audit result for an image that a node did not find.

    `search` describes that node, and `gaps` are reasons why it may have missed a registration.
    """
    cautions = () if search is None else search.cautions()
    return Judgement(
        result=Result.CANNOT_TELL if gaps else Result.NOT_FOUND,
        severity=Severity.CAUTION,
        headline=not_found_headline(search, gaps, cautions),
        reasons=(*gaps, *cautions),
        claims=(),
        primary=None,
        search=search,
    )


def judge_claim(evidence: Evidence, subject: Subject, own: TrustAnchors) -> JudgedClaim:
    """Verify the proof of one registration of an image, and return the audit result for that registration.

    `subject` has the image's hashes. `own` is what the auditor already trusts about the chain, such as its
    own block headers. A bad proof gives the result FAILED, not an exception.
    """
    anchor = evidence.anchor
    headers = headers_to_check(evidence, own)
    verdict = verify_evidence(evidence, network_id=own.network_id, subject=subject, headers=headers)
    if verdict.failure is not None:
        text = failed_check_text(verdict.failure)
        return JudgedClaim(
            result=Result.FAILED,
            verdict=verdict,
            provenance=None,
            voucher=None,
            as_of_ms=anchor.header.time_ms,
            reasons=(Reason(cause=Cause.LAYER_FAILED, severity=Severity.BAD, text=text),),
            seen=own.seen,
            other_network=other_network(
                evidence.genesis,
                own.network_id,
                lambda named: verify_evidence(evidence, network_id=named, subject=subject).is_verified,
            ),
        )
    provenance, placed = read_provenance(evidence), place_evidence(evidence, own, _proven_blocks(evidence))
    reasons = (*reasons_of(provenance), *placed.reasons)
    return JudgedClaim(
        result=_claim_result(placed.voucher, reasons),
        verdict=verdict,
        provenance=provenance,
        voucher=placed.voucher,
        as_of_ms=anchor.header.time_ms,
        reasons=reasons,
        seen=placed.seen,
    )


def _claim_result(voucher: TrustAnchorKind | None, reasons: Sequence[Reason]) -> Result:
    """Return the result for a valid proof. Without a trust anchor, nothing that it shows can be relied on."""
    return Result.UNVOUCHED if voucher is None else result_of(reasons)


def _proven_blocks(evidence: Evidence) -> list[BlockId]:
    """Return the blocks that valid evidence proves to be on the chain of its newest block."""
    blocks = block_ids((*evidence.ancestors, *(proof.sealed.header for proof in evidence.blocks)))
    checkpoint = evidence.checkpoint.entry.value
    return blocks if checkpoint is None else [*blocks, read_checkpoint(checkpoint)]


def _best_claims(claims: Sequence[JudgedClaim]) -> Sequence[JudgedClaim]:
    """Select the registrations of an image that have the most trustworthy proofs, and return them oldest first.

    Valid proofs that are confirmed to come from the real chain are best. If there are none, any valid proofs
    are used. If no proof is valid, all registrations are returned.
    """
    sound = [claim for claim in claims if claim.voucher is not None]
    found = sound or [claim for claim in claims if claim.result is Result.UNVOUCHED] or claims
    # Sort by the proven heights, because the order in which a node sent them cannot be trusted.
    return sorted(found, key=lambda claim: 0 if claim.provenance is None else claim.provenance.height)


def _headline(primary: JudgedClaim, reasons: Sequence[Reason]) -> str:
    if primary.provenance is None:
        return invalid_headline(reasons[0])
    if primary.result is Result.UNVOUCHED:
        return untrusted_headline(reasons, has_checkpoint=primary.seen is not None)
    is_recoded = primary.verdict.is_recoded
    return trusted_headline(primary.result, reasons, primary.provenance, is_recoded=is_recoded)
