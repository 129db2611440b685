"""A connection that fails is explained, and costs the node neither memory, threads nor handshake slots."""

import asyncio
import gc
import math
import socket
import threading
from asyncio.sslproto import SSLProtocol

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from facechain.cli.main import run
from facechain.client.base.low_level_client import NodeApi
from facechain.node.base.connection_garbage import CONNECTION_GARBAGE
from facechain.node.maintenance.doctor_peer_checks import probe_peer
from facechain.node.service import clock_ms
from facechain.node.settings.value_types import Endpoint
from facechain.node.wire.errors import ConnectFailed
from facechain.node.wire.limits import MAX_PENDING_PER_SOURCE, Timeouts
from facechain.node.wire.name_lookup import look_up
from facechain.node.wire.tls import client_context
from facechain.node.wire.transport import connect
from support.chain import make_genesis
from support.commands import report
from support.deadline import eventually
from support.live import live_node
from support.named_peers import named_peers
from support.ports import free_ports
from support.wire import Failures, listening, local_node


@pytest.fixture
def genesis():
    return make_genesis(time_ms=clock_ms() - 10_000)


@pytest.fixture
def silent_names(monkeypatch):
    """Make look-ups of `*.example` hang until the test ends. Yield the names that were looked up."""
    names, ended, real = [], threading.Event(), socket.getaddrinfo

    def getaddrinfo(host, *arguments, **options):
        if not host.endswith(".example"):
            return real(host, *arguments, **options)
        names.append(host)
        ended.wait()
        raise socket.gaierror(socket.EAI_AGAIN, "no answer")

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    yield names
    ended.set()


async def test_silent_name_server_holds_up_neither_other_peers_nor_the_pool(tmp_path, genesis, silent_names):
    peers = [Endpoint(host=f"partner-{number}.example", port=7440) for number in range(33)]
    async with (
        live_node(tmp_path / "other", genesis) as other,
        live_node(tmp_path / "node", genesis, peers=peers) as node,
    ):
        await node.until(lambda: len(silent_names) == len(peers))
        await node.node.peer_control.add("localhost", other.addresses.peer.port)
        await node.until(node.node.peers)
        assert await asyncio.to_thread(len, node.node.peers()) == 1
    assert {thread.daemon for thread in threading.enumerate() if thread.name == "name look-up"} == {True}


async def test_repeated_dials_share_one_look_up_and_blame_the_name_server(silent_names):
    for _ in range(2):
        with pytest.raises(ConnectFailed, match="the name server did not respond"):
            await connect("silent.example", 1, local=local_node(2), timeouts=Timeouts(connect_seconds=0.05))
    await look_up("localhost")
    await eventually(lambda: bool(silent_names), seconds=20, what="the look-up")
    assert silent_names == ["silent.example"]


async def test_health_checks_over_tls_keep_no_handshake_slot(tmp_path):
    async with listening(tmp_path, Failures().serve, timeouts=Timeouts(handshake_seconds=600)) as listener:
        for _ in range(MAX_PENDING_PER_SOURCE + 1):
            _, writer = await asyncio.open_connection("127.0.0.1", listener.port, ssl=client_context())
            writer.close()
            await writer.wait_closed()
        await (await connect("127.0.0.1", listener.port, local=local_node(2))).close()


@pytest.mark.parametrize("kind", ["health check", "dial"])
async def test_tls_buffers_are_freed_without_the_automatic_collector(tmp_path, genesis, kind, monkeypatch):
    monkeypatch.setattr(
        CONNECTION_GARBAGE, "_full_at", CONNECTION_GARBAGE._full_at
    )  # it is put back afterwards

    def buffers():
        return sum(type(item) is SSLProtocol for item in gc.get_objects())

    def are_freed():
        CONNECTION_GARBAGE.collect(now=math.inf)
        return buffers() <= before

    async with live_node(tmp_path, genesis) as node:
        gc.collect()
        gc.disable()
        try:
            before = buffers()
            for _ in range(5):
                if kind == "dial":
                    with pytest.raises(ConnectFailed):
                        await connect("127.0.0.1", node.addresses.api.port, local=local_node(2))
                else:
                    reader, writer = await asyncio.open_connection("127.0.0.1", node.addresses.peer.port)
                    writer.write_eof()
                    await reader.read()
                    writer.close()
            await node.until(are_freed)
        finally:
            gc.enable()


async def test_status_gives_the_last_error_of_each_peer(tmp_path, genesis, monkeypatch, capsys):
    monkeypatch.setenv("HTTPS_PROXY", "http://ann:secret@127.0.0.1:9")
    async with live_node(tmp_path / "other", genesis) as other:
        peers = [other.addresses.api, Endpoint(host="127.0.0.1", port=free_ports(1)[0])]
        async with live_node(tmp_path / "node", genesis, peers=peers) as node:
            await node.until(lambda: all(peer.last_error for peer in node.node.peer_control.named()))
            api = f"http://{node.addresses.api}"
            assert await asyncio.to_thread(run, ["node", "status", "--api", api]) == 0
            async with NodeApi(api) as client:
                assert "127.0.0.1" not in str((await client.status()).content)
            codes = [peer["last_error"]["code"] for peer in await named_peers(node)]
        stopped = await asyncio.to_thread(probe_peer, other.addresses.api, 20)
        assert (await asyncio.to_thread(probe_peer, other.addresses.peer, 20)).advice == ""
    text = report(capsys)
    assert codes == ["unreachable"] * 2
    assert "probably the API's port" in text
    assert "probably the API's port" in stopped.found
    assert "nothing is listening" in text
    assert "do not use HTTPS_PROXY" in text
    assert "secret" not in text


async def test_status_works_behind_a_proxy_that_blocks_the_peers(tmp_path, genesis, capsys):
    async def forward(request):
        if request.path == "/v1/peers":
            raise web.HTTPForbidden
        async with NodeApi(f"http://{node.addresses.api}") as client:
            return web.json_response(await client.get(request.path))

    proxy = web.Application()
    proxy.router.add_get("/{path:.*}", forward)
    async with live_node(tmp_path, genesis) as node, TestServer(proxy) as server:
        assert await asyncio.to_thread(run, ["node", "status", "--api", str(server.make_url(""))]) == 0
    assert "has no peers" in report(capsys)
