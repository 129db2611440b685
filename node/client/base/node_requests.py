"""Sends HTTP requests to one node, limits the size of responses, and converts failures to `ClientError`s.

If a response has a `Retry-After` header, the request is retried for a time that the caller chooses. The
methods for the individual routes are in the module `low_level_client`.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import ssl
import time
from collections.abc import AsyncGenerator, Iterator, Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack, aclosing, contextmanager, suppress
from copy import copy
from typing import TYPE_CHECKING, Any, Final, Self

from .errors import ClientError, NotFoundError, RefusedError, UnreachableError
from .node_url import base_url, without_credentials
from .responses import AnswerError

if TYPE_CHECKING:
    from .transport import HttpResponse, HttpTransport

TOKEN_VARIABLE: Final = "FACECHAIN_API_TOKEN"  # noqa: S105 - the name of a variable
ADMIN_TOKEN_VARIABLE: Final = "FACECHAIN_ADMIN_TOKEN"  # noqa: S105 - the name of a variable
ADMIN_CODE: Final = "admin-token-required"
TOKEN_CODE: Final = "token-required"  # noqa: S105 - the code of an error
START_THE_NODE: Final = "start the node or check the address"
CONNECT_SECONDS: Final = 5.0
REQUEST_SECONDS: Final = 60.0
EVENT_SECONDS: Final = 45.0
"""An event stream counts as dead after this long without data. A node sends a keep-alive every 15 s."""
RETRY_SECONDS_MIN: Final = 0.5
"""Shortest delay before a retry, even if `Retry-After` asks for less."""
DROP_DELAYS_SECONDS: Final = (0.0, 0.25, 0.5, 1.0)
"""The pauses after which a persistent session repeats a request whose connection was dropped. Then it gives up."""
COMMAND_PATIENCE_SECONDS: Final = 10.0
"""How long a command keeps retrying a request that a reverse proxy answered with `Retry-After`."""
MAX_ANSWER_BYTES: Final = 64 * 2**20
MAX_LINE_BYTES: Final = 2**16
"""Longest line accepted in a streaming response."""
GOT_BYTES: Final = 40
"""Number of bytes of an unexpected response body that an error message quotes."""
LOCATION_CHARACTERS: Final = 200
"""How much of a redirect's target URL is quoted in the error."""
OCTETS: Final = "application/octet-stream"

_ERROR_NUMBER: Final = re.compile(r"\[Errno (\d+)\]")
_OK, _UNAUTHORIZED, _NOT_FOUND, _TOO_MANY, _UNAVAILABLE = 200, 401, 404, 429, 503
_BUSY: Final = frozenset({_TOO_MANY, 502, _UNAVAILABLE, 504})
"""The statuses that a reverse proxy returns while it limits requests or cannot reach the node."""
_PROXY_VARIABLES: Final = frozenset({"http_proxy", "https_proxy", "all_proxy"})


class NodeRefused(RefusedError):
    """The node rejected the request. `code` is the reason, such as `bad-sequence`."""

    def __init__(self, code: str, message: str, *, retry_after_seconds: float | None = None) -> None:
        """`retry_after_seconds` is the node's `Retry-After` delay, if it sent one."""
        wait = None if retry_after_seconds is None else f"try again in {retry_after_seconds:g} s"
        super().__init__(message if message.startswith(f"{code}: ") else f"{code}: {message}", advice=wait)
        self.code = code
        self.retry_after_seconds = retry_after_seconds


class NodeBusy(UnreachableError):
    """The node is temporarily unavailable: it is starting, stopping or overloaded, or its store is failing."""

    def __init__(self, message: str, *, retry_after_seconds: float | None = None) -> None:
        """`retry_after_seconds` is the node's `Retry-After` delay, if it sent one."""
        super().__init__(message, advice="try again, because the node is starting, stopping or busy")
        self.retry_after_seconds = retry_after_seconds


class ProxyBusy(NodeBusy):
    """A reverse proxy in front of the node refused the request for now, because of a rate limit or an outage."""


