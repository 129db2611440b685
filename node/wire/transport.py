"""Dials peers and accepts their connections, over WebSocket on TLS 1.3 at the path /p2p.

In both directions, the identity handshake must succeed before the caller gets a `PeerConnection`. A socket is
closed if its handshake misses the deadline, and an inbound socket counts against a limit from the moment it
is accepted.

A new node has no genesis yet, and so no network id for that handshake. It asks for the genesis at the path /genesis.
"""

import asyncio
import contextlib
import logging
import secrets
import socket
import ssl
import traceback
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any, Final, Self

import aiohttp
from aiohttp import WSMsgType, web
from yarl import URL

from facechain.consensus.base.hashing import sha256
from facechain.consensus.params import Genesis
from facechain.node.base.connection_garbage import CONNECTION_GARBAGE

from .address_groups import host_and_port
from .codec import disconnect_frame
from .connection import MAX_WEBSOCKET_BYTES, PeerConnection, WebSocket
from .dial_errors import dial_failure, dial_timeout
from .errors import (
    ConnectFailed,
    DisconnectReason,
    HandshakeError,
    HandshakeProtocolError,
    HandshakeRefused,
    HandshakeTimeout,
    ListenFailed,
    SelfConnection,
    WireError,
)
from .genesis_exchange import (
    ANY_NETWORK,
    GENESIS_PATH,
    GenesisOffer,
    read_genesis_frame,
)
from .handshake import Handshake, HandshakeDone, HandshakeResult, LocalNode
from .handshake_slots import PendingSockets
from .limits import (
    MAX_HTTP_FIELD_BYTES,
    MAX_HTTP_HEADERS,
    MAX_HTTP_LINE_BYTES,
    NONCE_BYTES,
    ConnectionLimits,
    Timeouts,
)
from .listening import open_socket
from .messages import HandshakeRole
from .name_lookup import PeerResolver
from .tls import TlsIdentity, client_context, server_context

PATH: Final = "/p2p"
"""The URL path of peer connections."""

DEFAULT_LIMITS: Final = ConnectionLimits()
DEFAULT_TIMEOUTS: Final = Timeouts()

_CLOSING_TURNS: Final = 5
"""Number of event loop iterations to wait at shutdown, so that asyncio notices the ended sockets and closes them."""
_ACCEPT_RETRY_SECONDS: Final = 1.0
_BACKLOG: Final = 128
_ROUTINE_REFUSALS: Final = frozenset(
    {DisconnectReason.SELF_CONNECTION, DisconnectReason.DUPLICATE_CONNECTION}
)
"""The ends of a handshake with which a node has only checked where an address leads."""

_log = logging.getLogger(__name__)

OnConnection = Callable[[PeerConnection], Awaitable[None]]
"""A callback that serves one inbound connection. The connection is closed when it returns or raises."""

OnRefused = Callable[[tuple[str, int], HandshakeError], None]
"""A callback that receives the remote address and the error of each failed inbound handshake."""


async def connect(
    host: str,
    port: int,
    *,
    local: LocalNode,
    limits: ConnectionLimits = DEFAULT_LIMITS,
    timeouts: Timeouts = DEFAULT_TIMEOUTS,
) -> PeerConnection:
    """Connect to a peer and run the handshake that authenticates both nodes.

    If one of a name's addresses leads to this node itself, the others are tried.

    Raises:
        ConnectFailed: the address is unreachable, TLS failed, or it is not a facechain peer port.
        HandshakeError: either node refused the other; see the subclasses.
    """
    resolver, has_found_itself = PeerResolver(), False
    while True:
        client = _Client(resolver)
        try:
            websocket = await _upgrade(client, host, port, PATH, timeouts)
            remote = websocket.get_extra_info("peername")
            peer = await _initiate(websocket, local, timeouts)
        except BaseException as error:
            await client.aclose()
            if isinstance(error, SelfConnection) and resolver.rule_out(remote[0]):
                has_found_itself = True
                continue
            if isinstance(error, ConnectFailed) and has_found_itself and resolver.offers_only_this_machine():
                raise SelfConnection from error  # as for `localhost`, when the node listens only on IPv4
            raise
        return PeerConnection(
            websocket=websocket,
            peer=peer,
            remote=(remote[0], remote[1]),
            limits=limits,
            timeouts=timeouts,
            release=client.aclose,
        )


