"""The node's HTTP server, which serves the API and the explorer on one port.

This module assembles the aiohttp application, and starts and stops it together with its background tasks.
"""

import asyncio
import contextlib
import socket
from functools import partial
from typing import Final, Self, cast

from aiohttp import web

from facechain.consensus.base.exit_codes import CodedError
from facechain.node.api.base.c2pa_manifest_index import ManifestIndex
from facechain.node.api.base.chain_snapshot import SnapshotReader
from facechain.node.api.base.head_limit import HeadLimitedConnection
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.base.limits import SHUTDOWN_SECONDS
from facechain.node.api.base.node_interface import NodePort
from facechain.node.api.handlers import faces
from facechain.node.api.handlers.face_files import FaceFiles
from facechain.node.api.handlers.metrics import Metrics
from facechain.node.api.handlers.server_config_and_context import CONTEXT, ApiConfig, ApiContext, context_of
from facechain.node.api.handlers.unread_bodies import discard_unread_body
from facechain.node.api.indexing import keep_indexing
from facechain.node.api.middleware import answer
from facechain.node.api.openapi import PATH as OPENAPI_PATH
from facechain.node.api.openapi import openapi_document
from facechain.node.api.routes import ROUTES
from facechain.node.api.s3_monitor import maintain_bucket
from facechain.node.api.upload_cleanup import sweep_uploads
from facechain.node.api.views.face_choice import FaceChooser
from facechain.node.explorer.page_helpers import not_found_as_page
from facechain.node.explorer.pages import add_pages
from facechain.node.explorer.statement_page import LABELS
from facechain.node.explorer.thumbnails import THUMBNAILS
from facechain.node.image_store.due.regenerated_portraits import RegeneratedPortraits
from facechain.node.image_store.due.unservable_files import WithheldFiles
from facechain.node.image_store.storage.operator_hidden import HiddenImages
from facechain.node.proofs.absence import AbsenceProver
from facechain.node.proofs.checkpoint_chain import LinkProver
from facechain.node.proofs.proof_file_builder import ProofFiles
from facechain.node.wire.address_groups import host_and_port
from facechain.node.wire.limits import (
    MAX_API_FIELD_BYTES,
    MAX_HTTP_BODY_BYTES,
    MAX_HTTP_HEADERS,
    MAX_HTTP_LINE_BYTES,
)
from facechain.node.wire.listening import open_socket

BACKLOG: Final = 128
MISSING_OBJECTS: Final = "/v1/objects/missing"
DETECT_ONLY_PATHS: Final = frozenset({"/healthz", "/v1/look-ups"})
"""The API routes that stay enabled if the setting `api_detect_only` limits the node to checking images.

They are the health check and the lookup by hash.
"""


class ApiListenError(CodedError):
    """The HTTP API cannot listen on its configured address."""

    code = "api-listen"


def create_application(context: ApiContext) -> web.Application:
    """Build the aiohttp application with the API's routes and the explorer's pages, without starting it."""
    app = web.Application(
        middlewares=[discard_unread_body, answer, not_found_as_page], client_max_size=MAX_HTTP_BODY_BYTES
    )
    app[CONTEXT] = context
    is_whole = not context.config.detect_only
    for route in ROUTES:
        if is_whole or route.path in DETECT_ONLY_PATHS:
            path = faces.ROUTER_PATH if route.path == faces.PATH else route.path
            app.router.add_route(route.method, path, route.handler)
    app.on_cleanup.append(_close_uploads)
    add_pages(app)
    _add_faces(app)
    _answer_head(app.router)
    if is_whole:
        app.router.add_get(OPENAPI_PATH, _get_openapi)
        app.router.add_route("*", MISSING_OBJECTS, _refuse_method)
    return app


def _add_faces(app: web.Application) -> None:
    """Let faces by address share the explorer's labels, and its limits on regenerating."""
    files = FaceFiles(app[THUMBNAILS].regenerate)
    chooser = FaceChooser(app[CONTEXT].reader, app[LABELS].of)
    app[faces.FACES] = faces.Faces(chooser=chooser, files=files)

    async def close(_app: web.Application) -> None:
        files.close()
        await chooser.close()

    app.on_cleanup.append(close)


async def _close_uploads(app: web.Application) -> None:
    app[CONTEXT].uploads.close()


async def _refuse_method(request: web.Request) -> web.Response:
    """Answer "405 Method Not Allowed" to any request for `/v1/objects/missing` other than a POST.

    Otherwise the route `/v1/objects/{hash}` would match, and take the word "missing" for a hash.
    """
    raise web.HTTPMethodNotAllowed(request.method, ["POST"])


def _answer_head(router: web.UrlDispatcher) -> None:
    """Add a HEAD route for each GET route that lacks one. aiohttp omits the response body."""
    for resource in router.resources():
        routes = {route.method: route for route in resource}
        if isinstance(resource, web.Resource) and "GET" in routes and "HEAD" not in routes:
            resource.add_route("HEAD", routes["GET"].handler)


async def _get_openapi(request: web.Request) -> web.Response:
    return web.json_response(openapi_document(context_of(request).node.status().version))


def _admit(server: web.Server, context: ApiContext) -> asyncio.Protocol:
    """Accept a new HTTP connection, and return aiohttp's handler for it.

    If the server is at its connection limit, first close the oldest idle connection to make room.
    """
    held = server.connections
    if len(held) >= context.config.connections_max:
        idle = next((item for item in held if item not in context.load.asking), None)
        if idle is not None:
            idle.force_close()  # buffered responses are still sent
    return HeadLimitedConnection(
        server,
        access_log=None,
        auto_decompress=False,
        keepalive_timeout=context.config.idle_seconds,
        lingering_time=0,  # it has no limit in bytes, unlike `discard_unread_body`
        max_line_size=MAX_HTTP_LINE_BYTES,
        max_field_size=MAX_API_FIELD_BYTES,
        max_headers=MAX_HTTP_HEADERS,
    )


