"""Connections to a server: kept, closed by the other side, over TLS, through addresses as people write them."""

import asyncio
import base64
import ssl
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from facechain.client.base.connection_errors import _reason
from facechain.client.base.errors import UnreachableError
from facechain.client.base.low_level_client import NodeApi
from facechain.client.base.node_requests import CONNECT_SECONDS
from facechain.node.wire.tls import open_identity, server_context
from support.web import Serve


async def told(request: web.Request) -> web.Response:
    """Say what came, and from which connection."""
    assert request.transport is not None
    return web.json_response(
        {
            "from": request.transport.get_extra_info("peername")[1],
            "path": request.raw_path,
            "host": request.headers["Host"],
            "access": request.headers.get("Authorization"),
            "body": (await request.read()).decode(),
        }
    )


async def test_requests_share_a_connection_and_those_at_one_time_do_not(serve: Serve) -> None:
    async with NodeApi(await serve(told)) as client:
        first = await client.get("/a", {"peer": "[::1]:80", "name": "ä &"})
        second = await client.call("POST", "/v1/look-ups", content={"x": 1})
        both = await asyncio.gather(client.get("/c"), client.get("/d"))
    assert first["path"] == "/a?peer=%5B%3A%3A1%5D%3A80&name=%C3%A4+%26"
    assert (second["from"], second["body"]) == (first["from"], '{"x": 1}')
    assert len({answer["from"] for answer in both}) == 2


async def test_a_pause_of_this_process_is_not_taken_for_a_node_that_does_not_answer(
    serve, monkeypatch
) -> None:
    loop = asyncio.get_running_loop()
    real_time = loop.time
    async with NodeApi(await serve(told)) as client:
        loop.call_soon(monkeypatch.setattr, loop, "time", lambda: real_time() + 2 * CONNECT_SECONDS)
        assert (await client.get("/a"))["path"] == "/a"


async def test_a_connection_that_the_server_closed_is_replaced(serve: Serve) -> None:
    async def once(request: web.Request) -> web.StreamResponse:
        answer = await told(request)
        await answer.prepare(request)
        await answer.write_eof()
        assert request.transport is not None
        request.transport.close()  # without a word in the headers
        return answer

    async with NodeApi(await serve(once)) as client:
        seen = [await client.get("/") for _ in range(3)]
    assert len({answer["from"] for answer in seen}) == 3


async def test_an_address_may_hold_a_path_and_an_account(serve: Serve) -> None:
    url = await serve(told)
    at = url.removeprefix("http://").rstrip("/")
    async with NodeApi(f"http://ann:p%40ss@{at}/nodes/1/") as client:
        seen = await client.get("/v1/status")
    account = base64.b64encode(b"ann:p@ss").decode()
    assert (seen["path"], seen["host"], seen["access"]) == ("/nodes/1/v1/status", at, f"Basic {account}")


async def test_a_certificate_that_nobody_vouches_for_is_named(tmp_path: Path) -> None:
    server = TestServer(web.Application())
    await server.start_server(ssl=server_context(open_identity(tmp_path)))
    async with NodeApi(f"https://127.0.0.1:{server.port}") as client:
        with pytest.raises(UnreachableError, match="certificate"):
            await client.status()
    await server.close()


@pytest.mark.parametrize(
    "error, reason",
    [
        (ConnectionRefusedError(111, "Connect call failed ('127.0.0.1', 1)"), "Connection refused"),
        (OSError("Multiple exceptions: [Errno 111] Connect call failed, [Errno 111] Connect"), "Connection refused"),
        (OSError(-2, "Name or service not known"), "Name or service not known"),
        (ssl.SSLError(1, "[SSL: WRONG_VERSION_NUMBER] wrong version number"), "wrong version number"),
        (TimeoutError(), "timed out"),
    ],
)  # fmt: skip
def test_reasons_are_those_that_operators_know(error: Exception, reason: str) -> None:
    assert reason in _reason(error)
