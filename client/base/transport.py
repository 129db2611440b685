"""Sends HTTP requests to one server with aiohttp: through the user's proxy if that works, and otherwise directly.

aiohttp's errors are turned into plain `OSError`s here, because they carry the request's headers, and with them the
token and the proxy's password.

HTTPS_PROXY and NO_PROXY choose the proxy. TLS runs inside its tunnel, so the proxy sees neither the token nor any
image. No message has the variable's value, because a badly escaped password can appear in any part of it.
"""

import asyncio
import base64
import errno
import os
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager, nullcontext, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from io import BytesIO
from ipaddress import ip_address, ip_network
from typing import Any, Final
from urllib.parse import SplitResult, quote, unquote_to_bytes, urlencode, urlsplit

import aiohttp
from aiohttp.connector import Connection
from yarl import URL

from facechain.node.wire.limits import MAX_API_FIELD_BYTES
from facechain.node.wire.stall_limit import Stalled, stall_limit
from facechain.system.authorities import client_context
from facechain.system.tcp_progress import tcp_progress
from facechain.version import RELEASED

from .connection_errors import NoRoute, ProxyRefusal
from .node_url import is_local_link

CONNECTIONS_MAX: Final = 32
"""Most requests that one client sends at a time. The others queue, so that a service does not run out of files."""
IDLE_SECONDS: Final = 15.0
"""How long an unused connection is kept. It is shorter than a stall, after which the idle ones may be dead too."""
TLS_TIME_FACTOR: Final = 3
"""The factor by which the connection timeout is extended for TLS.

The handshake needs extra round trips, which may queue behind other transfers on a slow connection.
"""
BUFFERED_BYTES_PER_SECOND: Final = 2**15
"""The rate at which a buffering proxy is assumed to forward a request's body.

A proxy may accept the whole body at once, so the client cannot see the upload progress. The wait for the
answer is extended by the time that the body takes at this rate.
"""
PATH_CHARACTERS: Final = "/%:@!$&'()*+,;=~"
USER_AGENT: Final = f"facechain/{RELEASED}"
"""Many firewalls refuse a request without one."""
_PORTS: Final = {"http": 80, "https": 443}


class HttpResponse:
    """An HTTP response: its status and headers, and its body as a stream."""

    def __init__(self, response: aiohttp.ClientResponse, *, is_proxied: bool) -> None:
        self.status = response.status
        self.headers: Mapping[str, str] = response.headers
        self.is_proxied = is_proxied
        self._content = response.content

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the response's body in pieces. Raise OSError if the body is cut off."""
        with _plain_errors():
            async for chunk in self._content.iter_any():
                yield chunk


@dataclass(slots=True)
class _Attempt:
    """One try to send a request, and the connection that it has got."""

    body: BytesIO | None
    connect_seconds: float
    connection: asyncio.Transport | None = None

    def sent_bytes(self) -> int:
        """Return a counter that grows as the request leaves the machine, or else as it leaves the process."""
        if self.connection is None or self.body is None:
            return 0
        counters = tcp_progress(self.connection.get_extra_info("socket"))
        return self.body.tell() if counters is None else counters.sent_bytes


_attempt: ContextVar[_Attempt] = ContextVar("attempt")


class _Connector(aiohttp.TCPConnector):
    """Limits the time for connecting, and tells the current attempt its connection."""

    async def connect(self, *arguments: Any, **keywords: Any) -> Connection:
        attempt = _attempt.get()
        attempt.connection = None
        try:
            # A plain timeout would expire while this process is suspended, although the system has long connected.
            async with stall_limit(attempt.connect_seconds, lambda: 0):
                connection = await super().connect(*arguments, **keywords)
        except Stalled:
            raise TimeoutError from None
        attempt.connection = connection.transport
        return connection