def _forget_when_erased(context: ApiContext, application: web.Application) -> None:
    """Arrange that when an image file is erased, its cached copies and its indexed C2PA manifests go too."""
    folders, loop = context.config.images, asyncio.get_running_loop()
    if folders is not None and context.manifests is not None:
        folders.on_erased.append(context.manifests.forget)
    if folders is not None and THUMBNAILS in application:
        thumbnails, files = application[THUMBNAILS], application[faces.FACES].files
        folders.on_erased.append(lambda digests: loop.call_soon_threadsafe(thumbnails.forget, digests))
        folders.on_erased.append(lambda digests: loop.call_soon_threadsafe(files.forget, digests))


def _own_url(listening: socket.socket) -> str:
    """Return the URL at which this machine reaches a listening socket, which may be bound to all addresses."""
    host, port = listening.getsockname()[:2]
    host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)  # noqa: S104 - nothing is bound here
    return f"http://{host_and_port(host, port)}"


class ApiServer:
    """Serves the API and the explorer while it is entered as an async context manager."""

    def __init__(self, node: NodePort, config: ApiConfig) -> None:
        self._node = node
        self._config = config
        self._context: ApiContext | None = None
        self._runner: web.AppRunner | None = None
        self._site: asyncio.Server | None = None
        self._upkeep: list[asyncio.Task[None]] = []
        self._port = 0

    @property
    def port(self) -> int:
        """The port that the server listens on, which the system chose if port 0 was configured."""
        if self._runner is None:
            raise RuntimeError("the ApiServer is not listening; use it in an `async with` block")
        return self._port

    @property
    def url(self) -> str:
        """The server's base URL, such as http://127.0.0.1:7441."""
        return f"http://{host_and_port(self._config.host, self.port)}"

    async def __aenter__(self) -> Self:
        """Start listening, and start the background tasks.

        Raises:
            ApiListenError: the address is in use, or is not one of this machine's.
        """
        listening = await self._listen()
        config = self._config
        hidden = HiddenImages() if config.images is None else config.images.hidden
        reader, links = SnapshotReader(self._node.chain, hidden.statements, hidden), LinkProver(config.links)
        reader.catalogue.keep_in(config.catalogue)
        reader.catalogue.is_built_in_background = True
        objects = await asyncio.to_thread(self._open_images, reader)
        self._context = ApiContext(
            node=self._node,
            config=config,
            reader=reader,
            objects=objects,
            metrics=Metrics(self._node, objects),
            manifests=None if objects is None else ManifestIndex(objects.files.root, objects.files.remote),
            proofs=ProofFiles(links, reader.batches),
            absence=AbsenceProver(links),
        )
        application = create_application(self._context)
        _forget_when_erased(self._context, application)
        self._runner = web.AppRunner(
            application, shutdown_timeout=SHUTDOWN_SECONDS, handler_cancellation=True
        )
        await self._runner.setup()
        server = cast("web.Server", self._runner.server)  # set by `setup`
        self._site = await asyncio.get_running_loop().create_server(
            partial(_admit, server, self._context), sock=listening, backlog=BACKLOG
        )
        self._port = int(listening.getsockname()[1])
        self._upkeep = [asyncio.create_task(keep_indexing(self._context), name="index-blocks")]
        if objects is not None:
            self._upkeep += [
                asyncio.create_task(sweep_uploads(self._context, objects), name="sweep-uploads"),
                asyncio.create_task(maintain_bucket(objects.files), name="maintain-bucket"),
            ]
        if config.marking is not None and not config.detect_only:
            await config.marking.resume(_own_url(listening), config.token, self._context.references)
        return self

    def _open_images(self, reader: SnapshotReader) -> ImageFileStore | None:
        config, folders = self._config, self._config.images
        if config.objects is None:
            return None
        hidden = WithheldFiles(self._node.chain) if folders is None else folders.hidden
        objects = ImageFileStore(
            config.objects,
            quota_bytes=config.object_quota_bytes,
            fetched=None if folders is None else folders.fetched,
            hidden=hidden,
            files=None if folders is None else folders.uploaded,
            max_file_bytes=config.object_bytes_max,
        ).open()
        objects.portraits = RegeneratedPortraits(self._node.chain, reader.batches, hidden)
        if folders is not None:
            folders.on_erased.append(objects.portraits.forget)
        if config.on_demand is not None:
            objects.is_at_peer = config.on_demand.expects
        return objects

    async def _listen(self) -> socket.socket:
        host, port = self._config.host, self._config.port
        try:
            return await open_socket(host, port, backlog=BACKLOG)
        except OSError as error:
            raise ApiListenError(
                f"the API cannot listen on {host_and_port(host, port)}: {error.strerror}",
                advice="use --api to choose another address or port",
            ) from error

    async def __aexit__(self, *_: object) -> None:
        if self._runner is None or self._context is None or self._site is None:
            return
        if self._config.marking is not None:
            await self._config.marking.close()
        self._site.close()
        for task in self._upkeep:
            task.cancel()
        for subscription in list(self._context.streams):
            subscription.end()
        with contextlib.suppress(asyncio.CancelledError):
            await self._runner.cleanup()
        await asyncio.to_thread(self._context.reader.close)
        self._context.reader.catalogue.is_built_in_background = False
        await asyncio.to_thread(self._context.reader.catalogue.keep_in, None)
        if self._context.objects is not None:
            await asyncio.to_thread(self._context.objects.files.close)