class NotANode(UnreachableError, AnswerError):
    """A server that is not a node, such as a reverse proxy, redirected or refused the request."""

    def __init__(self, request: str, *, status: int, advice: str) -> None:
        """Describe the failure. `request` is text with the HTTP method and the URL of the request."""
        message = f"{request} was answered with status {status} by a server that is not a facechain node"
        ClientError.__init__(self, message, advice=advice)
        self.with_values(expected="an answer of a facechain node", got=f"status {status}")
        self.status = status


class NodeSession:
    """An HTTP session with one node, used with `async with`. Tasks may share it and may be cancelled."""

    _drop_delays_seconds: tuple[float, ...] = ()

    def __init__(
        self,
        api: str,
        *,
        token: str | None = None,
        request_seconds: float = REQUEST_SECONDS,
        patience_seconds: float = 0.0,
        proxy_patience_seconds: float = 0.0,
    ) -> None:
        """Set up requests to the node whose base URL is `api`. Raise UsageError if the URL is invalid.

        A busy node answers with a `Retry-After` header, and the request is then retried for up to
        `patience_seconds`. If that answer comes from a reverse proxy instead, the limit is the larger of
        `patience_seconds` and `proxy_patience_seconds`.
        """
        self._url = base_url(api)
        self.api = without_credentials(self._url)
        """The base URL without credentials, which is safe to print."""
        self._token = token
        self._request_seconds = request_seconds
        self._patience_seconds = patience_seconds
        self._proxy_patience_seconds = max(patience_seconds, proxy_patience_seconds)
        self._transport: HttpTransport | None = None

    async def __aenter__(self) -> Self:
        from .transport import HttpTransport

        self._transport = HttpTransport(self._url, connect_seconds=CONNECT_SECONDS)
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._transport is not None:
            await self._transport.close()

    def persistent(self) -> Self:
        """Return a view of this open session that repeats a request whose connection was dropped. Only read with it."""
        view = copy(self)
        view._drop_delays_seconds = DROP_DELAYS_SECONDS  # noqa: SLF001 - a copy of this object
        return view

    async def get(self, path: str, query: Mapping[str, str] | None = None) -> Any:
        """Send a GET request and return the parsed JSON response. Raise a ClientError on failure."""
        return await self._request("GET", path, query=query)

    async def call(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        content: Mapping[str, object] | None = None,
    ) -> Any:
        """Send a request with `content` as its JSON body, if given, and return the parsed JSON response."""
        body = None if content is None else json.dumps(content).encode()
        media = None if content is None else "application/json"
        return await self._request(method, path, query=query, body=body, content_type=media)

    async def lines(
        self, path: str, query: Mapping[str, str], *, media: str, silence_seconds: float
    ) -> AsyncGenerator[str, None]:
        """Yield the lines of a streaming response. Raise UnreachableError if it breaks off or stalls."""
        rest = b""
        with self._connection_errors():
            async with AsyncExitStack() as stack:
                # The caller may resume this generator from different tasks, so no timeout may span a `yield`.
                async with asyncio.timeout(silence_seconds):
                    answer = await stack.enter_async_context(self._send("GET", path, media, query=query))
                    await self._check(answer, f"GET {self.api}{path}")
                chunks = answer.chunks()
                while True:
                    async with asyncio.timeout(silence_seconds):
                        chunk = await anext(chunks, None)
                    if chunk is None:
                        return
                    *lines, rest = (rest + chunk).split(b"\n")
                    for line in lines:
                        yield line.decode("utf-8", "replace").rstrip("\r")
                    if len(rest) > MAX_LINE_BYTES:
                        raise AnswerError(
                            self.api + path,
                            expected=f"lines of at most {MAX_LINE_BYTES} bytes",
                            got="a longer one",
                        )

    async def _request(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        body: bytes | None = None,
        content_type: str | None = None,
        octets: bool = False,
    ) -> Any:
        """Send a request, retrying after `Retry-After`. Return the parsed JSON, or the raw body if `octets` is true."""
        media, request = OCTETS if octets else "application/json", f"{method} {self.api}{path}"
        clock = asyncio.get_running_loop().time
        started, delays = clock(), iter(self._drop_delays_seconds)
        while True:
            try:
                with self._connection_errors():
                    async with (
                        asyncio.timeout(self._request_seconds),
                        self._send(
                            method, path, media, query=query, body=body, content_type=content_type
                        ) as answer,
                    ):
                        await self._check(answer, request)
                        content = await _read(self.api + path, answer)
                return content if octets else read_answer(request, answer.status, answer.headers, content)
            except (NodeBusy, NodeRefused) as error:
                if error.retry_after_seconds is None:
                    raise
                seconds = max(error.retry_after_seconds, RETRY_SECONDS_MIN)
                patience = (
                    self._proxy_patience_seconds if isinstance(error, ProxyBusy) else self._patience_seconds
                )
                if clock() + seconds > started + patience:
                    raise
            except UnreachableError as error:
                if not is_dropped(error) or (seconds := next(delays, -1.0)) < 0:
                    raise
            await asyncio.sleep(seconds)

    async def events(self) -> AsyncGenerator[tuple[str, Any], None]:
        """Yield the name and data of each server-sent event until the stream ends. The first is the current tip."""
        lines = self.lines("/v1/events", {}, media="text/event-stream", silence_seconds=EVENT_SECONDS)
        async with aclosing(split_events(lines)) as events:
            async for name, data in events:
                yield name, _parse_json(data.encode())

    def _send(
        self,
        method: str,
        path: str,
        media: str,
        *,
        query: Mapping[str, str] | None,
        body: bytes | None = None,
        content_type: str | None = None,
    ) -> AbstractAsyncContextManager[HttpResponse]:
        if self._transport is None:
            raise RuntimeError("the client is not open; use it in an `async with` block")
        headers = {"Accept": media}
        if content_type is not None:
            headers["Content-Type"] = content_type
        if self._token is not None:
            headers["Authorization"] = f"Bearer {self._token}"
        return self._transport.ask(method, path, headers=headers, query=query, body=body)

    async def _check(self, answer: HttpResponse, request: str) -> None:
        """Raise the matching ClientError unless the response has a 2xx status."""
        if not _is_success(answer.status):
            raise _response_error(request, answer.status, answer.headers, await _read(request, answer))

    @contextmanager
    def _connection_errors(self) -> Iterator[None]:
        """Convert socket errors, timeouts and HTTP protocol errors to UnreachableError."""
        from h11 import ProtocolError

        try:
            yield
        except (ProtocolError, OSError) as error:
            raise UnreachableError(
                f"could not reach the node at {self.api}: {_reason(error)}{_proxy_note()}",
                advice=START_THE_NODE,
            ).with_values(expected="an answer", got=_reason(error)) from error


