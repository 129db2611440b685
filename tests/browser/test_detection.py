"""The page that tells whether a picture is synthetic: nothing of it leaves the browser before its visitor says so."""

import base64
import io

import pytest
from PIL import Image
from playwright.async_api import FilePayload, Page

from facechain.media.pixels.pixel_hashing import file_hash
from support.api import register, serve
from support.browser import browse
from support.pictures import make_picture

pytestmark = pytest.mark.browser


async def look_up(page: Page, data: bytes) -> str:
    """Choose a picture and return what is said of it."""
    await page.set_input_files("#picture", FilePayload(name="a.png", mimeType="image/png", buffer=data))
    await page.wait_for_function("() => /registered here/.test(document.getElementById('exact').textContent)")
    return await page.locator("#exact").inner_text()


async def test_a_picture_is_looked_up_by_its_hash_and_sent_only_by_its_button() -> None:
    async with serve() as served, browse() as (context, _):
        told = await register(served.node)
        sent = []
        context.on("request", lambda request: sent.append(request.post_data_buffer or b""))
        page = await context.new_page()
        await page.goto(f"{served.server.url}/detect")
        with Image.open(io.BytesIO(told.pictures[0].data)) as opened:
            opened.save(again := io.BytesIO(), "PNG", compress_level=0)
        assert file_hash(again.getvalue()) != told.pictures[0].file_hash
        assert "is registered here as AI-generated" in await look_up(page, again.getvalue())
        stranger = make_picture(900, side=64).data
        assert "is not registered here" in await look_up(page, stranger)
        for length in (55, 56, 63, 64, 1000):  # where SHA-256 pads differently
            data = bytes(range(256)) * 4
            encoded = base64.b64encode(data[:length]).decode()
            found = await page.evaluate(
                "text => sha256(Uint8Array.from(atob(text), letter => letter.charCodeAt(0)))", encoded
            )
            assert found == file_hash(data[:length]).hex()
        assert all(len(body) < 300 for body in sent)
        await page.focus("form[data-detect] button")
        async with page.expect_navigation():
            await page.keyboard.press("Enter")
        assert await page.locator("section.verdict").get_attribute("data-finding") == "not-found"
        assert "does not prove that a camera took this image" in await page.locator("#finding").inner_text()