async def request_genesis(
    host: str, port: int, *, local: LocalNode, timeouts: Timeouts = DEFAULT_TIMEOUTS
) -> Genesis:
    """Ask a peer for the genesis of its network. The network id of `local` is ignored.

    The caller must still check that this is the intended network.

    Raises:
        ConnectFailed: the address is unreachable, TLS failed, or it is not a facechain peer port.
        HandshakeError: the peer refused this node, or did not send a valid genesis in time.
    """
    async with _dialled(host, port, GENESIS_PATH, timeouts) as websocket:
        await _initiate(websocket, replace(local, network_id=ANY_NETWORK), timeouts)
        genesis = read_genesis_frame(await _receive_within(websocket, timeouts.handshake_seconds))
        await websocket.close()
        return genesis


@contextlib.asynccontextmanager
async def _dialled(
    host: str, port: int, path: str, timeouts: Timeouts
) -> AsyncIterator[aiohttp.ClientWebSocketResponse]:
    """Connect to a peer, and yield the WebSocket.

    The socket is closed when the `with` block ends, even if the event loop stops immediately afterwards.
    """
    async with contextlib.aclosing(_Client(PeerResolver())) as client:
        websocket = await _upgrade(client, host, port, path, timeouts)
        dialled: socket.socket = websocket.get_extra_info("socket")
        try:
            yield websocket
        finally:
            with contextlib.suppress(OSError):  # TLS would keep it open until the peer confirms
                dialled.shutdown(socket.SHUT_RDWR)
            for _ in range(_CLOSING_TURNS):
                await asyncio.sleep(0)


class _Client:
    """The HTTP session for one outbound connection. It does not let a peer redirect this node to another server.

    aiohttp releases a WebSocket's connection only in the closing handshake. If that never happens, even closing the
    session leaves the connection to the garbage collector, so this class keeps the response and closes it too.
    """

    def __init__(self, resolver: PeerResolver) -> None:
        self.resolver = resolver
        self._response: aiohttp.ClientResponse | None = None
        hooks = aiohttp.TraceConfig()
        hooks.on_request_end.append(self._on_response)
        hooks.on_request_redirect.append(self._on_response)
        self.session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(ssl=client_context(), force_close=True, resolver=resolver),
            cookie_jar=aiohttp.DummyCookieJar(),
            auto_decompress=False,
            max_line_size=MAX_HTTP_LINE_BYTES,
            max_field_size=MAX_HTTP_FIELD_BYTES,
            timeout=aiohttp.ClientTimeout(total=None),
            trace_configs=[hooks],
        )

    async def _on_response(
        self,
        _session: aiohttp.ClientSession,
        _context: SimpleNamespace,
        event: aiohttp.TraceRequestEndParams | aiohttp.TraceRequestRedirectParams,
    ) -> None:
        self._response = event.response
        if isinstance(event, aiohttp.TraceRequestRedirectParams):
            raise aiohttp.ClientPayloadError(f"HTTP redirect {event.response.status}")

    async def aclose(self) -> None:
        try:
            await self.session.close()
        finally:
            if self._response is not None:
                self._response.close()
            CONNECTION_GARBAGE.note_ended()


async def _initiate(
    websocket: aiohttp.ClientWebSocketResponse, local: LocalNode, timeouts: Timeouts
) -> HandshakeResult:
    """Run the handshake as the node that dialled."""
    certificate = websocket.get_extra_info("ssl_object").getpeercert(binary_form=True)
    machine = Handshake(
        role=HandshakeRole.INITIATOR,
        local=local,
        nonce=secrets.token_bytes(NONCE_BYTES),
        certificate_hash=sha256(certificate),
    )
    deadline = asyncio.get_running_loop().time() + timeouts.handshake_seconds
    return await _shake_hands(websocket, machine, deadline, timeouts)