def is_dropped(error: UnreachableError) -> bool:
    """Return whether a connection was made and then broke, so that the same request may well succeed."""
    from h11 import ProtocolError

    cause = error.__cause__
    is_broken = isinstance(cause, ProtocolError | ConnectionError | ssl.SSLEOFError)
    return is_broken and not isinstance(cause, ConnectionRefusedError)


async def _read(url: str, answer: HttpResponse) -> bytes:
    content = bytearray()
    async for chunk in answer.chunks():
        content += chunk
        if len(content) > MAX_ANSWER_BYTES:
            raise AnswerError(url, expected=f"at most {MAX_ANSWER_BYTES} bytes", got="a longer answer")
    return bytes(content)


def read_answer(request: str, status: int, headers: Mapping[str, str], content: bytes) -> Any:
    """Return the parsed JSON of a 2xx response. Raise the matching ClientError for any other status."""
    if not _is_success(status):
        raise _response_error(request, status, headers, content)
    value = _parse_json(content)
    if value is None:
        raise AnswerError(request, expected="JSON", got=content[:GOT_BYTES].decode("utf-8", "replace"))
    return value


def _is_success(status: int) -> bool:
    return 200 <= status < 300


async def split_events(lines: AsyncGenerator[str, None]) -> AsyncGenerator[tuple[str, str], None]:
    """Yield the name and the data text of each server-sent event in `lines`, and close `lines` at the end."""
    name, data = "", ""
    async with aclosing(lines):
        async for line in lines:
            field, _, value = line.partition(":")
            if field == "event":
                name = value.strip()
            elif field == "data":
                data += f"{value}\n"
            elif not line and data:
                yield name, data
                name, data = "", ""


