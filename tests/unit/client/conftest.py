"""Servers that do as they like, and a node that takes images and seals a block after each submission."""

from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from support.api_thread import ApiThread
from support.chain import make_genesis
from support.submitting import PAST_MS
from support.web import Handler, Serve


@pytest.fixture
async def serve() -> AsyncIterator[Serve]:
    servers: list[TestServer] = []

    async def start(handler: Handler) -> str:
        app = web.Application()
        app.router.add_route("*", "/{path:.*}", handler)
        server = TestServer(app)
        await server.start_server()
        servers.append(server)
        return str(server.make_url(""))

    yield start
    for server in servers:
        await server.close()


@pytest.fixture
def image_node(tmp_path: Path) -> Iterator[ApiThread]:
    with ApiThread(make_genesis(heartbeat_ms=0, time_ms=PAST_MS), objects=tmp_path / "objects") as thread:
        thread.node.blocks_after_submit = 1
        yield thread
