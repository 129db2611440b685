"""Sends HTTP requests to one node, limits the size of responses, and converts failures to `ClientError`s.

If a response has a `Retry-After` header, the request is retried for a time that the caller chooses. The
methods for the individual routes are in the module `low_level_client`.
"""

import asyncio
import json
import time
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack, aclosing, contextmanager, suppress
from copy import copy
from dataclasses import dataclass, replace
from functools import partial
from itertools import accumulate
from typing import TYPE_CHECKING, Any, Final, Self

from facechain.consensus.base import bounded_json
from facechain.consensus.base.steps import Step, StepKind
from facechain.node.wire.stall_limit import Stalled, stall_limit

from .connection_errors import CallerTimeout, ProxyBypassed, unreachable
from .errors import ClientError, NotFoundError, RefusedError, UnreachableError, UsageError
from .failures import is_line_failure
from .node_url import base_url, without_credentials
from .node_version import NodeTooOld, is_supported
from .responses import AnswerError, Fields
from .retries import Download, LineState, RequestSize, Retries, SilenceLimit

if TYPE_CHECKING:
    from .transport import HttpResponse, HttpTransport

TOKEN_VARIABLE: Final = "FACECHAIN_API_TOKEN"  # noqa: S105 - the name of a variable
ADMIN_TOKEN_VARIABLE: Final = "FACECHAIN_ADMIN_TOKEN"  # noqa: S105 - the name of a variable
ADMIN_CODE: Final = "admin-token-required"
TOKEN_CODE: Final = "token-required"  # noqa: S105 - the code of an error
CONNECT_SECONDS: Final = 5.0
REQUEST_SECONDS: Final = 60.0
"""How long a request may stall. One that makes progress has no time limit; see `stall_limit`."""
FIRST_UPLOAD_BYTES: Final = 2**18
UPLOAD_BYTES_MIN: Final = 2**14
UPLOAD_BYTES_MAX: Final = 2**23
EVENT_SECONDS: Final = 45.0
"""An event stream counts as dead after this long without data. A node sends a keep-alive every 15 s."""
LAST_ANSWER_SECONDS: Final = 5.0
"""How long a wait gives the node to answer its last request, beyond the deadline."""
RETRY_SECONDS_MIN: Final = 0.5
"""Shortest delay before a retry, even if `Retry-After` asks for less."""
DROP_DELAYS_SECONDS: Final = (0.0, 0.25, 0.5, 1.0, 4.0, 8.0, 10.0, 10.0, 10.0)
"""The pauses before each retry of a request that makes no progress.

A persistent session gives up when it has used them all.
"""
COMMAND_PATIENCE_SECONDS: Final = 10.0
"""How long a command keeps retrying a request that a reverse proxy answered with `Retry-After`."""
_WORTH_WAITING: Final = frozenset({"busy", "object-unreadable", "storage-unavailable"})
"""The codes of a node's refusals that usually pass, so that a transfer waits for them as for a dropped connection."""
MAX_ANSWER_BYTES: Final = 64 * 2**20
MAX_LINE_BYTES: Final = 2**16
"""Longest line accepted in a streaming response."""
GOT_BYTES: Final = 40
"""Number of bytes of an unexpected response body that an error message quotes."""
LOCATION_CHARACTERS: Final = 200
"""How much of a redirect's target URL is quoted in the error."""
STATUS_PATH: Final = "/v1/status"
OCTETS: Final = "application/octet-stream"
_READING_POSTS: Final = ("/detect", "/download", "/evidence", "/look-ups", "/byBinding", "/byContent")
"""The endings of the POST routes that change nothing."""
_ADMIN_PATHS: Final = ("/v1/peers", "/v1/bans")
"""The routes that manage peers. They store no user's data, and their token may not be allowed to read the status."""

_OK, _UNAUTHORIZED, _NOT_FOUND, _TOO_MANY, _UNAVAILABLE = 200, 401, 404, 429, 503
_PROXY_CODES: Final = {
    408: "request-timeout",
    413: "proxy-oversized",
    _TOO_MANY: "proxy-busy",
    **dict.fromkeys((502, _UNAVAILABLE, 504), "bad-gateway"),
}
"""The error code for each HTTP status that a reverse proxy may send instead of the node's response."""


