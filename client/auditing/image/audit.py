"""Audits one image or hash, through a node or from a proof file, and defines the `Audit` result.

An audit finds out whether an image is registered. The steps of the search are in `media.verdict.registry_search`. The
node is not trusted: it only supplies possible matches and their proofs, and every proof is verified in this
process.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from facechain.client.auditing.trust.cut_off import CutOff
from facechain.client.base.asyncio_bridge import in_thread
from facechain.consensus.audit.combine_registrations import Result, result_of
from facechain.consensus.audit.lacking_blocks import LACKS_BLOCKS
from facechain.consensus.audit.revocation import reasons_of
from facechain.consensus.base.short_repr import short_repr

from .evidence_json import checks_json, provenance_json, reasons_json, reproduction_json
from .registration_evidence import (
    CLAIMS_MAX,
    JudgedClaims,
    PrefetchedEvidence,
    Unproven,
    genesis_of,
    judge_claims,
)

if TYPE_CHECKING:
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.evidence_verification import Subject, Verdict
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.consensus.audit.judgement import JudgedClaim, Judgement
    from facechain.consensus.audit.light_client import LightClient
    from facechain.consensus.image_records import Record
    from facechain.media.verdict.registry_search import Candidate, Lookup

    from .image_reading import AuditedImage
    from .regeneration_result import Reproduction

__all__ = [
    "CLAIMS_MAX",
    "Audit",
    "AuditedRegistration",
    "Result",
    "Unproven",
    "audit_hash",
    "audit_image",
    "audit_proof",
    "check_proof",
]


HEADLINES: Final = {
    Result.VERIFIED: "claimed synthetic: registered, verified",
    Result.ALTERED: "altered copy of a registered image",
    Result.NOT_FOUND: "not registered on this network",
    Result.FAILED: "the evidence is not valid",
}
"""The default one-line summary for each result of an audit, used when the audit has no more detailed one."""


@short_repr("judged", "proof")
@dataclass(frozen=True, slots=True, kw_only=True)
class AuditedRegistration:
    """One registration of an image, with its evidence and the result of verifying that evidence."""

    proof: bytes
    """The proof file, for `facechain verify`."""
    verdict: Verdict
    """Whether each check of this registration's proof passed.

    A proof can pass them all and still come from a chain that the auditor has no reason to trust.
    """
    provenance: Provenance | None
    """Who registered the image, when, and how it was made, according to the proof; None if a check failed."""
    judged: JudgedClaim | None = None
    """The audit result for this registration alone."""

    @classmethod
    def of(cls, claim: JudgedClaim, proof: bytes) -> AuditedRegistration:
        """Pair the result for a registration with its proof file."""
        return cls(proof=proof, verdict=claim.verdict, provenance=claim.provenance, judged=claim)

    def to_json(self) -> dict[str, Any]:
        """Return the JSON for one registration of the audited image, with the outcome of each check."""
        judged = self.judged
        return {
            "judged": None if judged is None else judged.result.value,
            "vouched_by": None if judged is None or judged.voucher is None else judged.voucher.value,
            "as_of_ms": None if judged is None else judged.as_of_ms,
            "verified": self.verdict.is_verified,
            "recoded": self.verdict.is_recoded,
            **checks_json(self.verdict),
            "story": None if self.provenance is None else provenance_json(self.provenance),
        }


@short_repr("result", "digest", "claims", "regenerated", "network_trusted")
@dataclass(frozen=True, slots=True, kw_only=True)
class Audit:
    """The result of auditing an image or hash, with its registrations and their evidence."""

    result: Result
    digest: bytes
    """The hash that was searched for."""
    image: AuditedImage | None
    network_trusted: bool
    claims: tuple[AuditedRegistration, ...]
    """The registrations of the image itself or, for an altered copy, of its registered original."""
    likeness: Candidate | None = None
    """The registered image that this one resembles, if it was found by perceptual hash; otherwise None."""
    judgement: Judgement | None = None
    """The audit's result as text for the user: a one-line summary and the reasons."""
    lookup: Lookup | None = None
    """How the image was searched for, including any match by perceptual hash or watermark.

    None if only a hash was audited.
    """
    reproduction: Reproduction | None = None
    """The result of regenerating the image, or why that was not tried. None for a saved proof of one image."""
    cut_off: str | None = None
    """A sentence that says how old the evidence is, if the node reports that it may have missed blocks."""

    @property
    def regenerated(self) -> bool | None:
        """Whether the registered model and seed produced the same pixels on this machine. None if not tried."""
        return None if self.reproduction is None else self.reproduction.regenerated

    def with_reproduction(self, found: Reproduction) -> Audit:
        """Return this audit with the result of regenerating the image, which can make the audit fail."""
        judgement = None if self.judgement is None else found.apply(self.judgement)
        audit = self if judgement is None or judgement is self.judgement else self.with_judgement(judgement)
        return replace(audit, reproduction=found)

    def with_judgement(self, judgement: Judgement) -> Audit:
        """Return this audit with a different judgement and the corresponding `result`."""
        return replace(self, result=judgement.result, judgement=judgement)

    def despite(self, cut_off: CutOff | None) -> Audit:
        """Return this audit as far as it stands, given that its node may have missed blocks.

        The audit of an image that was not found is returned unchanged, because it gives its own reasons.
        """
        if cut_off is None or self.judgement is None or not self.claims:
            return self
        return replace(self.with_judgement(cut_off.apply(self.judgement)), cut_off=cut_off.text)

    @property
    def provenance(self) -> Provenance | None:
        """Who made the `primary` registration, when, and with which model. None if there is no valid registration."""
        claim = self.primary
        return None if claim is None else claim.provenance

    @property
    def lacks_blocks(self) -> bool:
        """Whether the result is *cannot tell* only because the node lacks blocks."""
        reasons = () if self.judgement is None else self.judgement.reasons
        return self.result is Result.CANNOT_TELL and LACKS_BLOCKS in reasons

    @property
    def is_file_examined(self) -> bool:
        """Whether a file was examined. That is not so for a hash, or for the pixels of a Pillow image."""
        return self.image is not None and self.image.is_file

    @property
    def is_decided_by_another_file(self) -> bool:
        """Whether a file's hash was audited, and `provenance` is that of another file with the same pixels."""
        if self.image is not None or (provenance := self.provenance) is None:
            return False
        return self.digest not in {provenance.record.pixel_hash, provenance.record.file_hash}

    @property
    def is_copy(self) -> bool:
        """Whether the `claims` refer to a registered image that this one matches, and not to this image itself."""
        return self.lookup is not None and self.lookup.match is not None

    @property
    def primary(self) -> AuditedRegistration | None:
        """The registration to show the user: the one that decided the audit's result, or else the oldest.

        None if no registration was found.
        """
        chosen = None if self.judgement is None else self.judgement.primary
        return next((claim for claim in self.claims if claim.judged is chosen), next(iter(self.claims), None))

    @property
    def erased_by(self) -> bytes | None:
        """The public key that asked nodes to delete the image's file; None if the evidence shows no such request."""
        from facechain.consensus.audit.extract_provenance import erased_by

        if (provenance := self.provenance) is None:
            return None
        return erased_by(provenance, (claim.provenance for claim in self.claims))

    @property
    def headline(self) -> str:
        """Return the one-line summary of an self, in the wording that JSON and CSV output use."""
        if self.judgement is None:
            return HEADLINES[self.result]
        return self.judgement.headline + ("" if self.erased_by is None else "; the file was erased")

    def judgement_json(self) -> dict[str, Any]:
        """Return the JSON fields with an audit's result, severity, headline and reasons."""
        judgement = self.judgement
        return {
            "result": self.result.value,
            "severity": None if judgement is None else judgement.severity.label,
            "headline": self.headline,
            "reasons": reasons_json(() if judgement is None else judgement.reasons),
        }

    def to_json(self) -> dict[str, Any]:
        """Return the object that `facechain audit --json` prints."""
        image, match = self.image, self._match_json()
        search = None if self.judgement is None else self.judgement.search
        return {
            **self.judgement_json(),
            "hash": self.digest.hex(),
            "cut_off": self.cut_off,
            "image": None
            if image is None
            else {
                "path": image.path,
                "file_hash": image.file_hash.hex() if image.is_file else None,
                "pixel_hash": None if image.pixel_hash is None else image.pixel_hash.hex(),
                "look": image.phash.hex(),
            },
            "network_trusted": self.network_trusted,
            "searched": None if search is None else search.facts(),
            "confirmed": None if match is None else match["confirmed"],
            "match": match,
            "erased": self.erased_by is not None,
            "erased_by": None if self.erased_by is None else self.erased_by.hex(),
            "claims": [claim.to_json() for claim in self.claims],
            **reproduction_json(self.reproduction),
        }

    def _match_json(self) -> dict[str, Any] | None:
        from facechain.media.pixels.perceptual_hashing import MATCH_FALSE_RATE_BOUND, MATCH_PAIRS_MEASURED

        match = None if self.lookup is None else self.lookup.match_json()
        if match is None:
            return None
        return {
            **match,
            "recomputed_from_pixels": match["comparison"] is not None,
            "false_match_rate_bound": MATCH_FALSE_RATE_BOUND,
            "pairs_measured": MATCH_PAIRS_MEASURED,
        }


