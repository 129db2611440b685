"""Events over connections that break, and those of a real node."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import aclosing

import pytest
from aiohttp import web

from facechain.client import (
    AsyncNodeClient,
    CheckFailedError,
    Event,
    NodeBusy,
    ReceiptEvent,
    TipEvent,
    UnreachableError,
)
from facechain.client.base import events
from support.api_thread import ApiThread
from support.chain import SUBMITTER
from support.pictures import make_picture
from support.ports import free_ports
from support.web import Handler, Serve


@pytest.fixture(autouse=True)
def _at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(events, "PAUSE_SECONDS", 0.001)


def tip(height: int) -> bytes:
    data = {"height": height, "hash": f"{height:064x}", "time_ms": 0, "statements": 0, "disconnected": 0}
    return f"event: tip\ndata: {json.dumps(data)}\n\n".encode()


def connections(*each: bytes | int) -> Handler:
    """Say one of these on each connection, or answer with a status; fall silent on the last.

    What does not end with a line breaks off.
    """
    left = list(each)

    async def handler(request: web.Request) -> web.StreamResponse:
        content = left.pop(0)
        if isinstance(content, int):
            body = {"error": {"code": "too-many-listeners", "message": "come again"}}
            return web.json_response(body, status=content, headers={"Retry-After": "0"})
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(content)
        if not left:
            await asyncio.Event().wait()
        if not content.endswith(b"\n"):
            assert request.transport is not None
            request.transport.abort()
        return response

    return handler


async def first(stream: AsyncIterator[Event], count: int) -> list[Event]:
    return [await anext(stream) for _ in range(count)]


async def test_a_broken_connection_is_made_again_and_tells_no_tip_twice(serve: Serve) -> None:
    said = (tip(1) + tip(2), 503, tip(2)[:30], tip(2) + b": still here\n\n" + tip(3))
    async with (
        AsyncNodeClient(await serve(connections(*said))) as node,
        aclosing(node.events()) as stream,
    ):
        found = await first(stream, 3)
    assert [event.height for event in found if isinstance(event, TipEvent)] == [1, 2, 3]


async def test_a_kind_that_is_not_known_is_handed_on(serve: Serve) -> None:
    said = b'event: wonder\r\ndata: {"of":\r\ndata: 7}\r\n\r\n'
    async with AsyncNodeClient(await serve(connections(said))) as node, aclosing(node.events()) as stream:
        assert await first(stream, 1) == [Event(kind="wonder", content={"of": 7})]


@pytest.mark.parametrize("said", [b"event: tip\ndata: [\n\n", b"event: tip\ndata: {}\n\n", b"x" * 2**20])
async def test_what_is_no_event_is_refused(said: bytes, serve: Serve) -> None:
    async with AsyncNodeClient(await serve(connections(said))) as node, aclosing(node.events()) as stream:
        with pytest.raises(CheckFailedError):
            await anext(stream)


async def test_who_has_no_patience_is_told_that_the_node_went(serve: Serve) -> None:
    async with AsyncNodeClient(f"127.0.0.1:{free_ports(1)[0]}") as node:
        with pytest.raises(UnreachableError):
            await anext(node.events())
    async with AsyncNodeClient(await serve(connections(tip(1), 503, 503)), patience_seconds=0) as node:
        stream = node.events()
        await anext(stream)
        with pytest.raises(NodeBusy):
            await anext(stream)


async def test_streams_that_end_without_an_event_use_up_the_patience(serve: Serve) -> None:
    address = await serve(connections(tip(1), b"\n", b"\n"))
    async with AsyncNodeClient(address, patience_seconds=0) as node, aclosing(node.events()) as stream:
        await anext(stream)
        with pytest.raises(UnreachableError, match="without sending an event"):
            await anext(stream)


async def test_a_node_tells_of_blocks_and_receipts(image_node: ApiThread) -> None:
    async with (
        AsyncNodeClient(image_node.url, token=image_node.token) as node,
        aclosing(node.events()) as stream,
    ):
        assert [event.kind for event in await first(stream, 1)] == ["tip"]
        receipt = await node.submit([make_picture(1).data], key=SUBMITTER)
        found = await first(stream, 1)
        while not isinstance(found[-1], ReceiptEvent) or found[-1].receipt != "sealed":
            found += await first(stream, 1)
    assert found[-1].id == receipt.parts[0].id
    assert "tip" in {event.kind for event in found}