class NodeRefused(RefusedError):
    """The node rejected the request. `code` is the reason, such as `bad-sequence`."""

    code: str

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
        super().__init__(message, advice="the node is starting, stopping or busy; try again")
        self.retry_after_seconds = retry_after_seconds


class ProxyBusy(NodeBusy):
    """A reverse proxy in front of the node refused the request for now, because of a rate limit or an outage."""

    names_node = True


class NotANode(UnreachableError, AnswerError):
    """A server that is not a node, such as a reverse proxy, redirected or refused the request."""

    names_node = True

    def __init__(self, request: str, *, status: int, advice: str) -> None:
        """Describe the failure. `request` is text with the HTTP method and the URL of the request."""
        message = f"{request} was answered with status {status} by a server that is not a facechain node"
        ClientError.__init__(self, message, advice=advice)
        self.status = status
        self.code = _PROXY_CODES.get(status, "proxy-refused" if 300 <= status < 500 else "not-a-node")


@dataclass(slots=True)
class Credentials:
    """The token that a session and all its views send."""

    token: str | None
    is_for_writes: bool = False
    """Whether the token is another node's secret, which reads must not carry."""
    source: Callable[[], Credentials] | None = None
    """Reads the token's file again. None if the caller gave the token."""

    def read_again(self) -> None:
        if self.source is not None:
            with suppress(OSError, ValueError):  # the file is being replaced
                current = self.source()
                self.token, self.is_for_writes = current.token, current.is_for_writes


