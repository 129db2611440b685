"""Requests queue for a bounded number of connections, and a wait ends on time."""

import asyncio
from contextlib import AsyncExitStack, aclosing

import pytest
from aiohttp import web

from facechain.client import NodeApi, UnreachableError
from facechain.client.base import node_requests, transport


async def test_requests_share_a_bounded_number_of_connections(serve, monkeypatch):
    monkeypatch.setattr(transport, "CONNECTIONS_MAX", 3)
    ports = set()

    async def handler(request):
        ports.add(request.transport.get_extra_info("peername")[1])
        return web.json_response({})

    async with NodeApi(await serve(handler)) as api:
        await asyncio.gather(*(api.get("/") for _ in range(40)))
    assert len(ports) == 3


async def test_event_streams_take_no_turn(serve, monkeypatch):
    monkeypatch.setattr(transport, "CONNECTIONS_MAX", 1)

    async def handler(request):
        if request.path != "/v1/events":
            return web.json_response({"answered": True})
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"event: tip\ndata: {}\n\n")
        return await asyncio.Event().wait()

    async with NodeApi(await serve(handler)) as api, AsyncExitStack() as stack:
        for _ in range(2):
            await anext(await stack.enter_async_context(aclosing(api.events())))
        assert await api.get("/") == {"answered": True}


async def test_no_cookie_is_kept_and_no_compression_is_requested(serve):
    async def handler(request):
        return web.json_response(dict(request.headers), headers={"Set-Cookie": "visitor=1"})

    async with NodeApi((await serve(handler)).replace("127.0.0.1", "localhost")) as api:
        await api.get("/")
        assert set(await api.get("/")) == {"Host", "Accept"}


async def test_wait_gives_up_on_a_frozen_node(serve, monkeypatch):
    monkeypatch.setattr(node_requests, "LAST_ANSWER_SECONDS", 0)
    monkeypatch.setattr(node_requests, "REQUEST_SECONDS", 10**6)

    async def handler(request):
        await asyncio.Event().wait()

    async with NodeApi(await serve(handler)) as api:
        with pytest.raises(UnreachableError, match="timed out"):
            await api.wait(bytes(32), confirmations=1, timeout_seconds=0)