@dataclass(slots=True, eq=False)
class _Pending:
    """An accepted socket whose peer has not completed the handshake yet."""

    socket: socket.socket
    deadline: float
    is_handed_over: bool = False
    """Whether the socket was given to asyncio for the TLS handshake. From then on, asyncio closes it."""
    transport: asyncio.Transport | None = None
    """The TLS transport, which owns the socket once it exists. None until TLS is established."""
    settled: asyncio.Event = field(default_factory=asyncio.Event)


class _PeerServer(web.Server):
    """An aiohttp server that reports each connection that ends."""

    def __init__(self, on_lost: Callable[[web.RequestHandler], None], **options: Any) -> None:
        super().__init__(**options)
        self._on_lost = on_lost

    def connection_lost(self, handler: web.RequestHandler, exc: BaseException | None = None) -> None:
        super().connection_lost(handler, exc)
        self._on_lost(handler)


class Listener:
    """Accepts inbound connections; an async context manager that listens while it is entered."""

    def __init__(
        self,
        *,
        host: str,
        port: int,
        identity: TlsIdentity,
        local: LocalNode,
        on_connection: OnConnection,
        on_refused: OnRefused | None = None,
        admits_host: Callable[[str], bool] = lambda _host: True,
        make_room: Callable[[PeerConnection], bool] = lambda _newcomer: False,
        limits: ConnectionLimits = DEFAULT_LIMITS,
        timeouts: Timeouts = DEFAULT_TIMEOUTS,
        genesis: GenesisOffer | None = None,
    ) -> None:
        """Configure the listener. `on_connection` is called for each authenticated peer.

        `admits_host` decides by IP address whether to attempt a handshake at all. `make_room` is called for
        an authenticated peer when all inbound slots are taken, and returns True if it found or freed a slot.
        `genesis` is what new nodes may ask for.
        """
        self._host = host
        self._port = port
        self._identity = identity
        self._local = local
        self._on_connection = on_connection
        self._on_refused = on_refused
        self._admits_host = admits_host
        self._make_room = make_room
        self._limits = limits
        self._timeouts = timeouts
        self._genesis = genesis
        self._pending: dict[object, _Pending] = {}
        self._places = PendingSockets(
            total=limits.max_pending_inbound, per_source=limits.max_pending_per_source
        )
        self._accepted: weakref.WeakSet[socket.socket] = weakref.WeakSet()
        self._admissions: dict[int, asyncio.Task[None]] = {}
        """The asyncio task that runs each inbound socket's handshake, by a number that identifies the socket.

        `PendingSockets` assigns the numbers. When too many handshakes are in progress, it names the socket to
        close.
        """
        self._connections: set[PeerConnection] = set()
        self._socket: socket.socket | None = None
        self._server: web.Server | None = None
        self._accepting: asyncio.Task[None] | None = None

    @property
    def port(self) -> int:
        """The port being listened on. If port 0 was requested, this is the one that the system chose."""
        if self._socket is None:
            raise RuntimeError("the Listener has no port until it is entered with `async with`")
        return int(self._socket.getsockname()[1])

    @property
    def connections(self) -> frozenset[PeerConnection]:
        """The open, authenticated inbound connections."""
        return frozenset(self._connections)

    async def __aenter__(self) -> Self:
        context = server_context(self._identity)
        self._socket = await _listen(self._host, self._port)
        self._server = _PeerServer(
            self._on_lost,
            handler=self._handle,
            access_log=None,
            auto_decompress=False,
            max_line_size=MAX_HTTP_LINE_BYTES,
            max_field_size=MAX_HTTP_FIELD_BYTES,
            max_headers=MAX_HTTP_HEADERS,
        )
        self._accepting = asyncio.create_task(
            self._accept(self._socket, self._server, context), name="wire accept"
        )
        return self

    async def __aexit__(self, *_exception: object) -> None:
        if self._accepting is None or self._server is None or self._socket is None:
            return
        # Otherwise a peer that connects in this iteration of the loop would complete a cancelled future.
        asyncio.get_running_loop().remove_reader(self._socket)
        # A socket that was just accepted would be lost by cancelling, so let the task take it first.
        await asyncio.sleep(0)
        asyncio.get_running_loop().remove_reader(self._socket)
        self._accepting.cancel()
        await asyncio.wait((self._accepting,))
        self._socket.close()
        await asyncio.gather(
            *(connection.close(DisconnectReason.SHUTDOWN) for connection in self.connections)
        )
        self._server.pre_shutdown()
        await self._server.shutdown(self._timeouts.close_seconds)
        # TLS keeps a closed connection's socket open until the peer confirms, which a busy peer does late.
        for accepted in self._accepted:
            with contextlib.suppress(OSError):
                accepted.shutdown(socket.SHUT_RDWR)
        for _ in range(_CLOSING_TURNS):
            await asyncio.sleep(0)

    async def _accept(self, listening: socket.socket, server: web.Server, context: ssl.SSLContext) -> None:
        loop = asyncio.get_running_loop()
        async with asyncio.TaskGroup() as admissions:
            while True:
                try:
                    accepted, address = await loop.sock_accept(listening)
                except OSError as error:
                    # Out of file descriptors, or the client gave up. Neither should stop the listener.
                    _log.warning("could not accept a peer connection, retrying: %s", error)
                    await asyncio.sleep(_ACCEPT_RETRY_SECONDS)
                    continue
                self._start_admission(accepted, str(address[0]), admissions, server, context)

    def _start_admission(
        self,
        accepted: socket.socket,
        host: str,
        admissions: asyncio.TaskGroup,
        server: web.Server,
        context: ssl.SSLContext,
    ) -> None:
        """Start the handshake on a newly accepted socket, or close the socket if it is refused.

        If too many sockets are already in the handshake, an older one may be closed to make space.
        """
        ticket, victim = self._places.admit(host) if self._admits_host(host) else (None, None)
        if victim is not None:
            self._admissions[victim].cancel()
        if ticket is None:
            accepted.close()
            return
        deadline = asyncio.get_running_loop().time() + self._timeouts.handshake_seconds
        pending = _Pending(socket=accepted, deadline=deadline)
        self._accepted.add(accepted)
        task = admissions.create_task(self._admit(pending, server, context))
        self._admissions[ticket] = task
        task.add_done_callback(lambda _: self._on_admission_done(ticket, pending))

    def _on_lost(self, protocol: web.RequestHandler) -> None:
        """Free the handshake slot of a client that has left, such as a health check over TLS."""
        if (pending := self._pending.get(protocol)) is not None:
            pending.settled.set()
        CONNECTION_GARBAGE.note_ended()

    def _on_admission_done(self, ticket: int, pending: _Pending) -> None:
        """Clean up after an inbound socket's handshake has succeeded, failed or been cancelled.

        The socket stops counting towards the limit on handshakes in progress. If the handshake never
        finished, the socket is closed.
        """
        self._places.release(ticket)
        del self._admissions[ticket]
        CONNECTION_GARBAGE.note_ended()
        if pending.settled.is_set():
            return
        if pending.transport is not None:
            pending.transport.abort()
        elif pending.is_handed_over:
            # asyncio's transport still watches the socket. It closes the socket when it sees the end.
            with contextlib.suppress(OSError):
                pending.socket.shutdown(socket.SHUT_RDWR)
        else:
            pending.socket.close()

    async def _admit(self, pending: _Pending, server: web.Server, context: ssl.SSLContext) -> None:
        """Establish TLS on an accepted socket, then wait for the identity handshake until its deadline."""
        loop = asyncio.get_running_loop()
        protocol = server()
        self._pending[protocol] = pending
        pending.is_handed_over = True
        try:
            async with asyncio.timeout_at(pending.deadline):
                pending.transport, _ = await loop.connect_accepted_socket(
                    lambda: protocol, pending.socket, ssl=context
                )
            # The handler enforces the deadline itself, so allow extra time for it to send a Disconnect.
            async with asyncio.timeout_at(pending.deadline + self._timeouts.close_seconds):
                await pending.settled.wait()
        except (OSError, TimeoutError) as error:
            _log.debug("inbound socket dropped during the handshake: %r", error)
            # The error and its frames form a cycle that holds asyncio's TLS buffer of 256 KiB.
            traceback.clear_frames(error.__traceback__)
        finally:
            del self._pending[protocol]

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        pending = self._pending.get(request.protocol)
        websocket = web.WebSocketResponse(
            compress=False,
            max_msg_size=MAX_WEBSOCKET_BYTES,
            autoping=False,
            autoclose=False,
            timeout=self._timeouts.close_seconds,
        )
        offer = self._genesis if request.path == GENESIS_PATH else None
        is_served = request.path == PATH or offer is not None
        if pending is None or not is_served or not websocket.can_prepare(request).ok:
            response = web.Response(status=404, text=f"this port serves only facechain peers, on {PATH}\n")
            response.force_close()
            return response
        remote = request.transport.get_extra_info("peername") if request.transport else None
        if remote is None:
            return web.Response(status=400)
        try:
            await websocket.prepare(request)
            if offer is not None:
                await self._send_genesis(websocket, offer, pending, remote[0])
                return websocket
            connection = await self._authenticate(websocket, pending.deadline, (remote[0], remote[1]))
        except ConnectionError:  # the client has disconnected
            return web.Response(status=400)
        except HandshakeError as error:
            level = logging.DEBUG if error.reason in _ROUTINE_REFUSALS else logging.INFO
            _log.log(level, "refused inbound %s: %s", host_and_port(remote[0], remote[1]), error)
            if self._on_refused is not None:
                self._on_refused((remote[0], remote[1]), error)
            return websocket
        finally:
            pending.settled.set()
        await self._serve(connection)
        return websocket

    async def _authenticate(
        self, websocket: web.WebSocketResponse, deadline: float, remote: tuple[str, int]
    ) -> PeerConnection:
        peer = await self._respond(websocket, self._local, deadline)
        return PeerConnection(
            websocket=websocket, peer=peer, remote=remote, limits=self._limits, timeouts=self._timeouts
        )

    async def _respond(
        self, websocket: web.WebSocketResponse, local: LocalNode, deadline: float
    ) -> HandshakeResult:
        """Run the handshake as the node that was dialled."""
        machine = Handshake(
            role=HandshakeRole.RESPONDER,
            local=local,
            nonce=secrets.token_bytes(NONCE_BYTES),
            certificate_hash=self._identity.certificate_hash,
        )
        return await _shake_hands(websocket, machine, deadline, self._timeouts)

    async def _send_genesis(
        self, websocket: web.WebSocketResponse, offer: GenesisOffer, pending: _Pending, host: str
    ) -> None:
        """Authenticate a new node, send it the genesis or a refusal, and close the connection.

        The socket keeps its handshake slot and its deadline until it is closed. An attacker can therefore tie
        up no more memory or time with these requests than with unfinished handshakes.
        """
        peer = await self._respond(websocket, replace(self._local, network_id=ANY_NETWORK), pending.deadline)
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(pending.deadline):
                    await websocket.send_bytes(offer.frame_for(host, peer.node_key))
                    await websocket.receive()  # the new node closes once it has read the answer
                    await websocket.close()
        finally:
            with contextlib.suppress(OSError):
                pending.socket.shutdown(socket.SHUT_RDWR)

    async def _serve(self, connection: PeerConnection) -> None:
        if len(self._connections) >= self._limits.max_inbound and not self._make_room(connection):
            await connection.close(
                DisconnectReason.TOO_MANY_CONNECTIONS,
                f"this node accepts at most {self._limits.max_inbound} connections",
            )
            return
        self._connections.add(connection)
        try:
            async with connection:
                await self._on_connection(connection)
        except WireError as error:
            _log.info("inbound %s ended: %s", host_and_port(*connection.remote), error)
        finally:
            self._connections.discard(connection)


