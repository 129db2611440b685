"""The API with its default settings answers ordinary requests, and refuses those that are too large or too slow."""

import asyncio
import io
from contextlib import ExitStack, suppress

import pytest

from facechain.node.api.base.events import EventHub, TooManyListeners
from support.api import TOKEN, serve

HEAD = b"HEAD /v1/status HTTP/1.1\r\nHost: localhost\r\n"


@pytest.fixture
async def ask(clock):
    """A function that writes to one connection, and returns the next status code, or None if the API has closed it."""

    async def write_and_read(data):
        with suppress(ConnectionError, asyncio.IncompleteReadError):
            writer.write(data)
            return int((await reader.readuntil(b"\r\n\r\n")).split()[1])
        return None

    async with serve() as served:
        clock.stop()
        reader, writer = await asyncio.open_connection("127.0.0.1", served.server.port)
        yield write_and_read
        clock.resume()
        writer.close()


REQUESTS = {
    "http-line": (4_000, 4_097, lambda size: HEAD.replace(b"status", b"status?" + b"&" * size)),
    "http-field": (4_000, 4_097, lambda size: HEAD + b"X: " + b"a" * size + b"\r\n"),
    "http-headers": (60, 65, lambda count: HEAD + b"X: a\r\n" * count),
}


@pytest.mark.parametrize("name", REQUESTS)
async def test_head_of_a_request_is_limited(ask, name):
    allowed, excessive, head = REQUESTS[name]
    assert await ask(head(allowed) + b"\r\n") == 200
    assert await ask(head(excessive) + b"\r\n") == 400


async def test_idle_connection_is_closed_after_twenty_seconds(ask, clock):
    assert await ask(HEAD + b"\r\n") == 200
    await clock.advance(15)
    assert await ask(HEAD + b"\r\n") == 200
    await clock.advance(25)
    assert await ask(HEAD + b"\r\n") is None


@pytest.mark.parametrize("seconds, status", [(25, 400), (35, 408)])
async def test_body_must_arrive_within_thirty_seconds(ask, clock, seconds, status):
    """The body is not a statement, so 400 means that the API has read it."""
    head = (
        "POST /v1/statements HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/octet-stream\r\n"
        f"Authorization: Bearer {TOKEN}\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n"
    )
    assert await ask(head.encode()) == 100
    await clock.advance(seconds)
    assert await ask(b"a") == status


@pytest.mark.parametrize("size, is_too_large", [((24 << 20) - 1, False), ((24 << 20) + 1, True)])
async def test_body_is_limited_to_24_mib(size, is_too_large):
    async with serve() as served:
        _, problem, _ = await served.post(io.BytesIO(bytes(size)))
    assert ("the request body is larger" in str(problem)) == is_too_large


def test_visitors_get_128_event_streams():
    events = EventHub()
    with ExitStack() as streams:
        for _ in range(128):
            streams.enter_context(events.subscribe())
        with pytest.raises(TooManyListeners):
            streams.enter_context(events.subscribe())


async def test_write_needs_the_token():
    async with serve() as served:
        statuses = [(await served.post(b"a", token=token))[0] for token in (None, "0" * 64, TOKEN)]
    assert statuses == [401, 401, 400]
