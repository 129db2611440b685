"""Fetches and verifies the evidence for each registration ("claim") of an image.

The evidence is checked against the auditor's trust store, which has the headers and the checkpoint that
earlier audits saved. This module decides which evidence and headers to request. The verification itself is in
`consensus.audit.judgement`.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, NotFoundError
from facechain.client.base.responses import Fields, NodeStatus

if TYPE_CHECKING:
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.evidence_verification import Subject
    from facechain.consensus.audit.judgement import Judgement, TrustAnchors
    from facechain.consensus.audit.light_client import LightClient
    from facechain.consensus.audit.not_found_reliability import Search
    from facechain.consensus.audit.proof_file_format import Evidence
    from facechain.consensus.audit.sibling_proofs import SharedProof, Sibling
    from facechain.consensus.block import SealedHeader
    from facechain.consensus.params import Genesis

type Claims = dict[bytes, Evidence]
"""The proofs of all registrations of one image, oldest first, as {bytes of the proof file: the decoded proof}."""

CLAIMS_MAX: Final = 16
"""Maximum number of registrations of one image whose evidence is fetched and verified, oldest first."""

SHARED_PROOFS_MAX: Final = 2 * CLAIMS_MAX
"""For how many batches a bulk audit remembers the part of a proof that all their images share."""

TIP_TRIES: Final = 3
"""How often an image's proofs are fetched again if the node's newest block changes while they are checked."""


class Unproven(CheckFailedError):
    """The node reports a registration, but the evidence that it sends cannot be decoded."""

    def __init__(self, reason: str) -> None:
        super().__init__(
            f"the node reports a registration but cannot prove it: {reason}", advice="ask another node"
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class JudgedClaims:
    """The audit result for an image, with the proof file of each of its registrations."""

    judgement: Judgement
    proofs: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class OrdinaryProofs:
    """The verified proofs of all registrations of an image, none of which shows a problem or an attestation."""

    siblings: tuple[Sibling, ...]

    def judged(self, subject: Subject | None) -> JudgedClaims:
        """Return the audit's result for `subject`, or for the image's pixel hash."""
        from facechain.consensus.audit.evidence_verification import Subject
        from facechain.consensus.audit.judgement import combine

        subject = subject or Subject(pixel_hash=self.siblings[0].record.pixel_hash)
        claims = tuple(item.claim(subject) for item in self.siblings)
        return JudgedClaims(judgement=combine(claims), proofs=tuple(item.proof for item in self.siblings))


type PrefetchedEvidence = tuple[bytes, ...] | OrdinaryProofs | JudgedClaims
"""Work already done for an image in a bulk audit: its fetched proof files, or the result of verifying them."""


class PrefetchedVerifier:
    """Verifies proof files that a bulk audit has already downloaded.

    It is faster than `judge_claims`, because it sends no requests, loads the auditor's saved headers only
    once, and verifies only once what the proofs of one batch have in common.
    """

    def __init__(
        self, trusted: bytes | None, trust_store: TrustStore | None, own: TrustAnchors | None = None
    ) -> None:
        """`own` is what `TrustStore.at` returned for the node that sent the proofs."""
        self._trusted = trusted
        self._trust_store = trust_store
        self.own = self._kept = own
        self._shared: deque[SharedProof] = deque(maxlen=SHARED_PROOFS_MAX)

    def judge(
        self, digest: bytes, subject: Subject | None, evidence: tuple[bytes, ...]
    ) -> OrdinaryProofs | JudgedClaims | None:
        """Verify the already downloaded proof files (`evidence`) of the image with the hash `digest`.

        Return None if that is not enough to finish the audit: if the node must be asked for more, or if the
        auditor's saved headers or checkpoint must be updated.
        """
        proofs = tuple(proof for at, proof in enumerate(evidence) if proof not in evidence[:at])
        known = [
            self._as_sibling(proof, digest if subject is None else subject.pixel_hash) for proof in proofs
        ]
        if known and None not in known:
            return OrdinaryProofs(tuple(filter(None, known)))

        from facechain.consensus.audit.judgement import Result, judge
        from facechain.consensus.audit.proof_file_format import Evidence
        from facechain.consensus.audit.sibling_proofs import SharedProof
        from facechain.consensus.base.errors import DecodeError

        try:
            claims = {proof: Evidence.decode(proof) for proof in proofs}
        except DecodeError:
            return None
        own = self._anchors(claims)
        if not claims or (self._trust_store is not None and not is_up_to_date(own, claims.values())):
            return None
        found = judge(tuple(claims.values()), subject or _subject(digest, claims), own)
        has_news = (
            self._trust_store is not None and found.primary is not None and found.primary.seen != own.seen
        )
        if has_news or found.result is Result.UNVOUCHED:
            return None
        for item, claim, sibling in zip(claims.values(), found.claims, known, strict=True):
            if sibling is None and (shared := SharedProof.of(item, claim)) is not None:
                self._shared.appendleft(shared)
        return JudgedClaims(judgement=found, proofs=proofs)

    def _as_sibling(self, proof: bytes, pixel_hash: bytes | None) -> Sibling | None:
        for shared in self._shared:
            if (found := shared.check(proof, pixel_hash)) is not None:
                return found
        return None

    def _anchors(self, claims: Claims) -> TrustAnchors:
        from facechain.consensus.audit.judgement import TrustAnchors

        genesis = _genesis_for(self._trust_store, claims)
        if self._trust_store is None or genesis is None:
            return TrustAnchors(network_id=self._trusted)
        self._kept = self._kept or self._trust_store.own(genesis)
        return self._kept


async def judge_claims(
    client: NodeApi,
    digest: bytes,
    subject: Subject | None,
    *,
    trusted: bytes | None,
    trust_store: TrustStore | None,
    distance: int | None = None,
    change: str = "",
    search: Search | None = None,
    ready: PrefetchedEvidence | None = None,
) -> JudgedClaims:
    """Fetch and verify a proof for every registration of the image with the hash `digest`.

    Proofs that lead to the node's newest block are the most complete, so the auditor's saved headers
    (`trust_store`) are first extended to that block. If that fails, proofs that lead to the newest checkpoint are
    used.

    `subject` has the hashes of the audited image, or is None if only a hash is audited. `ready` has proofs
    that a bulk audit has already fetched or verified. If `digest` belongs to an image that only resembles the
    audited one, `distance` says how much their perceptual hashes differ, and `search` is the earlier search
    that found no exact match.

    Raises:
        Unproven: the node reports registrations, but sends no decodable evidence for them.
    """
    from facechain.consensus.audit.judgement import Result, TrustAnchors, judge

    if isinstance(ready, OrdinaryProofs):
        return ready.judged(subject)
    if isinstance(ready, JudgedClaims):
        return ready
    own = TrustAnchors(network_id=trusted) if trust_store is None else await trust_store.at(client)
    claims, missing = await _fetch(client, digest, client.evidence, ready)
    if not claims and distance is None:
        status = await client.status()
        has_moved = own.node is None or own.node.tip != status.tip
        if has_moved and trust_store is not None:
            own = await trust_store.follow(client, None)
        if has_moved or ready is not None:
            # Fetch again, so that "not found" is at least as recent as the height that is reported with it.
            claims, missing = await _fetch(client, digest, client.evidence)
        search = None if claims else replace(_search(client, status, own), unproven=missing)
    for _ in range(TIP_TRIES):
        if trust_store is None or is_up_to_date(own, claims.values()):
            break
        own = await trust_store.follow(client, _genesis_for(trust_store, claims))
        if not is_up_to_date(own, claims.values()):
            claims, missing = await _fetch(client, digest, client.evidence)
    about = subject or _subject(digest, claims)
    verify = partial(judge, distance=distance, change=change, search=search)
    found = await in_thread(verify, tuple(claims.values()), about, own)
    if found.result is Result.UNVOUCHED and may_use_checkpoint(own, claims.values()):
        linked, _ = await _fetch(client, digest, client.linked_evidence)
        again = await in_thread(verify, tuple(linked.values()), about, own)
        if linked and again.result is not Result.UNVOUCHED:
            found, claims = again, linked
    if trust_store is not None and found.primary is not None and found.primary.seen != own.seen:
        await in_thread(trust_store.remember, found.primary.seen)
    return JudgedClaims(judgement=found, proofs=tuple(claims))


async def _fetch(
    client: NodeApi,
    digest: bytes,
    ask: Callable[[bytes, int], Awaitable[bytes]],
    ready: tuple[bytes, ...] | None = None,
) -> tuple[Claims, str]:
    """Download the proof of each registration of an image hash, oldest first.

    Return the proofs, and the node's explanation if it could not supply one of them. The oldest registration
    decides an audit's result, so no proofs are returned if the node has pruned that one.
    """
    from facechain.consensus.audit.proof_file_format import Evidence
    from facechain.consensus.base.errors import DecodeError

    found: Claims = {}
    missing, failure = "", None
    count = min(await client.claims(digest), CLAIMS_MAX) if ready is None else len(ready)
    for number in range(count):
        try:
            proof = await ask(digest, number) if ready is None else ready[number]
            found[proof] = Evidence.decode(proof)
        except NotFoundError as error:
            # The node has just listed this registration, so it exists, but its evidence was pruned.
            missing = error.message
            if number == 0:
                break
        except DecodeError as error:
            failure = error
    if failure is not None and not found:
        raise Unproven(failure.message) from failure
    return found, missing


def _genesis_for(trust_store: TrustStore | None, claims: Claims) -> Genesis | None:
    """Search the proofs in `claims` for the genesis of the trust store's network, and return it.

    Return None if `trust_store` is None, or if none of the proofs belongs to that network.
    """
    for evidence in claims.values():
        genesis = genesis_of(evidence)
        if trust_store is not None and genesis is not None and genesis.network_id == trust_store.network_id:
            return genesis
    return None


def genesis_of(evidence: Evidence) -> Genesis | None:
    """Decode the genesis that a registration's proof contains.

    Return None if it is invalid. The error is reported later, when the proof is verified.
    """
    from facechain.consensus.base.errors import DecodeError
    from facechain.consensus.params import read_known_genesis

    try:
        return read_known_genesis(evidence.genesis)
    except DecodeError:
        return None


def anchors_cover(own: TrustAnchors, proofs: Iterable[Evidence]) -> bool:
    """Return whether each proof leads to a block whose header the auditor has already verified."""
    headers = own.headers
    return headers is not None and all(_is_on(headers, item.anchor) for item in proofs)


def is_up_to_date(own: TrustAnchors, proofs: Iterable[Evidence]) -> bool:
    """Return whether `own` was taken from the node's chain as these proofs show it, or must be updated first."""
    others = [item for item in proofs if own.node is None or item.anchor.hash != own.node.tip]
    if not others:
        return True
    if own.node is not None and own.node.conflict is not None:
        return False
    return anchors_cover(own, others) and not any(own.is_ahead_of(item.anchor.height) for item in others)