async def _listen(host: str, port: int) -> socket.socket:
    """Return a listening socket. Raises ListenFailed if the address is in use or not on this machine."""
    try:
        return await open_socket(host, port, backlog=_BACKLOG)
    except OSError as error:
        raise ListenFailed(
            DisconnectReason.CANNOT_LISTEN,
            f"cannot listen for peers on {host_and_port(host, port)}: {error.strerror}",
            advice="use --listen to choose another address or port",
        ) from error


async def _upgrade(
    client: _Client, host: str, port: int, path: str, timeouts: Timeouts
) -> aiohttp.ClientWebSocketResponse:
    try:
        async with asyncio.timeout(timeouts.connect_seconds):
            return await client.session.ws_connect(
                URL.build(scheme="wss", host=host, port=port, path=path),
                compress=0,
                max_msg_size=MAX_WEBSOCKET_BYTES,
                autoping=False,
                autoclose=False,
                timeout=aiohttp.ClientWSTimeout(ws_close=timeouts.close_seconds),
            )
    except TimeoutError:
        is_looking_up = client.resolver.is_unanswered
        raise dial_timeout(host, port, timeouts.connect_seconds, is_looking_up=is_looking_up) from None
    except (aiohttp.ClientError, OSError, ValueError) as error:
        raise dial_failure(host, port, error) from error


