"""A page of another site embeds 50 faces of a node that has no files, behind the shipped nginx."""

import asyncio
import socket
import subprocess
from contextlib import contextmanager

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from support.api_thread import ApiThread
from support.chain import make_genesis
from support.deadline import wait_until
from support.nginx import CONFIG, needs_nginx, nginx_command
from support.portrait_batches import register
from support.ports import free_ports

pytestmark = [pytest.mark.browser, pytest.mark.asyncio(loop_scope="module"), needs_nginx]

FACES = 50
READ_HEADER = (
    "url => fetch(url, {cache: 'no-cache'}).then(answer => answer.headers.get('Facechain-Pixel-Hash'))"
)


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def behind_nginx(node, folder):
    (port,) = free_ports(1)
    site = CONFIG.replace("127.0.0.1:7441", node.url.removeprefix("http://"))
    site = site.replace("listen 443", f"listen 127.0.0.1:{port}")
    with subprocess.Popen(nginx_command(folder, site, "IP:127.0.0.1")) as nginx:
        try:
            wait_until(lambda: is_listening(port), seconds=20, what="nginx listens")
            yield f"https://127.0.0.1:{port}"
        finally:
            nginx.terminate()


async def test_fifty_faces_load_on_the_first_visit(browser, tmp_path):
    with (
        ApiThread(make_genesis(), objects=tmp_path / "objects") as node,
        behind_nginx(node, tmp_path) as proxy,
    ):
        batch = register(node, tmp_path / "batch", FACES, parts=2)
        urls = [f"{proxy}/v1/batches/{batch.group.hex()}/faces/team/user-{at}?size=64" for at in range(FACES)]

        async def team(_request):
            return web.Response(text="".join(f'<img src="{url}">' for url in urls), content_type="text/html")

        site = web.Application()
        site.router.add_get("/", team)
        async with TestServer(site) as other, await browser.new_context(ignore_https_errors=True) as context:
            page = await context.new_page()
            await page.goto(str(other.make_url("/")), wait_until="load")
            assert (
                await page.evaluate("[...document.images].map(image => image.naturalWidth)") == [64] * FACES
            )
            assert await page.evaluate(READ_HEADER, urls[0]) in {
                item.pixel_hash.hex() for item in batch.records
            }

        # Over HTTP/2, or from an office with one address, they all come at once.
        async with aiohttp.ClientSession() as session:

            async def status(url):
                async with session.get(url.replace("=64", "=256"), ssl=False) as answer:
                    return answer.status

            assert await asyncio.gather(*map(status, urls)) == [200] * FACES