async def audit_hash(
    client: NodeApi,
    digest: bytes,
    *,
    trusted: bytes | None,
    trust_store: TrustStore | None = None,
    ready: PrefetchedEvidence | None = None,
) -> Audit:
    """Find the registrations of the image with this pixel hash or file hash, and verify their proofs.

    `trusted` is the id of the network that the auditor trusts. `trust_store` has the headers and checkpoints saved
    by earlier audits. Without it, a proof is trusted only if signed checkpoints link it to that network's
    genesis. `ready` has proofs that a bulk audit has already fetched or verified, which saves requests.
    """
    judge = partial(judge_claims, client, trusted=trusted, trust_store=trust_store)
    found = await judge(digest, None, ready=ready)
    return audit_of(await _as_for_the_file(client, digest, found, judge), digest, None, trusted)


async def _as_for_the_file(
    client: NodeApi,
    digest: bytes,
    found: JudgedClaims,
    judge: Callable[[bytes, Subject], Awaitable[JudgedClaims]],
) -> JudgedClaims:
    """If `digest` is a file's hash, let the oldest registration of its pixels decide, as it does for the file.

    Which pixels the file has is only its author's claim. So another author's registration can make the result
    worse, but cannot lend its name to the file.
    """
    from facechain.consensus.audit.evidence_verification import Subject

    own = found.judgement.deciding
    if own is None or own.provenance is None or own.is_of_the_pixels or own.result is Result.UNVOUCHED:
        return found
    pixel_hash = own.provenance.record.pixel_hash
    if await client.claims(pixel_hash) <= 1:
        return found
    of_pixels = await judge(pixel_hash, Subject(pixel_hash=pixel_hash, file_hash=digest))
    oldest = of_pixels.judgement.deciding
    if oldest is None or oldest.provenance is None or oldest.result is own.result:
        return found
    if oldest.result is Result.VERIFIED and oldest.provenance.author != own.provenance.author:
        return found
    return of_pixels


