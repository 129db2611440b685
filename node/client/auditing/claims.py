"""The registrations of an image: fetched from a node, judged here.

Owns which evidence is asked for, and what of the auditor's own it is held against. The judgement is that of
`consensus.audit.judgement`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, TypeAlias

from ..base.errors import CheckFailedError, NotFoundError
from ..base.threads import in_thread
from .searching import search_of

if TYPE_CHECKING:
    from ....consensus.audit.evidence import Evidence
    from ....consensus.audit.judgement import Judgement, Own
    from ....consensus.audit.light import LightClient
    from ....consensus.audit.proofs import Subject
    from ....consensus.audit.search import Search
    from ....consensus.block import SealedHeader
    from ....consensus.params import Genesis
    from ..base.api import NodeApi
    from .trust_store import Keeper

Claims: TypeAlias = "dict[bytes, Evidence]"
"""Proof files and what they hold, the oldest claim first."""

CLAIMS_MAX: Final = 16
"""Claims of one image whose evidence is fetched and verified, the oldest first."""

TIP_TRIES: Final = 3
"""How often evidence is asked for again because the node's chain was reorganised meanwhile."""


class Unproven(CheckFailedError):
    """A node names a registration and hands out something else than evidence of it."""

    def __init__(self, reason: str) -> None:
        """Keep the node's reason."""
        super().__init__(
            f"the node names a registration but cannot prove it: {reason}", advice="ask another node"
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class JudgedClaims:
    """The judgement on an image, and the proof file of each claim that it judged."""

    judgement: Judgement
    proofs: tuple[bytes, ...]


Ready: TypeAlias = "tuple[bytes, ...] | JudgedClaims"
"""The evidence of all claims of an image, or what was found of it."""


class ReadyJudge:
    """Judges evidence that is at hand as `judge_claims` does, and at once. It reads what the auditor keeps only once."""

    def __init__(self, trusted: bytes | None, keeper: Keeper | None) -> None:
        """Begin with nothing read."""
        self._trusted = trusted
        self._keeper = keeper
        self._kept: Own | None = None

    def judge(
        self, digest: bytes, subject: Subject | None, evidence: tuple[bytes, ...]
    ) -> JudgedClaims | None:
        """Return the judgement; None when there is more to be asked of a node, or to be kept."""
        from ....consensus.audit.evidence import Evidence
        from ....consensus.audit.judgement import Result, judge
        from ....consensus.base.errors import DecodeError

        try:
            claims = {proof: Evidence.decode(proof) for proof in evidence}
        except DecodeError:
            return None
        own = self._own(claims)
        if not claims or (self._keeper is not None and not _covers(own, claims)):
            return None
        found = judge(tuple(claims.values()), subject or _subject(digest, claims), own)
        has_news = self._keeper is not None and found.primary is not None and found.primary.seen != own.seen
        if has_news or found.result is Result.UNVOUCHED:
            return None
        return JudgedClaims(judgement=found, proofs=tuple(claims))

    def _own(self, claims: Claims) -> Own:
        from ....consensus.audit.judgement import Own

        genesis = _genesis_for(self._keeper, claims)
        if self._keeper is None or genesis is None:
            return Own(network_id=self._trusted)
        self._kept = self._kept or self._keeper.own(genesis)
        return self._kept


async def judge_claims(
    client: NodeApi,
    digest: bytes,
    subject: Subject | None,
    *,
    trusted: bytes | None,
    keeper: Keeper | None,
    distance: int | None = None,
    change: str = "",
    search: Search | None = None,
    ready: Ready | None = None,
) -> JudgedClaims:
    """Fetch and judge the evidence of every claim of a hash; `subject` is the image in hand, if there is one.

    Evidence under the tip tells the most, so the auditor's own headers are brought up to that. Where they do not get
    there, evidence under the newest link is asked for. With `distance` the image itself was not found by `search`. What is
    `ready` was fetched already, by `NodeApi.all_evidence`, and maybe judged, by `ReadyJudge`.

    Raises:
        Unproven: the node names registrations, and what it hands out for them is no evidence.
    """
    from ....consensus.audit.judgement import Own, Result, judge

    if isinstance(ready, JudgedClaims):
        return ready
    claims, missing = await _fetch(client, digest, client.evidence, ready)
    own = await in_thread(_kept, claims, keeper) or Own(network_id=trusted)
    for _ in range(TIP_TRIES if claims and keeper is not None else 0):
        if _covers(own, claims):
            break
        own = await _follow(client, digest, claims, keeper) or own
        if own.headers is None or _covers(own, claims):
            break
        claims, missing = await _fetch(client, digest, client.evidence)
    if not claims and distance is None:
        asked = await search_of(client)
        # Asked again, so that the answer is not older than the height that it names.
        claims, missing = await _fetch(client, digest, client.evidence)
        search = None if claims else replace(asked, unproven=missing)
    about = subject or _subject(digest, claims)
    found = await in_thread(
        judge, tuple(claims.values()), about, own, distance=distance, change=change, search=search
    )
    if found.result is Result.UNVOUCHED and trusted is not None:
        linked, _ = await _fetch(client, digest, client.linked_evidence)
        again = await in_thread(
            judge, tuple(linked.values()), about, own, distance=distance, change=change, search=search
        )
        if linked and again.result is not Result.UNVOUCHED:
            found, claims = again, linked
    if keeper is not None and found.primary is not None and found.primary.seen != own.seen:
        await in_thread(keeper.remember, found.primary.seen)
    return JudgedClaims(judgement=found, proofs=tuple(claims))


async def _fetch(
    client: NodeApi,
    digest: bytes,
    ask: Callable[[bytes, int], Awaitable[bytes]],
    ready: tuple[bytes, ...] | None = None,
) -> tuple[Claims, str]:
    """Return the evidence of all claims that the node can prove, the oldest first, and why it lacks that of others.

    The oldest claim decides, so none counts if the node dropped that one.
    """
    from ....consensus.audit.evidence import Evidence
    from ....consensus.base.errors import DecodeError

    found: Claims = {}
    missing, failure = "", None
    count = min(await client.claims(digest), CLAIMS_MAX) if ready is None else len(ready)
    for number in range(count):
        try:
            proof = await ask(digest, number) if ready is None else ready[number]
            found[proof] = Evidence.decode(proof)
        except NotFoundError as error:
            # The node has just named this claim: it is registered, but this node dropped what proves it.
            missing = error.message
            if number == 0:
                break
        except DecodeError as error:
            failure = error
    if failure is not None and not found:
        raise Unproven(failure.message) from failure
    return found, missing


def _kept(claims: Claims, keeper: Keeper | None) -> Own | None:
    """Return what the auditor keeps; None for evidence of another network."""
    genesis = _genesis_for(keeper, claims)
    return None if keeper is None or genesis is None else keeper.own(genesis)


async def _follow(client: NodeApi, digest: bytes, claims: Claims, keeper: Keeper | None) -> Own | None:
    """Return what the auditor keeps, brought up to the node's chain; None for evidence of another network."""
    genesis = _genesis_for(keeper, claims)
    return None if keeper is None or genesis is None else await keeper.follow(client, digest, genesis)


def _genesis_for(keeper: Keeper | None, claims: Claims) -> Genesis | None:
    """Return the genesis of the auditor's network, None when no evidence has it."""
    for evidence in claims.values():
        genesis = genesis_of(evidence)
        if keeper is not None and genesis is not None and genesis.network_id == keeper.network_id:
            return genesis
    return None


def genesis_of(evidence: Evidence) -> Genesis | None:
    """Return the genesis that evidence names, None when it is none: the judgement says so."""
    from ....consensus.base.errors import DecodeError
    from ....consensus.params import read_known_genesis

    try:
        return read_known_genesis(evidence.genesis)
    except DecodeError:
        return None


def _covers(own: Own, claims: Claims) -> bool:
    """Tell whether headers of one's own lead to the tip of all evidence; then the node need not be asked for more."""
    headers = own.headers
    return headers is not None and all(_is_on(headers, item.anchor) for item in claims.values())


def _is_on(headers: LightClient, anchor: SealedHeader) -> bool:
    node = headers.at(anchor.height)
    return node is not None and node.hash == anchor.hash


def _subject(digest: bytes, claims: Claims) -> Subject:
    """Return what is asked about when there is only a hash: pixels, or a file."""
    from ....consensus.audit.proofs import Subject

    records = [evidence.record.record for evidence in claims.values()]
    is_file = any(record[32:64] == digest for record in records) and all(
        record[:32] != digest for record in records
    )
    return Subject(file_hash=digest) if is_file else Subject(pixel_hash=digest)