class HttpTransport:
    """The connections to one server, which tasks may share. Create it in a running event loop, and close it."""

    def __init__(self, url: str, *, connect_seconds: float) -> None:
        """`url` may include a path prefix for all requests, and credentials for basic authentication."""
        parts = urlsplit(url)
        is_secure = parts.scheme == "https"
        host, port = parts.hostname or "", parts.port or (443 if is_secure else 80)
        self._authority = authority(host, port)
        self._origin, self._path = f"{parts.scheme}://{self._authority}", parts.path.rstrip("/")
        self._headers = {} if parts.username is None else {"Authorization": _basic_credentials(parts)}
        self._connect_seconds = connect_seconds * TLS_TIME_FACTOR if is_secure else connect_seconds
        self._proxy = proxy_for(host, port) if is_secure else None
        self._prefers_direct = False
        self._turns = asyncio.Semaphore(CONNECTIONS_MAX)
        self._session = aiohttp.ClientSession(
            connector=_Connector(
                limit=0, keepalive_timeout=IDLE_SECONDS, ssl=client_context() if is_secure else True
            ),
            timeout=aiohttp.ClientTimeout(),
            cookie_jar=aiohttp.DummyCookieJar(),
            auto_decompress=False,
            headers={"User-Agent": USER_AGENT},
            skip_auto_headers=("Accept-Encoding", "Content-Type"),
            max_field_size=MAX_API_FIELD_BYTES,
        )

    @asynccontextmanager
    async def ask(
        self,
        method: str,
        path: str,
        *,
        headers: Mapping[str, str],
        query: Mapping[str, str] | None = None,
        body: bytes | None = None,
        stall_seconds: float | None = None,
        is_stream: bool = False,
    ) -> AsyncIterator[HttpResponse]:
        """Wait for a free connection, send a request, and yield its response. Redirects are not followed.

        `stall_seconds` limits a stall from the end of that wait until the response's headers have arrived. A stream
        never waits, and takes no other request's turn.

        Raises:
            OSError: the server cannot be reached, closed the connection, or did not answer in HTTP.
        """
        target = quote(self._path + path, safe=PATH_CHARACTERS) + (f"?{urlencode(query)}" if query else "")
        send = partial(
            self._send, method, target, {**self._headers, **headers}, body, stall_seconds=stall_seconds
        )
        async with nullcontext() if is_stream else self._turns:
            response, is_proxied = await self._send_by_any_route(send)
            try:
                yield HttpResponse(response, is_proxied=is_proxied)
            finally:
                response.release()

    async def _send_by_any_route(
        self, send: Callable[[str | None], Awaitable[aiohttp.ClientResponse]]
    ) -> tuple[aiohttp.ClientResponse, bool]:
        """Return the response, and whether it came through the proxy. The route that worked last is tried first."""
        proxy = self._proxy
        routes = [None] if proxy is None else [None, proxy] if self._prefers_direct else [proxy, None]
        errors: dict[str | None, OSError] = {}
        for route in routes:
            try:
                response = await send(route)
            except _NotConnected as failure:
                errors[route] = failure.error
            else:
                self._prefers_direct = route is None
                return response, route is not None
        for error in errors.values():
            if proxy is None or isinstance(error, ssl.SSLCertVerificationError):
                raise error
        raise NoRoute(by_proxy=errors[proxy], directly=errors[None])

    async def _send(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes | None,
        proxy: str | None,
        *,
        stall_seconds: float | None,
    ) -> aiohttp.ClientResponse:
        attempt = _Attempt(BytesIO(body) if body else None, self._connect_seconds)
        if stall_seconds is not None:
            stall_seconds += len(body or b"") / BUFFERED_BYTES_PER_SECOND
        previous = _attempt.set(attempt)
        try:
            proxy_url, proxy_headers = (None, None) if proxy is None else _read_proxy(proxy)
            async with stall_limit(stall_seconds, attempt.sent_bytes):
                with _plain_errors(self._authority):
                    return await self._session.request(
                        method,
                        URL(self._origin + target, encoded=True),
                        headers=headers,
                        data=attempt.body,
                        allow_redirects=False,
                        proxy=proxy_url,
                        proxy_headers=proxy_headers,
                    )
        except OSError as error:
            if attempt.connection is None:
                raise _NotConnected(error) from None
            attempt.connection.abort()  # closing would wait until the rest of a stalled request is sent
            raise
        finally:
            _attempt.reset(previous)

    async def bypass_proxy(self) -> bool:
        """Send later requests directly, not through the user's proxy.

        Return False, and keep the proxy, if the server cannot be reached directly.
        """
        try:
            response = await self._send(
                "HEAD", quote(f"{self._path}/"), {}, None, None, stall_seconds=self._connect_seconds
            )
        except OSError, _NotConnected:
            return False
        response.release()
        self._proxy = None
        return True

    async def close(self) -> None:
        await self._session.close()