async def _shake_hands(
    websocket: WebSocket, machine: Handshake, deadline: float, timeouts: Timeouts
) -> HandshakeResult:
    """Run the identity handshake over a WebSocket, and close the WebSocket if it fails."""
    try:
        try:
            async with asyncio.timeout_at(deadline):
                return await _exchange(websocket, machine)
        except TimeoutError:
            error = HandshakeTimeout(timeouts.handshake_seconds)
            await _send_final_frames(websocket, [disconnect_frame(error.reason, error.message)], timeouts)
            raise error from None
    except HandshakeError:
        await _send_final_frames(websocket, machine.frames_to_send(), timeouts)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeouts.close_seconds):
                await websocket.close()
        raise


async def _exchange(websocket: WebSocket, machine: Handshake) -> HandshakeResult:
    while True:
        try:
            for frame in machine.frames_to_send():
                await websocket.send_bytes(frame)
        except (ConnectionError, aiohttp.ClientError) as error:
            raise HandshakeRefused(
                DisconnectReason.CONNECTION_LOST, f"the connection broke: {error}"
            ) from error
        for event in machine.receive(await _receive_frame(websocket)):
            if isinstance(event, HandshakeDone):
                return event.result


async def _receive_within(websocket: WebSocket, seconds: float) -> bytes:
    try:
        async with asyncio.timeout(seconds):
            return await _receive_frame(websocket)
    except TimeoutError:
        raise HandshakeTimeout(seconds) from None


async def _receive_frame(websocket: WebSocket) -> bytes:
    """Return the next binary frame during a handshake.

    Raises HandshakeError if another type of frame arrives, or if the connection closes.
    """
    received = await websocket.receive()
    if received.type in {WSMsgType.TEXT, WSMsgType.PING, WSMsgType.PONG}:
        raise HandshakeProtocolError(f"expected a binary message, got {received.type.name}")
    if received.type is not WSMsgType.BINARY:
        raise HandshakeRefused(
            DisconnectReason.CONNECTION_LOST, "the peer closed the connection during the handshake"
        )
    return bytes(received.data)


async def _send_final_frames(websocket: WebSocket, frames: list[bytes], timeouts: Timeouts) -> None:
    """Try to send the final frames to a peer that is being refused, ignoring any connection error."""
    with contextlib.suppress(ConnectionError, aiohttp.ClientError, TimeoutError):
        async with asyncio.timeout(timeouts.close_seconds):
            for frame in frames:
                await websocket.send_bytes(frame)
