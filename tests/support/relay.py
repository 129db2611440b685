"""A server in front of a real node that changes some of its answers, as a lying node or a proxy would."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import aiohttp
from aiohttp import web
from aiohttp.test_utils import TestServer

Change = Callable[[str, bytes], bytes | web.Response]
"""Takes a request's path and the node's body, and returns another body or a whole response."""


@asynccontextmanager
async def relay(url: str, change: Change) -> AsyncIterator[str]:
    async def forward(request: web.Request) -> web.Response:
        headers = {
            name: request.headers[name]
            for name in ("Accept", "Authorization", "Content-Type")
            if name in request.headers
        }
        sent = await request.read() or None
        async with session.request(
            request.method, url + request.path_qs, data=sent, headers=headers
        ) as answer:
            body = change(request.path, await answer.read())
        return web.Response(body=body, status=answer.status) if isinstance(body, bytes) else body

    app = web.Application()
    app.router.add_route("*", "/{path:.*}", forward)
    async with aiohttp.ClientSession() as session, TestServer(app) as server:
        yield str(server.make_url(""))


def refusal(status: int, code: str) -> web.Response:
    return web.json_response({"error": {"code": code, "message": "no"}}, status=status)


class _CutShort(web.Response):
    async def write_eof(self, data: bytes = b"") -> None:
        await self._payload_writer.write(self.body[: len(self.body) // 2])
        self._req.transport.close()


def dropping(end: str, count: int) -> Change:
    """Close the connection in the middle of the first `count` answers for a path with this end."""
    left = iter(range(count))
    return lambda path, body: (
        _CutShort(body=body) if path.endswith(end) and next(left, None) is not None else body
    )


def without_bulk_downloads(path: str, body: bytes) -> bytes | web.Response:
    return refusal(401, "token-required") if path == "/v1/objects/download" else body