def _parse_json(content: bytes) -> Any:
    """Parse JSON text. Return None if it is not valid JSON."""
    try:
        return json.loads(content)
    except (ValueError, RecursionError):
        return None


def _response_error(request: str, status: int, headers: Mapping[str, str], content: bytes) -> ClientError:
    """Return the ClientError for a response whose status is not 2xx."""
    value = _parse_json(content)
    error = value.get("error") if isinstance(value, dict) else None
    if not isinstance(error, dict):
        return _proxy_error(request, status, headers)
    code, message = str(error.get("code")), str(error.get("message"))
    if status == _UNAUTHORIZED:
        what = (
            f"admin token in {ADMIN_TOKEN_VARIABLE}" if code == ADMIN_CODE else f"token in {TOKEN_VARIABLE}"
        )
        cause = message.partition("; send 'Authorization")[0]  # the rest is for programs that send headers
        return RefusedError(f"{code}: {cause}", advice=f"give the node's {what}, or its data directory")
    if status == _NOT_FOUND:
        return NotFoundError(f"{code}: {message}")
    seconds = _retry_after(status, headers)
    if status == _UNAVAILABLE:
        busy = NodeBusy(f"{code}: {message}", retry_after_seconds=seconds)
        if code == "storage-unavailable":  # only the image store is down, and the message says what to do
            busy.advice = None
        return busy
    return NodeRefused(code, message, retry_after_seconds=seconds)


def _proxy_error(request: str, status: int, headers: Mapping[str, str]) -> UnreachableError:
    """Return the error for a failure response that did not come from a node, such as one from a reverse proxy."""
    if status in _BUSY:
        message = f"{request}: a server in front of the node answered with status {status}"
        return ProxyBusy(message, retry_after_seconds=_retry_after(status, headers))
    advice = "check the address, and the configuration of any reverse proxy in front of the node"
    if 300 <= status < 400 and "Location" in headers:
        target = without_credentials(headers["Location"])[:LOCATION_CHARACTERS]
        advice = f"redirects are not followed; if you trust {target!r}, name the node by its address there"
    return NotANode(request, status=status, advice=advice)


def _retry_after(status: int, headers: Mapping[str, str]) -> float | None:
    """Return the seconds to wait before retrying a request, according to the response's `Retry-After` header.

    The header holds seconds or a date (RFC 9110, 10.2.3). Without a valid one, the result is 1 second for
    status 429, and None for any other status.
    """
    text = headers.get("Retry-After", "")
    if text.isascii() and text.isdigit():
        return float(text)
    if text:
        from email.utils import mktime_tz, parsedate_tz

        with suppress(ValueError, OverflowError):
            if (date := parsedate_tz(text)) is not None:
                return max(0.0, mktime_tz(date) - time.time())
    return 1.0 if status == _TOO_MANY else None


def _proxy_note() -> str:
    """Return a hint for connection errors: that variables such as HTTP_PROXY are ignored. Empty if none is set.

    The hint names the variables, but not their values.
    """
    names = sorted(name for name, value in os.environ.items() if value and name.lower() in _PROXY_VARIABLES)
    return f"; proxy variables are not supported, so {', '.join(names)} had no effect" if names else ""


def _reason(error: Exception) -> str:
    """Return a short reason for a connection error, such as `Connection refused`, without the address."""
    if isinstance(error, TimeoutError):
        return "timed out"
    if isinstance(error, ssl.SSLError):
        return getattr(error, "verify_message", "") or str(error)
    number = getattr(error, "errno", None)
    if number is None and (named := _ERROR_NUMBER.search(str(error))):
        number = int(named[1])  # asyncio merges the errors for a host's addresses into one without an errno
    if number is not None and number > 0:
        return os.strerror(number)
    return getattr(error, "strerror", None) or str(error) or type(error).__name__