class NodeSession:
    """An HTTP session with one node, used with `async with`. Tasks may share it and may be cancelled."""

    _drop_delays_seconds: tuple[float, ...] = ()
    _deadline: float | None = None
    _silence: SilenceLimit | None = None

    def __init__(
        self,
        api: str,
        *,
        token: str | None = None,
        request_seconds: float | None = None,
        patience_seconds: float = 0.0,
        proxy_patience_seconds: float = 0.0,
    ) -> None:
        """Set up requests to the node whose base URL is `api`. Raise UsageError if the URL is invalid.

        By default, a request fails if it stalls for a minute. If `request_seconds` is given, the request
        fails when its total duration exceeds that instead.

        A busy node answers with a `Retry-After` header, and the request is then retried for up to
        `patience_seconds`. If that answer comes from a reverse proxy instead, the limit is the larger of
        `patience_seconds` and `proxy_patience_seconds`.
        """
        self._url = base_url(api)
        self.api = without_credentials(self._url)
        """The base URL without credentials, which is safe to print."""
        if token is not None and not (token := token.strip()).isprintable():
            raise UsageError("the token contains a control character")
        self._credentials = Credentials(token)
        self._request_seconds = request_seconds
        self._patience_seconds = patience_seconds
        self._proxy_patience_seconds = max(patience_seconds, proxy_patience_seconds)
        self._transport: HttpTransport | None = None
        self._line = LineState(RequestSize(FIRST_UPLOAD_BYTES, least=UPLOAD_BYTES_MIN, most=UPLOAD_BYTES_MAX))

    async def __aenter__(self) -> Self:
        from .transport import HttpTransport

        self._transport = HttpTransport(self._url, connect_seconds=CONNECT_SECONDS)
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._transport is not None:
            await self._transport.close()

    def persistent(self) -> Self:
        """Return a view of this open session that retries a request after a dropped or stalled connection.

        Use it only for requests that are safe to send twice.
        """
        view = copy(self)
        view._drop_delays_seconds = DROP_DELAYS_SECONDS  # noqa: SLF001 - a copy of this object
        return view

    def persistent_for(self, seconds: float) -> Self:
        """Return a `persistent` view that waits less than `seconds` in total between the retries of one request.

        Its requests also stop waiting once the node has been silent for `seconds`, or for 10 seconds if that is longer.
        A view that is made from such a view shares that limit.
        """
        view, count = self.persistent(), sum(total < seconds for total in accumulate(DROP_DELAYS_SECONDS))
        view._drop_delays_seconds = DROP_DELAYS_SECONDS[:count]  # noqa: SLF001 - a copy of this object
        view._silence = self._silence or SilenceLimit(seconds)  # noqa: SLF001 - a copy of this object
        return view

    def until(self, deadline: float) -> Self:
        """Return a view of this open session for a wait that ends at `deadline`, by the event loop's clock.

        Its `get` is repeated while the node is away, as during a restart, and does not outlast the deadline by much.
        """
        view = copy(self)
        view._drop_delays_seconds, view._deadline = (), deadline  # noqa: SLF001 - a copy of this object
        return view

    def retries(self) -> Retries:
        """Return a new retry budget for one transfer. Only a persistent session allows retries."""
        return Retries(self._line, self._drop_delays_seconds, self._silence)

    @property
    def upload_size(self) -> RequestSize:
        """The number of bytes to send in one upload request. It adapts to the speed of the connection."""
        return self._line.upload_size

    async def check_version(self) -> None:
        """Raise a ClientError if the node is too old for this client. This precedes every signature and upload."""
        if not self._line.is_supported:
            version = self._note_version(await self.get(STATUS_PATH))
            if not self._line.is_supported:
                raise NodeTooOld(self.api, version)

    def _note_version(self, status: object) -> object:
        """Remember whether the node that sent this status is supported, and return its version."""
        version = Fields.of("status", status).content.get("version")
        self._line.is_supported = is_supported(version)
        return version

    async def _blame_version(self) -> None:
        """Raise NodeTooOld if the node is too old, and may therefore lack a route or ignore a parameter."""
        try:
            await self.check_version()
        except NodeTooOld:
            raise
        except ClientError:  # a node that only checks images has no status
            return

    async def get(self, path: str, query: Mapping[str, str] | None = None) -> Any:
        """Send a GET request and return the parsed JSON response. Raise a ClientError on failure."""
        if self._deadline is None:
            return await self._request("GET", path, query=query)
        clock = asyncio.get_running_loop().time
        while True:
            try:
                async with asyncio.timeout_at(max(self._deadline, clock()) + LAST_ANSWER_SECONDS):
                    return await self._request("GET", path, query=query)
            except TimeoutError as error:
                raise unreachable(self.api, error, was_reached=self._line.was_reached) from None
            except UnreachableError as error:
                is_outage = is_line_failure(error) or isinstance(error, NodeBusy)
                if not is_outage or clock() + RETRY_SECONDS_MIN > self._deadline:
                    raise
            await asyncio.sleep(RETRY_SECONDS_MIN)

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
    ) -> AsyncGenerator[str]:
        """Yield the lines of a streaming response. Raise UnreachableError if it is interrupted or stalls."""
        rest = b""
        with self._connection_errors():
            async with AsyncExitStack() as stack:
                # The caller may resume this generator from different tasks, so no timeout may span a `yield`.
                async with asyncio.timeout(silence_seconds):
                    self._credentials.read_again()  # a stream reconnects after a restart, which may bring a new token
                    answer = await stack.enter_async_context(
                        self._send("GET", path, media, query=query, is_stream=True)
                    )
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
        download: Download | None = None,
        is_repeated: bool = True,
    ) -> Any:
        """Send a request, and return the parsed JSON, or the raw body if `octets` is true.

        The request is retried after a response with `Retry-After`. A persistent session also retries it after
        a connection failure. A caller that handles such failures itself sets `is_repeated` to False. Any
        session, persistent or not, resumes an interrupted GET that has made progress, and repeats a request
        that changes nothing once if its connection closes, as a kept one may at any time.
        """
        if not (is_read(method, path) or path.startswith(_ADMIN_PATHS)):
            await self.check_version()
        media, request = OCTETS if octets else "application/json", f"{method} {self.api}{path}"
        clock, download = asyncio.get_running_loop().time, download or Download()
        started, retries = clock(), self.retries()
        send = partial(self._send, method, path, media, query=query, body=body, content_type=content_type)
        # aiohttp repeats the other methods itself. The routes that list missing files need the token for writes.
        has_spare_try = method == "POST" and path.endswith((*_READING_POSTS, "/missing"))
        while True:
            token = self._credentials.token
            try:
                content = await self._exchange(request, send, download)
                return content if octets else read_answer(request, _OK, {}, content)
            except ClientError as error:
                if error.code == "no-such-path" and path != STATUS_PATH:
                    await self._blame_version()
                if method == "GET" and self._request_seconds is None and download.has_advanced():
                    retries = Retries(self._line, DROP_DELAYS_SECONDS)
                if has_spare_try and error.code == "connection-dropped" and not download.content:
                    has_spare_try = False
                    continue
                if self._has_new_token(error, token):
                    continue
                if error.code == "proxy-bypassed" or await self._waited_as_told(error, clock() - started):
                    continue
                if not is_repeated:
                    raise
                await retries.pause_or_raise(error)
                started = clock()

    async def _exchange(
        self, request: str, send: Callable[..., AbstractAsyncContextManager[HttpResponse]], download: Download
    ) -> bytes:
        """Send a request once, and return the whole body of its successful response."""
        limit, stall_seconds = asyncio.timeout(self._request_seconds), self._stall_seconds
        with self._connection_errors():
            try:
                async with limit, send(more=download.range_headers(), stall_seconds=stall_seconds) as answer:
                    if self._silence is not None:
                        self._silence.on_answer()
                    await self._check(answer, request)
                    download.on_response(answer.status, answer.headers)
                    return await _read(request, answer, download.content, self._stall_seconds)
            except OSError as error:
                if limit.expired():
                    raise CallerTimeout from None
                if isinstance(error, Stalled) and self._silence is not None:
                    self._silence.on_stall(stall_seconds or 0.0)
                raise

    def _has_new_token(self, error: ClientError, sent: str | None) -> bool:
        """Return whether the node has refused the token that was `sent`, and its file now has another one."""
        if error.code not in {TOKEN_CODE, ADMIN_CODE}:
            return False
        self._credentials.read_again()
        return self._credentials.token != sent

    @property
    def _stall_seconds(self) -> float | None:
        if self._request_seconds is not None:
            return None
        return (
            REQUEST_SECONDS if self._silence is None else min(REQUEST_SECONDS, self._silence.stall_seconds())
        )

    async def _waited_as_told(self, error: ClientError, waited_seconds: float) -> bool:
        """Sleep for the time that the error's `Retry-After` asks for, and return True.

        Return False at once if there is no such time, or if waiting would exceed the session's patience
        limit.
        """
        if not isinstance(error, NodeBusy | NodeRefused) or error.retry_after_seconds is None:
            return False
        seconds = max(error.retry_after_seconds, RETRY_SECONDS_MIN)
        if waited_seconds + seconds > self._patience_for(error):
            return False
        await asyncio.sleep(seconds)
        return True

    def _patience_for(self, error: ClientError) -> float:
        """Return for how many seconds a request that was refused with `Retry-After` is repeated.

        A transfer waits longer than other requests, unless the caller has chosen less patience than a command has.
        """
        if isinstance(error, ProxyBusy):
            return self._proxy_patience_seconds
        if error.code in _WORTH_WAITING and self._proxy_patience_seconds >= COMMAND_PATIENCE_SECONDS:
            return max(self._patience_seconds, sum(self._drop_delays_seconds))
        return self._patience_seconds

    async def events(self) -> AsyncGenerator[tuple[str, Any]]:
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
        more: Mapping[str, str] | None = None,
        stall_seconds: float | None = None,
        is_stream: bool = False,
    ) -> AbstractAsyncContextManager[HttpResponse]:
        if self._transport is None:
            raise RuntimeError("the client is not open; use it in an `async with` block")
        headers = {"Accept": media, **(more or {})}
        if content_type is not None:
            headers["Content-Type"] = content_type
        if (token := self._credentials.token) and not (
            self._credentials.is_for_writes and is_read(method, path)
        ):
            headers["Authorization"] = f"Bearer {token}"
        return self._transport.ask(
            method,
            path,
            headers=headers,
            query=query,
            body=body,
            stall_seconds=stall_seconds,
            is_stream=is_stream,
        )

    async def _check(self, answer: HttpResponse, request: str) -> None:
        """Raise the matching ClientError unless the response has a 2xx status, and note whether the node sent it.

        A proxy that inspects TLS sends its own error pages inside the tunnel. So if the first answer through the user's
        proxy is not the node's, the node is tried directly.
        """
        self._line.was_reached, error = True, None
        if not _is_success(answer.status):
            content = await _read(request, answer, bytearray(), self._stall_seconds)
            error = _response_error(request, answer.status, answer.headers, content)
        is_page = answer.headers.get("Content-Type", "").startswith("text/html")
        if not (is_page or isinstance(error, NotANode | ProxyBusy)):
            self._line.has_answered = True
        elif answer.is_proxied and not self._line.has_answered and self._transport is not None:
            if await self._transport.bypass_proxy():
                raise ProxyBypassed("the proxy in HTTPS_PROXY answered in its place")
            if error is not None:
                error.message += "; that may be the proxy in HTTPS_PROXY, and a direct connection failed too"
        if error is not None:
            if (
                answer.status == _UNAUTHORIZED
                and self._credentials.is_for_writes
                and error.code != ADMIN_CODE
            ):
                error.advice = (
                    f"set {TOKEN_VARIABLE} to that node's token; for reads, the data directory's token is "
                    "only sent to its own node"
                )
            raise error

    @contextmanager
    def _connection_errors(self) -> Iterator[None]:
        """Convert socket errors, timeouts and HTTP protocol errors to UnreachableError."""
        try:
            yield
        except OSError as error:
            raise unreachable(self.api, error, was_reached=self._line.was_reached) from error