def may_use_checkpoint(own: TrustAnchors, proofs: Iterable[Evidence]) -> bool:
    """Return whether a node whose newest proofs were not confirmed may be asked for those under its checkpoint.

    A branch that conflicts with the auditor's checkpoint can have an older one in common with the true chain.
    """
    from facechain.consensus.audit.chain_choice import block_ids

    if own.network_id is None or (own.node is not None and own.node.conflict is not None):
        return False
    return not own.conflicts_with(block_ids(item.anchor.header for item in proofs))


def _is_on(headers: LightClient, anchor: SealedHeader) -> bool:
    node = headers.at(anchor.height)
    return node is not None and node.hash == anchor.hash


def _subject(digest: bytes, claims: Claims) -> Subject:
    """Work out whether `digest`, a hash that the user gave instead of an image, is a file hash or a pixel hash.

    It is a file hash if the proofs in `claims` have it only as a file hash. Return it labelled with its kind.
    """
    from facechain.consensus.audit.evidence_verification import Subject

    records = [evidence.record.record for evidence in claims.values()]
    is_file = any(record[32:64] == digest for record in records) and all(
        record[:32] != digest for record in records
    )
    return Subject(file_hash=digest) if is_file else Subject(pixel_hash=digest)


def _search(client: NodeApi, status: NodeStatus, own: TrustAnchors) -> Search:
    from facechain.consensus.audit.chain_choice import behind
    from facechain.consensus.audit.not_found_reliability import Search, is_catching_up

    is_behind = own.network_id == status.network_id and own.is_ahead_of(status.height)
    fields = Fields.of("status", status.content)
    clock = {} if fields.is_null("clock") else Fields.of("clock", status.content["clock"]).content
    return Search(
        asked=client.api,
        network_name="".join(item if item.isprintable() else "?" for item in status.name),
        network_id=status.network_id,
        height=status.height,
        time_ms=fields.number("tip_time_ms"),
        now_ms=fields.number("now_ms"),
        peers=fields.number("peers"),
        is_sole_producer=status.content.get("sole_producer") is True,
        syncing=is_catching_up(status.content),
        pruned_below=fields.optional_number("pruned_below") or 0,
        clock_trouble=" ".join(str(clock.get("reason") or "").split()),
        has_waiting=fields.flag("batches_waiting"),
        conflict=None if own.node is None else own.node.conflict,
        behind=behind(status.height, own.seen) if is_behind and own.seen is not None else None,
    )