class _NotConnected(Exception):
    """No connection was made, so the request can be sent by another route."""

    def __init__(self, error: OSError) -> None:
        self.error = error


@contextmanager
def _plain_errors(server: str = "") -> Iterator[None]:
    """Replace an error of aiohttp with an `OSError` that says only what went wrong."""
    try:
        yield
    except aiohttp.ClientHttpProxyError as error:
        raise _proxy_refusal(error.status, server) from None
    except aiohttp.ClientConnectorCertificateError as error:
        raise error.certificate_error from None
    except aiohttp.ClientConnectorError as error:
        raise error.os_error from None
    except aiohttp.ClientOSError as error:
        raise error.__cause__ if isinstance(error.__cause__, OSError) else OSError(*error.args) from None
    except TimeoutError:
        raise TimeoutError from None
    except aiohttp.ClientResponseError, aiohttp.http.HttpProcessingError:
        raise ConnectionAbortedError("it did not send a valid HTTP response") from None
    except aiohttp.ClientError:
        raise ConnectionResetError(errno.ECONNRESET, "the server closed the connection") from None


def proxy_for(host: str, port: int) -> str | None:
    """Return the address of the proxy to use for an HTTPS server, or None for a direct connection."""
    if not (proxy := _variable("https_proxy")):
        return None
    from urllib import request  # slow to import

    exempt = _variable("no_proxy").replace(",", " ").split()
    if "*" in exempt or is_local_link(f"//{authority(host, port)}"):
        return None
    for entry in exempt:
        with suppress(ValueError):
            if ip_address(host) in ip_network(entry, strict=False):
                return None
    names = {"no": ",".join(entry.removeprefix("*") for entry in exempt)}
    is_exempt = request.proxy_bypass_environment(authority(host.rstrip("."), port), names)  # type: ignore[attr-defined]
    return None if is_exempt else proxy


def _variable(name: str) -> str:
    return os.environ.get(name, os.environ.get(name.upper(), "")).strip()


def authority(host: str, port: int) -> str:
    """Return a host and a port as they stand in a URL."""
    return f"[{host}]:{port}" if ":" in host else f"{host.encode('idna').decode('ascii')}:{port}"


def _read_proxy(address: str) -> tuple[str, dict[str, str]]:
    """Return a proxy's URL without its credentials, and the headers that carry them. Raise ProxyRefusal if it cannot be used."""
    with suppress(ValueError):
        parts = urlsplit(address if "://" in address else f"http://{address}")
        is_escaped = "@" not in parts.path + parts.query + parts.fragment
        if parts.scheme in _PORTS and is_escaped and (parts.hostname or "").encode("idna"):
            url = f"{parts.scheme}://{authority(parts.hostname or '', parts.port or _PORTS[parts.scheme])}"
            return url, {} if parts.username is None else {"Proxy-Authorization": _basic_credentials(parts)}
    raise ProxyRefusal(
        "its value is not the URL of an HTTP proxy",
        "set HTTPS_PROXY to http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with a percent-encoded password",
    )


def _basic_credentials(url: SplitResult) -> str:
    """Return a URL's user name and password as the value of a header for basic authentication."""
    account = unquote_to_bytes(os.fsencode(f"{url.username}:{url.password or ''}"))
    return f"Basic {base64.b64encode(account).decode('ascii')}"


def _proxy_refusal(status: int, server: str) -> ProxyRefusal:
    """Return the error for the status with which a proxy refused a tunnel to `server`."""
    if status in {HTTPStatus.PROXY_AUTHENTICATION_REQUIRED, HTTPStatus.UNAUTHORIZED}:
        return ProxyRefusal(
            f"it requires a valid user name and password (status {status})",
            "set HTTPS_PROXY to http://USER:PASSWORD@HOST:PORT, with a percent-encoded password",
        )
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return ProxyRefusal(
            f"it could not connect to the node (status {status})",
            "check the node's address, and ask its operator whether it is running",
        )
    return ProxyRefusal(
        f"it refused the connection (status {status})", f"ask the proxy's administrator to allow {server}"
    )
