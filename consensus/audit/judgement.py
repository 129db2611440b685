"""The answer to an audit: verified, withdrawn, disputed, failed, or that nothing of one's own vouches for the chain.

Owns the one judgement that commands, pages and programs show. Evidence comes from anybody, so layers that hold are not
enough: those of a stranger's chain hold too. What counts is what the auditor brings along (:class:`Own`).

Source: ``docs/audit.md``.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final, Protocol

from ..block import SealedHeader
from ..params import read_known_genesis
from .checkpoint_chain import Link, MissingLinks, SeenLink
from .evidence import Evidence
from .light import LightClient
from .outcome import Result, author_label, deciding, gathered, gravest, objections, registered, result_of
from .proofs import Status, Subject, Verdict, verify_evidence
from .provenance import Story, tell_story
from .revocation import Cause, Reason, Severity, reasons_of
from .search import Search

__all__ = [
    "JudgedClaim",
    "Judgement",
    "Own",
    "Result",
    "Voucher",
    "judge",
    "judge_claim",
    "judge_copy",
    "not_found",
]

UNVOUCHED_TEXT: Final = "you have no trust anchor for this chain"


class Voucher(StrEnum):
    """What of one's own vouches for the tip of evidence."""

    BLOCK = "block"
    HEADERS = "headers"
    LINKS = "links"


@dataclass(frozen=True, slots=True, kw_only=True)
class Own:
    """What an auditor has from elsewhere than the evidence. Without any of it, nothing can be verified."""

    network_id: bytes | None = None
    """The network that counts. Its genesis names the administrators from whom links lead on."""
    headers: LightClient | None = None
    """A chain of headers that one keeps and checks oneself."""
    seen: SeenLink | None = None
    """The newest link seen so far of that network."""
    block: bytes | None = None
    """Hash of a block on the chain of one's own full node."""


class Anchored(Protocol):
    """Anything that proves something under the state of a block."""

    @property
    def genesis(self) -> bytes:
        """Encoded genesis."""
        ...

    @property
    def anchor(self) -> SealedHeader:
        """The block."""
        ...

    @property
    def links(self) -> Sequence[Link]:
        """From the genesis to the anchor; empty when nothing leads there."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class JudgedClaim:
    """One registration."""

    result: Result
    verdict: Verdict
    story: Story | None
    """What the evidence tells; None when a layer failed."""
    voucher: Voucher | None
    as_of_ms: int
    """Time of the evidence's tip. Of what came later it knows withdrawals at most."""
    reasons: tuple[Reason, ...]
    """What speaks against it, the gravest first."""
    seen: SeenLink | None
    """What to remember as the newest link: that of the evidence, or the one known before."""

    @property
    def author(self) -> str:
        """Who made it, for a sentence; empty when a layer failed."""
        return "" if self.story is None else author_label(self.story.author, self.story.author_name)

    @property
    def is_of_the_file(self) -> bool:
        """Tell whether this very file was registered, not another one with its pixels."""
        return self.verdict.layers[0].status is Status.PASSED


@dataclass(frozen=True, slots=True, kw_only=True)
class Judgement:
    """The answer about an image, from all its registrations."""

    result: Result
    severity: Severity
    headline: str
    """The sentence that matters."""
    reasons: tuple[Reason, ...]
    """What speaks against the image, the gravest first."""
    claims: tuple[JudgedClaim, ...]
    """In the order in which they were given."""
    primary: JudgedClaim | None
    """The claim to tell about: the one that decides, or the file's own if both are verified. None without claims."""
    search: Search | None = None
    """Where the image was looked for without success."""


