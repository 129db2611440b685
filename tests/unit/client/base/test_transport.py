"""Requests queue for a bounded number of connections, and a wait ends on time."""

import asyncio
from contextlib import AsyncExitStack, aclosing

import pytest
from aiohttp import web

from facechain.client import AsyncNodeClient, NodeApi, UnreachableError
from facechain.client.base import node_requests, retries, transport
from support.chain import SUBMITTER
from support.pictures import make_picture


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
        assert set(await api.get("/")) == {"Host", "Accept", "User-Agent"}


async def test_wait_gives_up_on_a_frozen_node(serve, monkeypatch):
    monkeypatch.setattr(node_requests, "LAST_ANSWER_SECONDS", 0)
    monkeypatch.setattr(node_requests, "REQUEST_SECONDS", 10**6)

    async def handler(request):
        await asyncio.Event().wait()

    async with NodeApi(await serve(handler)) as api:
        with pytest.raises(UnreachableError, match="timed out"):
            await api.wait(bytes(32), confirmations=1, timeout_seconds=0)


@pytest.fixture
def short_silence(monkeypatch):
    monkeypatch.setattr(retries, "SILENCE_SECONDS_MIN", 0.5)
    monkeypatch.setattr(retries, "LAST_STALL_SECONDS", 0.1)


@pytest.mark.usefixtures("short_silence")
async def test_submit_gives_up_on_a_frozen_node_and_keeps_the_draft(serve, monkeypatch, tmp_path):
    monkeypatch.setattr(node_requests, "REQUEST_SECONDS", 10**6)
    (path := tmp_path / "face.png").write_bytes(make_picture(1).data)

    async def handler(request):
        await asyncio.Event().wait()

    async with AsyncNodeClient(await serve(handler), data_dir=tmp_path / "data") as node:
        with pytest.raises(UnreachableError, match="timed out") as raised:
            await node.submit([path], key=SUBMITTER, wait=1, timeout_seconds=0)
    assert raised.value.is_batch_kept


@pytest.mark.usefixtures("short_silence")
async def test_requests_share_one_timeout_until_the_node_answers_again(serve, monkeypatch):
    monkeypatch.setattr(retries, "LAST_STALL_SECONDS", 0.4)
    limits, ask = [], transport.HttpTransport.ask

    def recording(*arguments, **keywords):
        limits.append(keywords["stall_seconds"])
        return ask(*arguments, **keywords | ({} if "/frozen" in arguments else {"stall_seconds": None}))

    async def handler(request):
        return await asyncio.Event().wait() if request.path == "/frozen" else web.json_response({})

    monkeypatch.setattr(transport.HttpTransport, "ask", recording)
    async with NodeApi(await serve(handler)) as api:
        await api.get("/")
        view = api.persistent_for(0.5)
        with pytest.raises(UnreachableError):
            await view.get("/frozen")
        await view.persistent_for(0.5).get("/")
        await view.get("/")
    assert limits == [node_requests.REQUEST_SECONDS, 0.5, 0.4, 0.5]


async def test_stalled_request_is_repeated_within_the_timeout(serve, monkeypatch):
    stalls = iter([False, True])

    async def handler(request):
        return await asyncio.Event().wait() if next(stalls, False) else web.json_response({})

    async with NodeApi(await serve(handler)) as api:
        view = api.persistent_for(300)
        await view.get("/")
        monkeypatch.setattr(node_requests, "REQUEST_SECONDS", 0.5)
        assert await view.get("/") == {}


@pytest.mark.slow
async def test_steady_transfer_and_the_queue_behind_it_outlast_the_timeout(serve, monkeypatch):
    monkeypatch.setattr(retries, "SILENCE_SECONDS_MIN", 3)
    monkeypatch.setattr(transport, "CONNECTIONS_MAX", 1)
    pieces = iter(range(70))

    async def handler(request):
        response = web.StreamResponse()
        await response.prepare(request)
        for _ in pieces:
            await response.write(b" " * 2**12)
            await asyncio.sleep(0.05)
        await response.write(b"{}")
        return response

    async with NodeApi(await serve(handler)) as api:
        view = api.persistent_for(0)
        assert await asyncio.gather(*(view.call("POST", "/look-ups") for _ in range(2))) == [{}, {}]


async def test_late_answer_is_awaited_even_with_no_timeout(serve):
    async def handler(request):
        await asyncio.sleep(0.2)
        return web.json_response({})

    async with NodeApi(await serve(handler)) as api:
        assert await api.persistent_for(0).get("/") == {}