def use_token_file(session: NodeSession, source: Callable[[], Credentials]) -> None:
    """Make a session send the token that `source` reads, and read it again when the node refuses it."""
    session._credentials = replace(source(), source=source)  # noqa: SLF001 - this module's own class


def is_read(method: str, path: str) -> bool:
    """Return whether a request changes nothing on the node."""
    return method in {"GET", "HEAD"} or (method == "POST" and path.endswith(_READING_POSTS))


async def _read(url: str, answer: HttpResponse, content: bytearray, stall_seconds: float | None) -> bytes:
    """Read a response's body into `content`, which keeps the received bytes if the connection breaks."""
    async with stall_limit(stall_seconds, lambda: len(content)):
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


async def split_events(lines: AsyncGenerator[str]) -> AsyncGenerator[tuple[str, str]]:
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
        return bounded_json.parse_json(content)
    except ValueError, RecursionError:
        return None


def _response_error(request: str, status: int, headers: Mapping[str, str], content: bytes) -> ClientError:
    """Return the ClientError for a response whose status is not 2xx."""
    value = _parse_json(content)
    error = value.get("error") if isinstance(value, dict) else None
    if not isinstance(error, dict):
        return _proxy_error(request, status, headers)
    code = str(error.get("code"))
    found = _node_error(status, code, str(error.get("message")), _retry_after(status, headers))
    found.code = code
    return found