def judge(
    claims: Sequence[Evidence],
    subject: Subject,
    own: Own,
    *,
    distance: int | None = None,
    change: str = "",
    search: Search | None = None,
) -> Judgement:
    """Judge an image by the registrations of its pixels, oldest first.

    With ``distance`` the image itself is not registered, and the claims are those of the image that it looks like, at
    so many bits; ``change`` says what was done to that one, such as `mirrored`.

    ``search`` tells where the image itself was not found. Where that may have gaps, it is neither *not found* nor
    *altered*.

    Claims that fail, or that nothing vouches for, are left aside. Of the others the oldest decides (`outcome.deciding`).
    """
    judged = tuple(judge_claim(evidence, subject, own) for evidence in claims)
    gaps = () if search is None else search.gaps(own.network_id)
    if not judged:
        return not_found(search, gaps)
    counting = _counting(judged)
    primary = deciding(counting)
    if primary.result is Result.VERIFIED:
        own_file = (claim for claim in counting if claim.is_of_the_file and claim.result is Result.VERIFIED)
        primary = next(own_file, primary)
    reasons = primary.reasons if primary.story is None else gathered(counting, primary)
    found = Judgement(
        result=primary.result,
        severity=gravest(reasons),
        headline=_headline(primary, reasons),
        reasons=reasons,
        claims=judged,
        primary=primary,
    )
    if distance is None:
        return found
    how = ", ".join(filter(None, (f"distance {distance}", change)))
    return judge_copy(found, how, search=search, gaps=gaps)


def judge_copy(
    original: Judgement,
    how: str,
    *,
    search: Search | None,
    gaps: Sequence[Reason],
    is_confirmed: bool = True,
    may_be_copy: bool = True,
) -> Judgement:
    """Judge an image that is not registered by the judgement on the registered image that it matches.

    Args:
        original: the judgement on the registered image.
        how: how it was found, such as `distance 12, mirrored`.
        search: where the image itself was not found.
        gaps: why that search may have missed it.
        is_confirmed: a comparison shows that it is a copy. Otherwise it only resembles the registered image.
        may_be_copy: False if a comparison found differences and nothing else ties the two. A withdrawal is then
            reported, but does not become this image's result.
    """
    story = None if original.primary is None else original.primary.story
    if story is None or original.result is Result.UNVOUCHED:
        return replace(original, search=search)
    relation = "altered copy of" if is_confirmed else "resembles"
    headline = f"{relation} registered image {story.record.pixel_hash.hex()}, {how}"
    is_valid = original.result is Result.VERIFIED
    if against := objections(original.reasons):
        headline += (
            f"; {against}" if is_valid else f"; that one was registered as {story.claimed_as}, but {against}"
        )
    found = replace(original, headline=headline, search=search)
    if may_be_copy and not is_valid:
        return found
    if not gaps:
        return replace(found, result=Result.ALTERED, severity=Severity.BAD)
    it = "it may be an" if is_confirmed else "it"
    return replace(
        found,
        result=Result.CANNOT_TELL,
        severity=Severity.CAUTION,
        headline=f"cannot tell whether it is registered itself: {gaps[0].text}; {it} {headline}",
        reasons=(*gaps, *original.reasons),
    )


def not_found(search: Search | None, gaps: tuple[Reason, ...]) -> Judgement:
    """Judge an image that `search` did not find; `gaps` say why it may have missed it."""
    where = "this network" if search is None else search.where
    headline = f"not registered on {where}"
    if gaps:
        headline = f"cannot tell whether it is registered: {gaps[0].text}; searched on {where}"
    return Judgement(
        result=Result.CANNOT_TELL if gaps else Result.NOT_FOUND,
        severity=Severity.CAUTION,
        headline=headline,
        reasons=gaps,
        claims=(),
        primary=None,
        search=search,
    )