async def audit_image(
    client: NodeApi,
    image: AuditedImage,
    *,
    trusted: bytes | None,
    trust_store: TrustStore | None = None,
    ready: PrefetchedEvidence | None = None,
) -> Audit:
    """Find an image's registrations through a node, and verify their proofs.

    The image is searched for by its exact hashes, then by its watermark and its perceptual hash. `ready` has
    any proofs for its exact hash that the caller has already fetched or verified.
    """
    from facechain.media.verdict.registry_search import look_up

    from .remote_registry import RemoteRegistry

    registry = RemoteRegistry(
        client=client, image=image, network_id=trusted, trust_store=trust_store, ready=ready
    )
    lookup = await look_up(registry)
    match = lookup.match
    proofs = registry.proofs[None if match is None else match.pixel_hash]
    found = audit_of(
        JudgedClaims(judgement=lookup.judgement, proofs=proofs), image.digest, image.without_pixels(), trusted
    )
    likeness = None if match is None or match.distance is None else match
    return replace(found, likeness=likeness, lookup=lookup)


async def portable_proof(client: NodeApi, found: Audit) -> bytes | None:
    """Return a proof file for an audited image, if possible one that others can verify with only the genesis file.

    That is possible once a checkpoint includes the registration and whatever decides its result. Until then,
    return the proof that the audit itself used. Return None if the audit found no valid proof.
    """
    from facechain.consensus.audit.evidence_verification import Subject

    claim = found.primary
    if claim is None or claim.provenance is None:
        return None
    record = claim.provenance.record
    is_by_file = claim.judged is not None and not claim.judged.is_of_the_pixels
    digest = record.file_hash if is_by_file else record.pixel_hash  # the hash whose claims were listed
    linked = await client.linked_evidence(digest, found.claims.index(claim))
    again = await in_thread(
        check_proof, linked, lambda record: Subject(pixel_hash=record.pixel_hash), claim.provenance.network_id
    )
    if again.provenance is None or again.provenance.batch != claim.provenance.batch:
        return claim.proof
    agrees = result_of(reasons_of(again.provenance)) is result_of(reasons_of(claim.provenance))
    return linked if agrees else claim.proof


