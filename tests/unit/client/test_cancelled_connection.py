"""A request that is cancelled while it connects leaves no open socket."""

import asyncio
import socket
from contextlib import AsyncExitStack

import pytest

from facechain.client.base.transport import HttpTransport


@pytest.mark.parametrize("iterations", range(3, 12))
async def test_cancelled_request_closes_its_socket(iterations, monkeypatch):
    loop, opened = asyncio.get_running_loop(), []
    connect = loop.sock_connect

    def note_and_connect(connection, address):
        opened.append(connection)
        return connect(connection, address)

    async def ask(port):
        transport = HttpTransport(f"http://127.0.0.1:{port}", connect_seconds=60)
        async with AsyncExitStack() as stack:
            stack.push_async_callback(transport.close)
            await stack.enter_async_context(transport.ask("GET", "/", headers={}))

    monkeypatch.setattr(loop, "sock_connect", note_and_connect)
    with socket.create_server(("127.0.0.1", 0)) as server:
        task = asyncio.create_task(ask(server.getsockname()[1]))
        for _ in range(iterations):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        await asyncio.sleep(0)
    assert [connection.fileno() for connection in opened] == [-1]