def judge_claim(evidence: Evidence, subject: Subject, own: Own) -> JudgedClaim:
    """Judge one registration. Never raises for what is in the evidence."""
    anchor = evidence.anchor
    headers = own.headers if own.headers is not None and own.headers.at(anchor.height) is not None else None
    verdict = verify_evidence(
        evidence, network_id=own.network_id, subject=subject, headers=headers, seen=own.seen
    )
    seen = own.seen
    if verdict.failure is not None:
        text = f"the {verdict.failure.name} check failed: {verdict.failure.detail}"
        return JudgedClaim(
            result=Result.FAILED,
            verdict=verdict,
            story=None,
            voucher=None,
            as_of_ms=anchor.header.time_ms,
            reasons=(Reason(cause=Cause.LAYER_FAILED, severity=Severity.BAD, text=text),),
            seen=seen,
        )
    story, voucher = tell_story(evidence), voucher_of(evidence, own, headers)
    reasons = reasons_of(story)
    result = result_of(reasons)
    if voucher is None:
        result, reasons = Result.UNVOUCHED, (*reasons, _unvouched(evidence, own))
    elif links_vouch(evidence, own):
        seen = newest_link(evidence, own)
    return JudgedClaim(
        result=result,
        verdict=verdict,
        story=story,
        voucher=voucher,
        as_of_ms=anchor.header.time_ms,
        reasons=reasons,
        seen=seen,
    )


def voucher_of(evidence: Anchored, own: Own, headers: LightClient | None) -> Voucher | None:
    """Return what vouches for the tip of evidence whose layers hold."""
    if own.block == evidence.anchor.hash:
        return Voucher.BLOCK
    if headers is not None:
        return Voucher.HEADERS
    return Voucher.LINKS if links_vouch(evidence, own) else None


def links_vouch(evidence: Anchored, own: Own) -> bool:
    """Tell whether valid evidence has links that the auditor can follow, from the remembered link if there is one."""
    if not evidence.links or own.network_id is None:
        return False
    try:
        if own.seen is not None:
            newest_link(evidence, own)
    except MissingLinks:
        return False
    return True


def newest_link(evidence: Anchored, own: Own) -> SeenLink:
    """Return the newest link after this evidence, which has some; ProofError when they contradict the one seen."""
    genesis = read_known_genesis(evidence.genesis)
    if own.seen is None:
        return SeenLink.of(genesis, evidence.links[-1])
    return own.seen.accept(genesis, evidence.links)


def _unvouched(evidence: Evidence, own: Own) -> Reason:
    """Say what is missing, and how to get it."""
    why = "no checkpoint covers the proof's newest block, and you have no block headers to compare it with"
    remedy = "ask a node for a newer proof, or get block headers with `facechain headers sync`"
    if evidence.links and own.network_id is not None and own.seen is not None:
        why = (
            "the proof lacks the votes of the administrators that your trust store has from block "
            f"{own.seen.height}"
        )
    elif own.headers is not None:
        why = f"your headers end at block {own.headers.tip.height}, the proof's tip is block {evidence.anchor.height}"
        remedy = "update your headers with `facechain headers sync`"
    elif own.network_id is None:
        why = "you did not say which network you trust"
        remedy = "give the genesis file or the id of the network that you trust"
    return Reason(cause=Cause.UNVOUCHED, severity=Severity.CAUTION, text=why, remedy=remedy)


def _counting(claims: Sequence[JudgedClaim]) -> Sequence[JudgedClaim]:
    """Return the claims that count, oldest first: those on a chain that counts, else those that hold, else all."""
    sound = [claim for claim in claims if claim.voucher is not None]
    found = sound or [claim for claim in claims if claim.result is Result.UNVOUCHED] or claims
    # The order in which a node hands them out is only its word; their heights are proven.
    return sorted(found, key=lambda claim: 0 if claim.story is None else claim.story.height)


def _headline(primary: JudgedClaim, reasons: Sequence[Reason]) -> str:
    if primary.story is None:
        return f"the evidence is not valid: {reasons[0].text}"
    if primary.result is Result.UNVOUCHED:
        against = objections(reasons)
        return UNVOUCHED_TEXT + (f"; according to the proof, {against}" if against else "")
    is_reproduced = bool(primary.story.attestations)
    return registered(
        primary.result,
        reasons,
        is_reproduced=is_reproduced,
        is_recoded=primary.verdict.is_recoded,
        has_replaced_faces=primary.story.has_replaced_faces,
    )