def _node_error(status: int, code: str, message: str, seconds: float | None) -> ClientError:
    """Return the error for a node's refusal. `seconds` is its `Retry-After`."""
    message = message.removeprefix(f"{code}: ")  # some messages begin with their code
    if status == _UNAUTHORIZED:
        what = (
            f"admin token in {ADMIN_TOKEN_VARIABLE}" if code == ADMIN_CODE else f"token in {TOKEN_VARIABLE}"
        )
        cause = message.partition(";")[0]  # the rest is for programs that send headers
        return RefusedError(
            f"{code}: {cause}", advice=f"provide the node's {what}, or specify its data directory"
        )
    if status == _NOT_FOUND:
        return NotFoundError(f"{code}: {message}")
    if status == _UNAVAILABLE:
        busy = NodeBusy(f"{code}: {message}", retry_after_seconds=seconds)
        if code in {"storage-unavailable", "object-unreadable"}:  # the message says what to do
            busy.advice = None
        return busy
    return NodeRefused(code, message, retry_after_seconds=seconds)


def _proxy_error(request: str, status: int, headers: Mapping[str, str]) -> UnreachableError:
    """Return the error for a failure response that did not come from a node, such as one from a reverse proxy."""
    if (code := _PROXY_CODES.get(status)) in {"proxy-busy", "bad-gateway"}:
        message = f"{request}: a server in front of the node responded with status {status}"
        busy = ProxyBusy(message, retry_after_seconds=_retry_after(status, headers))
        busy.code = code
        return busy
    advice = "check the address, and the configuration of any reverse proxy in front of the node"
    if code == "proxy-oversized":
        advice = (
            "the request is too large for a proxy in front of the node; raise the proxy's size limit, which is "
            "client_max_body_size in nginx and LimitRequestBody in Apache"
        )
    elif 300 <= status < 400 and "Location" in headers:
        target = without_credentials(headers["Location"])[:LOCATION_CHARACTERS]
        advice = f"redirects are not followed; if you trust {target!r}, use the node's address there"
    return NotANode(request, status=status, advice=Step(advice, kind=StepKind.CHANGES_NODE))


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
                sent = parsedate_tz(headers.get("Date", ""))  # by the same clock, whereas ours may be wrong
                return max(0.0, mktime_tz(date) - (time.time() if sent is None else mktime_tz(sent)))
    return 1.0 if status == _TOO_MANY else None