def audit_proof(
    image: AuditedImage | bytes,
    proof: bytes,
    *,
    trusted: bytes | None,
    headers: LightClient | None = None,
    trust_store: TrustStore | None = None,
) -> Audit:
    """Check that a proof file shows `image` to be registered, without asking a node. Bytes are an image's hash.

    The proof is checked against the block headers in `headers` or, by default, those that the trust store
    `trust_store` saved from earlier audits. Raise DecodeError if the file is malformed.
    """
    from facechain.consensus.audit.evidence_verification import Subject
    from facechain.consensus.audit.judgement import TrustAnchors, judge
    from facechain.consensus.audit.proof_file_format import Evidence
    from facechain.consensus.image_records import Record

    evidence = Evidence.decode(proof)
    own = TrustAnchors(network_id=trusted) if trust_store is None else trust_store.own(genesis_of(evidence))
    registered_file = Record.decode(evidence.record.record).file_hash
    if isinstance(image, bytes):
        about = Subject(file_hash=image) if image == registered_file else Subject(pixel_hash=image)
    else:
        is_file = image.is_lossy and registered_file == image.file_hash
        about = Subject(pixel_hash=None if is_file else image.pixel_hash, file_hash=image.file_hash)
    judgement = judge([evidence], about, replace(own, headers=headers or own.headers))
    if trust_store is not None and judgement.primary is not None:
        trust_store.remember(judgement.primary.seen)
    found = JudgedClaims(judgement=judgement, proofs=(proof,))
    if isinstance(image, bytes):
        return audit_of(found, image, None, trusted)
    return audit_of(found, image.pixel_hash or image.file_hash, image, trusted)


def check_proof(
    proof: bytes,
    subject: Callable[[Record], Subject],
    trusted: bytes | None,
    headers: LightClient | None = None,
) -> AuditedRegistration:
    """Verify one untrusted proof file, and return the registration in it with the outcome of each check.

    If `headers` is given, the proof's newest block must be among those block headers, or `judged.result` is
    UNVOUCHED. Raise DecodeError if the file is malformed.
    """
    from facechain.consensus.audit.judgement import TrustAnchors, judge_claim
    from facechain.consensus.audit.proof_file_format import Evidence
    from facechain.consensus.image_records import Record

    evidence = Evidence.decode(proof)
    about = subject(Record.decode(evidence.record.record))
    claim = judge_claim(evidence, about, TrustAnchors(network_id=trusted, headers=headers))
    return AuditedRegistration.of(claim, proof)


def audit_of(found: JudgedClaims, digest: bytes, image: AuditedImage | None, trusted: bytes | None) -> Audit:
    """Return the audit of `image`, or of the hash `digest`, whose registrations have been verified."""
    judgement = found.judgement
    return Audit(
        result=judgement.result,
        digest=digest,
        image=image,
        network_trusted=trusted is not None,
        claims=tuple(
            AuditedRegistration.of(claim, proof)
            for proof, claim in zip(found.proofs, judgement.claims, strict=True)
        ),
        judgement=judgement,
    )
