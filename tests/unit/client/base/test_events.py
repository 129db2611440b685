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
    RefusedError,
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


def tip(height: int, name: int | None = None) -> bytes:
    data = {
        "height": height,
        "hash": f"{name or height:064x}",
        "time_ms": 0,
        "statements": 0,
        "disconnected": 0,
    }
    return f"event: tip\ndata: {json.dumps(data)}\n\n".encode()


def block(height: int, name: int, parent: int) -> dict:
    hashes = {"hash": f"{name:064x}", "previous": f"{parent:064x}", "statements": [{"id": f"{name:064x}"}]}
    return {"height": height, "time_ms": 0, "pruned": False, **hashes}


def connections(*each: bytes | int, chain: dict[int, dict] | None = None) -> Handler:
    """Say one of these on each connection, or answer with a status; fall silent on the last.

    What does not end with a line breaks off. `chain` has the blocks by height.
    """
    chain = {height: block(height, height, height - 1) for height in range(1, 9)} if chain is None else chain
    left = list(each)

    async def handler(request: web.Request) -> web.StreamResponse:
        if request.path.startswith("/v1/blocks/"):
            name = request.url.name
            found = (
                chain.get(int(name))
                if len(name) < 64
                else block(int(name, 16), int(name, 16), int(name, 16) - 1)
            )
            return web.json_response(found or {"error": {}}, status=200 if found else 404)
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


async def test_reconnecting_reports_no_tip_twice(serve: Serve) -> None:
    said = (tip(1) + tip(2), 503, tip(2)[:30], tip(2) + b": still here\n\n" + tip(3))
    async with (
        AsyncNodeClient(await serve(connections(*said))) as node,
        aclosing(node.events()) as stream,
    ):
        found = await first(stream, 5)
    assert [event.height for event in found if isinstance(event, TipEvent)] == [1, 2, 3]


async def test_blocks_and_statements_of_an_outage_are_reported(serve: Serve) -> None:
    async with (
        AsyncNodeClient(await serve(connections(tip(1), tip(3)))) as node,
        aclosing(node.events()) as stream,
    ):
        found = await first(stream, 5)
    assert [(event.kind, event.height) for event in found] == [
        ("tip", 1), ("tip", 2), ("receipt", 2), ("tip", 3), ("receipt", 3)
    ]  # fmt: skip


@pytest.mark.parametrize(
    "new_blocks, height, disconnected",
    [
        ({2: block(2, 22, 1), 3: block(3, 33, 22), 4: block(4, 44, 33)}, 2, 2),
        ({3: block(3, 33, 2)}, 3, 1),
        ({}, 2, 1),
    ],
    ids=["longer", "same height", "shorter"],
)
async def test_reorganisation_during_an_outage_is_reported(
    new_blocks, height, disconnected, serve: Serve
) -> None:
    chain = {height: block(height, height, height - 1) for height in (1, 2, 3)}
    after = {1: chain[1], 2: chain[2]} | new_blocks
    address = await serve(
        connections(tip(3), tip(max(after), int(after[max(after)]["hash"], 16)), chain=chain)
    )
    async with AsyncNodeClient(address) as node, aclosing(node.events(from_height=1)) as stream:
        await first(stream, 6)
        chain.clear()
        chain.update(after)
        event = await anext(stream)
    assert event.height == height
    assert event.hash.hex() == after[height]["hash"]
    assert event.disconnected == disconnected


async def test_fork_below_the_first_tip_reports_every_new_block(serve: Serve) -> None:
    chain = {1: block(1, 1, 0), 2: block(2, 12, 1), 3: block(3, 13, 12)}
    address = await serve(connections(tip(3), tip(3, 13), chain=chain))
    async with AsyncNodeClient(address) as node, aclosing(node.events()) as stream:
        events = await first(stream, 5)
    assert [(event.kind, event.height) for event in events[1:]] == [
        (kind, height) for height in (2, 3) for kind in ("tip", "receipt")
    ]
    assert events[1].disconnected == 2


async def test_fork_below_the_start_height_reports_every_new_block(serve: Serve) -> None:
    chain = {height: block(height, height, height - 1) for height in (1, 2)}
    stream_of = connections(tip(2), tip(3, 13), chain=chain)

    async def reorganise_between_connections(request: web.Request) -> web.StreamResponse:
        response = await stream_of(request)
        if request.path == "/v1/blocks/2":
            chain.update({2: block(2, 12, 1), 3: block(3, 13, 12)})
        return response

    address = await serve(reorganise_between_connections)
    async with AsyncNodeClient(address) as node, aclosing(node.events(from_height=3)) as stream:
        event = await anext(stream)
    assert event.height == 2
    assert event.disconnected == 1


async def test_pruned_block_is_an_error(serve: Serve) -> None:
    address = await serve(connections(tip(2), chain={1: block(1, 1, 0) | {"pruned": True}}))
    async with AsyncNodeClient(address) as node, aclosing(node.events(from_height=1)) as stream:
        with pytest.raises(RefusedError, match="pruned block 1"):
            await anext(stream)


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
    async with (
        AsyncNodeClient(image_node.url) as node,
        aclosing(node.events(from_height=0, statement=found[-1].id.hex())) as stream,
    ):
        replayed = await first(stream, found[-1].height + 2)
    assert [event.height for event in replayed[:-1]] == list(range(found[-1].height + 1))
    assert replayed[-1] == found[-1]
