"""The answer to an audit: verified, withdrawn, disputed, failed, or that nothing of one's own vouches for the chain.

Owns the one judgement that commands, pages and programs show. Evidence comes from anybody, so layers that hold are not
enough: those of a stranger's chain hold too. What counts is what the auditor brings along (:class:`Own`).

Source: ``docs/audit.md``.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Protocol

from ..block import SealedHeader
from ..params import read_known_genesis
from .checkpoint_chain import Link, SeenLink
from .evidence import Evidence
from .light import LightClient
from .outcome import Result, common_result, gathered, gravest, registered, result_of
from .proofs import Status, Subject, Verdict, verify_evidence
from .provenance import Story, tell_story
from .revocation import Cause, Reason, Severity, reasons_of
from .search import Search

__all__ = ["JudgedClaim", "Judgement", "Own", "Result", "Voucher", "judge", "judge_claim"]

UNVOUCHED_TEXT: Final = "nothing of yours vouches for this chain"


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
    """The claim to tell about: the file's own if it counts. None without claims."""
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

    A claim that does not hold, or that nothing vouches for, condemns no other. All others count: who withdrew the
    picture is heard, whoever registered it before. A disputed key, or a withdrawn model, speaks against its own claim.
    """
    judged = tuple(judge_claim(evidence, subject, own) for evidence in claims)
    gaps = () if search is None else search.gaps(own.network_id)
    if not judged:
        return _not_found(search, gaps)
    counting = _counting(judged)
    result = _common_result(counting)
    primary = min(counting, key=lambda claim: (not claim.is_of_the_file, claim.result is not result))
    reasons = gathered(counting, primary)
    severity = gravest(reasons)
    if distance is not None and result is Result.VERIFIED:
        result, severity = Result.ALTERED, Severity.BAD
        if gaps:
            result, severity, reasons = Result.CANNOT_TELL, Severity.CAUTION, (*gaps, *reasons)
    return Judgement(
        result=result,
        severity=severity,
        headline=_headline(result, primary, reasons, _copy_of(primary, distance, change)),
        reasons=reasons,
        claims=judged,
        primary=primary,
        search=None if distance is None else search,
    )


def _not_found(search: Search | None, gaps: tuple[Reason, ...]) -> Judgement:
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
        text = f"layer {verdict.failure.name}: {verdict.failure.detail}"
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
    elif evidence.links and own.network_id is not None:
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
    return Voucher.LINKS if evidence.links and own.network_id is not None else None


def newest_link(evidence: Anchored, own: Own) -> SeenLink:
    """Return the newest link after this evidence, which has some; ProofError when they contradict the one seen."""
    genesis = read_known_genesis(evidence.genesis)
    if own.seen is None:
        return SeenLink.of(genesis, evidence.links[-1])
    return own.seen.accept(genesis, evidence.links)


def _unvouched(evidence: Evidence, own: Own) -> Reason:
    """Say what is missing, and how to get it."""
    why = "no administrators vouch for the tip of the proof, and there are no headers of yours to compare it with"
    remedy = "ask a node for a newer proof, or bring headers of your own"
    if own.headers is not None:
        why = f"your headers end at block {own.headers.tip.height}, the proof's tip is block {evidence.anchor.height}"
        remedy = "bring your headers up to date"
    elif own.network_id is None:
        why = "you named no network"
        remedy = "name the network that counts, by its genesis file or its id"
    return Reason(cause=Cause.UNVOUCHED, severity=Severity.CAUTION, text=why, remedy=remedy)


def _counting(claims: Sequence[JudgedClaim]) -> Sequence[JudgedClaim]:
    """Return the claims that count: those on a chain that counts, else those that hold, else all."""
    sound = [claim for claim in claims if claim.voucher is not None]
    return sound or [claim for claim in claims if claim.result is Result.UNVOUCHED] or claims


def _common_result(claims: Sequence[JudgedClaim]) -> Result:
    return common_result(claims) if claims[0].voucher is not None else claims[0].result


def _copy_of(primary: JudgedClaim, distance: int | None, change: str) -> str:
    """Return what an altered copy is, nothing for the registered image itself."""
    if distance is None or primary.story is None:
        return ""
    found = f"altered copy of registered image {primary.story.record.pixel_hash.hex()}, distance {distance}"
    return f"{found}, {change}" if change else found


def _headline(result: Result, primary: JudgedClaim, reasons: Sequence[Reason], copy: str) -> str:
    if result is Result.FAILED or primary.story is None:
        return f"the evidence does not hold: {reasons[0].text}"
    against = "; ".join(reason.text for reason in reasons[:1] if reason.cause is not Cause.UNVOUCHED)
    if result is Result.UNVOUCHED:
        return UNVOUCHED_TEXT + (f"; by its own word, {against}" if against else "")
    if not copy:
        is_reproduced = bool(primary.story.attestations)
        return registered(result, reasons, is_reproduced=is_reproduced, is_recoded=primary.verdict.is_recoded)
    if result in {Result.WITHDRAWN, Result.DISPUTED}:
        return f"{copy}, but {against}"
    if result is Result.CANNOT_TELL:
        return f"cannot tell whether it is registered itself: {against}; it may be an {copy}"
    return f"{copy}; {against}" if against else copy
