"""An audit: what a node says about an image, judged here.

The steps of the search are in `media.verdict.lookup`. The node is a source of evidence and of hints only: each claim's
evidence is checked in this process.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from ....consensus.audit.outcome import Result
from ..base.threads import in_thread
from .claims import CLAIMS_MAX, JudgedClaims, Ready, Unproven, genesis_of, judge_claims
from .near_duplicates import LOOKS_ASKED, Likeness

if TYPE_CHECKING:
    from ....consensus.audit.judgement import JudgedClaim, Judgement
    from ....consensus.audit.light import LightClient
    from ....consensus.audit.proofs import Subject, Verdict
    from ....consensus.audit.provenance import Story
    from ....consensus.records import Record
    from ....media.verdict.lookup import Lookup
    from ..base.api import NodeApi
    from .audited_image import AuditedImage
    from .trust_store import Keeper

__all__ = [
    "CLAIMS_MAX",
    "LOOKS_ASKED",
    "Audit",
    "Claim",
    "Likeness",
    "Result",
    "Unproven",
    "audit_hash",
    "audit_image",
    "audit_proof",
    "check_proof",
]


@dataclass(frozen=True, slots=True, kw_only=True)
class Claim:
    """One registration with the verdict on its evidence."""

    proof: bytes
    """The proof file, for `facechain verify`."""
    verdict: Verdict
    """What became of each layer. Layers that all hold do not mean that the chain counts."""
    story: Story | None
    """What the evidence tells; None when a layer failed."""
    judged: JudgedClaim | None = None
    """The judgement on this registration alone."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Audit:
    """All that an audit found."""

    result: Result
    digest: bytes
    """The hash that was searched for."""
    image: AuditedImage | None
    network_trusted: bool
    claims: tuple[Claim, ...]
    """Of the image itself or, for an altered copy, of the registered image."""
    likeness: Likeness | None = None
    """The registered image that the perceptual hash led to."""
    judgement: Judgement | None = None
    """Why the result is what it is."""
    lookup: Lookup | None = None
    """Of an image: its `match` is the registered image that perceptual hash or watermark led to, with the comparison."""

    @property
    def primary(self) -> Claim | None:
        """Return the claim to tell about: the one that the judgement names, else the oldest."""
        chosen = None if self.judgement is None else self.judgement.primary
        return next((claim for claim in self.claims if claim.judged is chosen), next(iter(self.claims), None))

    @property
    def erased_by(self) -> bytes | None:
        """The key at whose request nodes erased the file of the primary claim; None if no request is shown."""
        from ....consensus.audit.provenance import erased_by

        story = None if self.primary is None else self.primary.story
        return None if story is None else erased_by(story, (claim.story for claim in self.claims))


async def audit_hash(
    client: NodeApi,
    digest: bytes,
    *,
    trusted: bytes | None,
    keeper: Keeper | None = None,
    ready: Ready | None = None,
) -> Audit:
    """Audit a pixel hash or file hash. Without a `keeper`, only links from the trusted network's genesis vouch.

    `ready` is the evidence, if `NodeApi.all_evidence` has fetched it, or what `ReadyJudge` found of it.
    """
    found = await judge_claims(client, digest, None, trusted=trusted, keeper=keeper, ready=ready)
    return _audit(found, digest, None, trusted)


async def audit_image(
    client: NodeApi,
    image: AuditedImage,
    *,
    trusted: bytes | None,
    keeper: Keeper | None = None,
    ready: Ready | None = None,
) -> Audit:
    """Audit an image: by its hashes, then by its watermark and its perceptual hash.

    `ready` is as in `audit_hash`, for `image.digest`.
    """
    from ....media.verdict.lookup import look_up
    from .registry import RemoteRegistry

    registry = RemoteRegistry(client=client, image=image, network_id=trusted, keeper=keeper, ready=ready)
    lookup = await look_up(registry)
    match = lookup.match
    proofs = registry.proofs[None if match is None else match.pixel_hash]
    found = _audit(
        JudgedClaims(judgement=lookup.judgement, proofs=proofs), image.digest, image.without_pixels(), trusted
    )
    likeness = None if match is None or match.distance is None else registry.likeness
    return replace(found, likeness=likeness, lookup=lookup)


async def portable_proof(client: NodeApi, found: Audit) -> bytes | None:
    """Return the proof file of the claim that an audit tells about, for whoever has nothing but the genesis.

    That is the one under the newest link, if it covers the claim; else the evidence that was judged. None when none
    holds.
    """
    from ....consensus.audit.proofs import Subject

    claim = found.primary
    if claim is None or claim.story is None:
        return None
    linked = await client.linked_evidence(claim.story.record.pixel_hash, found.claims.index(claim))
    again = await in_thread(
        check_proof, linked, lambda record: Subject(pixel_hash=record.pixel_hash), claim.story.network_id
    )
    is_same = again.story is not None and again.story.batch == claim.story.batch
    return linked if is_same else claim.proof


def audit_proof(
    image: AuditedImage,
    proof: bytes,
    *,
    trusted: bytes | None,
    headers: LightClient | None = None,
    keeper: Keeper | None = None,
) -> Audit:
    """Audit an image by a proof file alone; DecodeError when it is none.

    Headers that are given count instead of those that the `keeper` has.
    """
    from ....consensus.audit.evidence import Evidence
    from ....consensus.audit.judgement import Own, judge
    from ....consensus.audit.proofs import Subject
    from ....consensus.records import Record

    evidence = Evidence.decode(proof)
    own = Own(network_id=trusted) if keeper is None else keeper.own(genesis_of(evidence))
    is_file = image.is_lossy and Record.decode(evidence.record.record).file_hash == image.file_hash
    about = Subject(pixel_hash=None if is_file else image.pixel_hash, file_hash=image.file_hash)
    judgement = judge([evidence], about, replace(own, headers=headers or own.headers))
    if keeper is not None and judgement.primary is not None:
        keeper.remember(judgement.primary.seen)
    found = JudgedClaims(judgement=judgement, proofs=(proof,))
    return _audit(found, image.pixel_hash or image.file_hash, image, trusted)


def check_proof(
    proof: bytes,
    subject: Callable[[Record], Subject],
    trusted: bytes | None,
    headers: LightClient | None = None,
) -> Claim:
    """Judge one proof file, which may come from anybody; DecodeError when it is none.

    With ``headers``, its tip must be on that chain.
    """
    from ....consensus.audit.evidence import Evidence
    from ....consensus.audit.judgement import Own, judge_claim
    from ....consensus.records import Record

    evidence = Evidence.decode(proof)
    about = subject(Record.decode(evidence.record.record))
    claim = judge_claim(evidence, about, Own(network_id=trusted, headers=headers))
    return Claim(proof=proof, verdict=claim.verdict, story=claim.story, judged=claim)


def _audit(found: JudgedClaims, digest: bytes, image: AuditedImage | None, trusted: bytes | None) -> Audit:
    judgement = found.judgement
    return Audit(
        result=judgement.result,
        digest=digest,
        image=image,
        network_trusted=trusted is not None,
        claims=tuple(
            Claim(proof=proof, verdict=claim.verdict, story=claim.story, judged=claim)
            for proof, claim in zip(found.proofs, judgement.claims, strict=True)
        ),
        judgement=judgement,
    )
