"""Defines the settings of an API server and the context object that all its handlers share."""

import asyncio
from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from types import MappingProxyType
from typing import Final

from aiohttp import StreamReader, web

from facechain.consensus.enums_and_permissions import Kind
from facechain.media.marks.facts.trust_lists import NO_TRUST, TrustLists
from facechain.node.api.auth.admin_access import AdminAccess
from facechain.node.api.auth.named_tokens import Tokens
from facechain.node.api.base.c2pa_manifest_index import ManifestIndex
from facechain.node.api.base.chain_snapshot import ChainSnapshot, SnapshotReader, TipCache
from facechain.node.api.base.download_places import DownloadPlaces
from facechain.node.api.base.error_responses import STATEMENT_NOT_FOUND, ApiProblem
from facechain.node.api.base.events import Subscription
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.base.lanes import Lane
from facechain.node.api.base.limits import (
    CONNECTIONS_MAX,
    IDLE_SECONDS,
    OBJECT_BYTES_MAX,
    OBJECT_QUOTA_BYTES,
    READ_BODY_SECONDS,
    REQUESTS_MAX,
    TABLES_KEPT_BYTES,
)
from facechain.node.api.base.marking_interface import MarkingPort
from facechain.node.api.base.node_interface import NodePort, Registrar
from facechain.node.api.base.sign_detection_results import ResultSigner
from facechain.node.api.base.upload_decoding_queue import UploadDecoder
from facechain.node.api.views.batch_proof import BatchProofs
from facechain.node.api.views.shared_images import RecentLosses
from facechain.node.api.views.statements import MempoolStatus
from facechain.node.base.sized_cache import SizedCache
from facechain.node.image_store.exchange.on_demand import FetchBusy, OnDemandFetcher
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.comparison_thumbnails import References
from facechain.node.image_store.storage.s3_bucket import ObjectUnreadable
from facechain.node.index.stale_statements import StaleStatements, StaleWithdrawals
from facechain.node.proofs.absence import AbsenceProver
from facechain.node.proofs.proof_file_builder import ProofFiles
from facechain.node.proofs.role_and_header_proofs import HeaderProver
from facechain.node.settings.config import DOWNLOAD_PORTRAITS_MAX, DOWNLOADS_AT_ONCE

from .metrics import Metrics

