"""What every handler of one server shares.

Owns nothing but the names: the node, the reader of snapshots, the object folder, the metrics and the settings.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from types import MappingProxyType
from typing import Final, TypeVar

from aiohttp import web

from ....consensus.payloads import ImageBatch
from ....media.marks.facts.trust import NO_TRUST, TrustLists
from ...mempool import Tip
from ...pictures.folders import ImageFolders
from ...pictures.references import References
from ...proofs.absence import AbsenceProver
from ...proofs.light import HeaderProver
from ...proofs.proof_files import ProofFiles
from ..auth.access import AdminAccess
from ..auth.tokens import Tokens
from ..base.events import Subscription
from ..base.limits import (
    CONNECTIONS_MAX,
    IDLE_SECONDS,
    OBJECT_BYTES_MAX,
    OBJECT_QUOTA_BYTES,
    READ_BODY_SECONDS,
    REQUESTS_MAX,
)
from ..base.manifest_index import ManifestIndex
from ..base.marking import MarkingPort
from ..base.objects import ObjectFolder
from ..base.port import NodePort, Registrar
from ..base.problems import STATEMENT_NOT_FOUND, ApiProblem
from ..base.snapshot import Snapshot, SnapshotReader
from ..base.uploads import Uploads
from ..views.statements import Pooled
from .metrics import Metrics

T = TypeVar("T")

CONTENT_SECURITY_POLICY: Final = (
    "default-src 'none'; img-src 'self' data:; style-src 'self'; script-src 'self'; connect-src 'self'; "
    "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)
"""Pages load nothing from anywhere else and run no inline code."""

SECURITY_HEADERS: Final[Mapping[str, str]] = MappingProxyType(
    {
        "Content-Security-Policy": CONTENT_SECURITY_POLICY,
        "Cross-Origin-Resource-Policy": "same-origin",
        "Referrer-Policy": "no-referrer",
        "X-Content-Type-Options": "nosniff",
        "X-Frame-Options": "DENY",
        "Cache-Control": "no-store",
    }
)
"""Headers of every answer that does not set them itself."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ApiConfig:
    """Settings of the server."""

    host: str = "127.0.0.1"
    port: int = 0
    """0 finds a free one."""
    token: str
    read_token: bool = False
    """Whether reads need the token, too (`/healthz` never does)."""
    detect_only: bool = False
    """Whether to serve only the page `/detect` and the routes that it needs."""
    tokens: Tokens = field(default_factory=Tokens)
    """Beside `token` and the operator's: those with names."""
    origins: frozenset[str] = frozenset()
    """Whose pages may read answers; `*` is everybody."""
    admin: AdminAccess = field(default_factory=AdminAccess)
    """Who may change whom the node talks to; nobody by default."""
    register: Registrar | None = None
    """Makes batches of pictures that come without a statement; without it none are taken."""
    marking: MarkingPort | None = None
    """Marks and registers single images; the server closes it before it stops listening."""
    trust_lists: TrustLists = NO_TRUST
    """Whose signatures on the manifests of uploads are trusted."""
    objects: Path | None = None
    """Folder of images; without it the node holds none."""
    object_quota_bytes: int = OBJECT_QUOTA_BYTES
    object_bytes_max: int = OBJECT_BYTES_MAX
    images: ImageFolders | None = None
    """What the node shares with its peers: images that it fetched are shown like uploaded ones."""
    links: Path | None = None
    """File in which links for proof files are kept; without it they are made again after each start."""
    idle_seconds: float = IDLE_SECONDS
    read_body_seconds: float = READ_BODY_SECONDS
    requests_max: int = REQUESTS_MAX
    connections_max: int = CONNECTIONS_MAX
    """Open connections; beyond them a new one takes the place of one that asks nothing."""


@dataclass(slots=True)
class Load:
    """How much is under way."""

    requests: int = 0
    statements: int = 0
    """Of submissions that are not answered yet."""
    registrations: int = 0
    """Batches that are being made of pictures."""
    asking: set[web.RequestHandler] = field(default_factory=set)
    """Connections with a request that is not answered yet."""

    @contextmanager
    def taking(self, statements: int) -> Iterator[None]:
        """Count the statements of a submission while it is worked on."""
        self.statements += statements
        try:
            yield
        finally:
            self.statements -= statements


@dataclass(frozen=True, slots=True, kw_only=True)
class ApiContext:
    """The objects that all handlers of one server share."""

    node: NodePort
    config: ApiConfig
    reader: SnapshotReader
    objects: ObjectFolder | None
    metrics: Metrics
    manifests: ManifestIndex | None = None
    """Of the images in `objects`."""
    load: Load = field(default_factory=Load)
    searching: asyncio.Lock = field(default_factory=asyncio.Lock)
    """No longer used by the node: `uploads` gives the turns."""
    uploads: Uploads = field(default_factory=Uploads)
    keeping: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Held while many images are kept: two threads that do it take longer than one after the other."""
    headers: HeaderProver = field(default_factory=HeaderProver)
    proofs: ProofFiles = field(default_factory=ProofFiles)
    absence: AbsenceProver = field(default_factory=AbsenceProver)
    streams: set[Subscription] = field(default_factory=set)
    """Event streams that are open."""

    @property
    def references(self) -> References | None:
        """The node's small copies of unpublished images."""
        return None if self.config.images is None else self.config.images.references

    def pooled(self, statement_id: bytes) -> Pooled:
        """Return what the mempool knows of a statement id; call on the event loop's thread."""
        pool = self.node.pool
        statement = pool.get_by_id(statement_id)
        return Pooled(
            statement=statement,
            holders=0 if statement is None else self.node.holders(statement.leaf),
            drop=pool.dropped(statement_id),
        )

    async def statement_view(self, statement_id: bytes, compute: Callable[[Snapshot, Pooled], T]) -> T:
        """Return what `compute` makes of a statement; what is not found is looked for again once settled.

        The mempool is read before the snapshot: a statement leaves it only after its block is in the store.
        """
        try:
            pooled = self.pooled(statement_id)
            return await self.reader.view(lambda snapshot: compute(snapshot, pooled))
        except ApiProblem as problem:
            if problem.code != STATEMENT_NOT_FOUND:
                raise
        await self.node.settled()
        pooled = self.pooled(statement_id)
        return await self.reader.view(lambda snapshot: compute(snapshot, pooled))

    def next_sequence(self, author: bytes, snapshot: Snapshot) -> int:
        """Return the sequence that the author's next statement must carry to be taken in."""
        tip = Tip(height=snapshot.height, hash=snapshot.tip.hash, state=snapshot.state)
        return self.node.pool.next_sequence(author, tip)

    def pooled_batches(self, *, public: bool = True) -> list[bytes]:
        """Return the payloads of the image batches that wait, those that are public or those that are private."""
        pool = self.node.pool
        found = (pool.get(leaf) for leaf in pool.leaves())
        return [
            item.payload
            for item in found
            if item is not None and item.header.batch is not None and item.header.batch.public is public
        ]


def pooled_batch_holds(payload: bytes, digest: bytes) -> bool:
    """Tell whether an encoded batch payload has a record with this file hash."""
    if digest not in payload:  # a cheap search before the payload is decoded
        return False
    return any(record.file_hash == digest for record in ImageBatch.decode(payload).records)


CONTEXT: web.AppKey[ApiContext] = web.AppKey("context", ApiContext)


def context_of(request: web.Request) -> ApiContext:
    """Return the shared context of the server that answers `request`."""
    return request.app[CONTEXT]
