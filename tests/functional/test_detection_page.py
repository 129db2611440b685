"""The page that tells everybody whether a picture is synthetic, as it answers without a browser."""

import re

import aiohttp

from support.api import Served, register, serve
from support.marking import marker
from support.pictures import altered, make_picture


async def ask(served: Served, data: bytes) -> tuple[int, str]:
    form = aiohttp.FormData()
    form.add_field("image", data, filename="a.png", content_type="image/png")
    async with served.session.post(f"{served.server.url}/detect", data=form) as response:
        return response.status, await response.text()


async def test_each_layer_is_told_and_nothing_needs_an_account() -> None:
    async with serve() as served:
        told = await register(served.node)
        assert "leaves your device only when" in await served.page("/detect")
        with marker() as mark:
            marked = mark(make_picture(900).data)
        for data, finding, words in (
            (told.pictures[0].data, "marked", "who registered it on"),
            (altered(told.pictures[0]).data, "altered", "This image resembles one that"),
            (marked, "marked", "someone who calls themselves Example GmbH"),
            (make_picture(901).data, "not-found", "does not prove that a camera took this image"),
        ):
            status, page = await ask(served, data)
            assert (status, re.findall('data-finding="([a-z-]+)"', page)) == (200, [finding])
            assert words in page
        assert (await ask(served, b"no picture"))[0] == 400