CONTENT_SECURITY_POLICY: Final = (
    "default-src 'none'; img-src 'self' data:; style-src 'self'; script-src 'self'; connect-src 'self'; "
    "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)
"""Content-Security-Policy that forbids inline code and resources from other origins."""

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
"""Default security and caching headers, added to every response that does not set them itself."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ApiConfig:
    """The settings of the HTTP server for the API and the explorer."""

    host: str = "127.0.0.1"
    port: int = 0
    """TCP port to listen on, or 0 to choose a free one."""
    public_url: str | None = None
    """The address at which others reach the server. If None, links have the address at which it was asked."""
    mirror_urls: tuple[str, ...] = ()
    """The URLs of the mirrors to include in a batch's link."""
    operator_url: str | None = None
    """The address that a batch's page shows as the operator's word."""
    downloads_at_once: int = DOWNLOADS_AT_ONCE
    download_portraits_max: int = DOWNLOAD_PORTRAITS_MAX
    last_restore_file: Path | None = None
    """The file whose time says when the node was last restored. For a while after that, no uploads are swept away."""
    token: str
    read_token: bool = False
    """Whether clients need an API token even for read-only requests. The health check `/healthz` never needs one."""
    detect_only: bool = False
    """Whether the server offers only the page `/detect`, for checking an image, and the API routes that it uses."""
    faces: bool = True
    """Whether the server answers requests for faces by their address."""
    tokens: Tokens = field(default_factory=Tokens)
    """API tokens that the operator created by name. The node's main API token and admin token stay valid too."""
    origins: frozenset[str] = frozenset()
    """Origins whose web pages may read responses (CORS). `*` allows all."""
    admin: AdminAccess = field(default_factory=AdminAccess)
    """Who may call the admin routes, which add, remove and ban peers: the required token and the allowed addresses."""
    register: Registrar | None = None
    """The function that registers images sent to `POST /v1/images`. If None, that route rejects all requests."""
    marking: MarkingPort | None = None
    """The service that marks images sent to `POST /v1/marked-images` as AI-generated and registers them.

    If None, that route is unavailable. The server closes the service before it stops listening.
    """
    trust_lists: TrustLists = NO_TRUST
    """The certificate authorities trusted to sign the C2PA manifests of uploaded images."""
    result_signer: ResultSigner = field(default_factory=ResultSigner)
    objects: Path | None = None
    """Folder for image files. If None, the node stores no images."""
    object_quota_bytes: int = OBJECT_QUOTA_BYTES
    object_bytes_max: int = OBJECT_BYTES_MAX
    images: ImageFolders | None = None
    """The node's image storage, which the API shares with the code that fetches images from peers.

    Through it, the API can serve fetched images as well as uploaded ones.
    """
    on_demand: OnDemandFetcher | None = None
    """Fetches from peers the files that are asked for and not stored. If None, only stored files are served."""
    links: Path | None = None
    """Path of the cache file for the checkpoint chain, which the node includes in proof files.

    The checkpoint chain is the series of signed checkpoints that leads from the network's first
    administrators to the present ones. If None, it is rebuilt from the blocks after every start.
    """
    catalogue: Path | None = None
    """Path of the database in which the node indexes batches and stages. If None, it is built after every start."""
    idle_seconds: float = IDLE_SECONDS
    read_body_seconds: float = READ_BODY_SECONDS
    requests_max: int = REQUESTS_MAX
    connections_max: int = CONNECTIONS_MAX
    """Maximum number of open HTTP connections. Beyond this, a new connection replaces an idle one."""


@dataclass(slots=True)
class Load:
    """Counts the work in progress on an API server, so that its limits can be enforced."""

    requests: int = 0
    statements: int = 0
    """Number of statements that clients have submitted in requests which the server has not answered yet."""
    registrations: int = 0
    """Number of `POST /v1/images` requests in progress."""
    asking: set[web.RequestHandler] = field(default_factory=set)
    """The connections that have a request in progress."""
    by_lane: Counter[Lane] = field(default_factory=Counter)
    """How many of `requests` each lane has."""
    downloads: DownloadPlaces = field(default_factory=DownloadPlaces)
    """The zips, tables and large attachments that are being sent."""
    proof_downloads: DownloadPlaces = field(default_factory=DownloadPlaces)
    bodies: dict[int, tuple[Lane, StreamReader]] = field(default_factory=dict)
    """The lane and the body of each request in progress."""

    @contextmanager
    def taking(self, statements: int) -> Iterator[None]:
        """Count a submission's statements as in progress for the duration of the `with` block."""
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
    objects: ImageFileStore | None
    metrics: Metrics
    manifests: ManifestIndex | None = None
    """An index for finding the node's stored images by their C2PA manifests."""
    load: Load = field(default_factory=Load)
    uploads: UploadDecoder = field(default_factory=UploadDecoder)
    keeping: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Lock that lets only one bulk upload of image files be stored at a time.

    Two threads that store files at once are slower than one after the other.
    """
    headers: HeaderProver = field(default_factory=HeaderProver)
    proofs: ProofFiles = field(default_factory=ProofFiles)
    batch_proofs: BatchProofs = field(default_factory=BatchProofs)
    tables: SizedCache[Hashable, object] = field(default_factory=lambda: SizedCache(TABLES_KEPT_BYTES))
    losses: RecentLosses = field(default_factory=RecentLosses)
    absence: AbsenceProver = field(default_factory=AbsenceProver)
    stale_withdrawals: StaleWithdrawals = field(default_factory=StaleWithdrawals)
    stale_votes: StaleStatements = field(default_factory=lambda: StaleStatements(Kind.CHECKPOINT))
    oldest_waiting: TipCache = field(default_factory=TipCache)
    """Keeps the height of the oldest registration that is not final."""
    statement_pieces: dict[bytes, bytes] = field(default_factory=dict)
    """The bytes received so far of each statement that is uploaded in pieces, by statement id."""
    streams: set[Subscription] = field(default_factory=set)
    """The event subscriptions of the clients that are currently connected to `GET /v1/events`."""

    @property
    def references(self) -> References | None:
        """The store of small copies of images whose files are not public, or None if the node has no such store.

        The node compares an image with such a copy to confirm a visual match.
        """
        return None if self.config.images is None else self.config.images.references

    async def image_file(self, digest: bytes, *, encrypted: bool = True) -> bytes | None:
        """Return an image file from local storage or else from a peer, or None if it is not available.

        With `encrypted` False, peers are not asked for the file of a private batch.

        Raises:
            ApiProblem: 503 `busy`, if the peers cannot be asked now.
        """
        objects = self.objects
        try:
            data = None if objects is None else await self.reader.transfer(lambda: objects.get(digest))
        except ObjectUnreadable:
            if (data := await self._from_peers(digest, encrypted=encrypted)) is None:
                raise
        return await self._from_peers(digest, encrypted=encrypted) if data is None else data

    async def _from_peers(self, digest: bytes, *, encrypted: bool) -> bytes | None:
        if (on_demand := self.config.on_demand) is None:
            return None
        try:
            return await on_demand.fetch(digest, encrypted=encrypted)
        except FetchBusy as error:
            raise ApiProblem(503, "busy", f"{error}; try again", headers={"Retry-After": "1"}) from error

    async def file_to_compare(self, digest: bytes) -> bytes | None:
        """Return a published file as `image_file` does, but None if the peers cannot be asked now."""
        with suppress(ApiProblem, ObjectUnreadable):
            return await self.image_file(digest, encrypted=False)
        return None

    def pooled(self, statement_id: bytes) -> MempoolStatus:
        """Return what the mempool knows about a statement id. Call this on the event loop's thread."""
        pool = self.node.pool
        statement = pool.get_by_id(statement_id)
        # The writer's thread may have taken the statement back since that look-up.
        if statement_id in pool.arriving or pool.get_by_id(statement_id) is None:
            statement = None
        return MempoolStatus(
            statement=statement,
            holders=0 if statement is None else self.node.holders(statement.leaf),
            drop=pool.dropped(statement_id),
        )

    async def statement_view[T](
        self, statement_id: bytes, compute: Callable[[ChainSnapshot, MempoolStatus], T]
    ) -> T:
        """Build an API response about one statement, which may be on the chain or in the mempool.

        The function `compute` builds it from a snapshot of the chain and the statement's status in the
        mempool. The mempool is read first, so that a statement which is mined in between is not missed.

        If `compute` does not find the statement, it is called once more after any reorganisation or
        submission has finished.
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

    def next_sequence(self, author: bytes, snapshot: ChainSnapshot) -> int:
        """Return the sequence number that the author's next statement needs to enter the mempool."""
        return max(snapshot.state.next_sequence(author), self.node.pool.offered_sequence(author))

    def pooled_batches(self, *, public: bool = True) -> list[bytes]:
        """Return the encoded image batches in the mempool: the public ones, or the private ones if `public` is False."""
        pool = self.node.pool
        statements = (pool.get(leaf) for leaf in pool.leaves())
        return [
            item.payload
            for item in statements
            if item is not None and item.header.batch is not None and item.header.batch.public is public
        ]


CONTEXT: web.AppKey[ApiContext] = web.AppKey("context", ApiContext)


def context_of(request: web.Request) -> ApiContext:
    """Return the shared context of the server that is handling `request`."""
    return request.app[CONTEXT]


async def json_view(request: web.Request, compute: Callable[[ChainSnapshot], object]) -> web.Response:
    """Call `compute` with a snapshot of the chain in a reader thread, and return its result as a JSON response."""
    return web.json_response(await context_of(request).reader.view(compute))
