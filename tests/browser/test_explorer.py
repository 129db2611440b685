"""The explorer in a real browser, over a real server and a real chain."""

import base64
import io
from contextlib import AsyncExitStack
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from PIL import Image
from playwright.async_api import Browser, FilePayload, Page, expect

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Retract
from facechain.media.pixels.pixel_hashing import file_hash
from facechain.media.portraits.options import PortraitOptions
from support.api import Served, register, serve, write_objects
from support.browser import browse
from support.chain import SUBMITTER, make_stage
from support.made_up_portraits import register_portraits
from support.pictures import altered, make_picture, picture_batch

pytestmark = [pytest.mark.browser, pytest.mark.asyncio(loop_scope="module")]

DROP = """([selector, files]) => {
  const transfer = new DataTransfer();
  for (const [name, content] of Object.entries(files)) {
    transfer.items.add(new File([Uint8Array.from(atob(content), (letter) => letter.charCodeAt(0))], name));
  }
  const event = new DragEvent("drop", { bubbles: true, cancelable: true, dataTransfer: transfer });
  document.querySelector(selector).dispatchEvent(event);
}"""


def check_own_requests(served: Served, seen: list[str]) -> None:
    """Nothing was asked of anybody but this node, and the browser had nothing to complain about."""
    own = urlsplit(served.server.url).netloc
    foreign = [url for url in seen if urlsplit(url).scheme != "data" and urlsplit(url).netloc != own]
    assert not foreign
    assert any(urlsplit(url).netloc == own for url in seen)


async def _drop(page: Page, files: dict[str, bytes]) -> str | None:
    coded = {name: base64.b64encode(data).decode() for name, data in files.items()}
    async with page.expect_navigation():
        await page.evaluate(DROP, ["main", coded])
    return await page.locator("[data-verdict]").get_attribute("data-verdict")


async def test_dropped_image_is_verified_without_third_party_requests(
    browser: Browser, tmp_path: Path
) -> None:
    async with serve(objects=tmp_path) as served, browse(browser) as (context, seen):
        told = await register(served.node)
        write_objects(tmp_path, told.pictures)
        page = await context.new_page()
        await page.goto(f"{served.server.url}/audit")
        assert await _drop(page, {"face.png": told.pictures[2].data}) == "verified"
        assert "This image is AI-generated" in await page.locator("section.verdict h2").inner_text()
        assert await _drop(page, {"face.png": altered(told.pictures[2]).data}) == "altered"
        await page.set_viewport_size({"width": 320, "height": 640})
        assert await page.evaluate("document.documentElement.scrollWidth") <= 320
        assert await _drop(page, {"face.png": make_picture(500).data}) == "not-found"
        await page.goto(f"{served.server.url}/network")  # any page takes files
        proof = await served.get_bytes(f"/v1/evidence/{told.pictures[0].pixel_hash.hex()}?version=2")
        assert await _drop(page, {"face.png": told.pictures[0].data, "face.fcproof": proof}) == "verified"
        assert await page.locator("[data-proof]").get_attribute("data-proof") == "verified"
        for path in ("/", "/block/1", f"/image/{told.pictures[2].pixel_hash.hex()}", "/network"):
            await page.goto(served.server.url + path, wait_until="load")
        await page.goto(f"{served.server.url}/block/1")
        faces = page.locator("img.face")
        assert await faces.count() == len(told.pictures)
        await faces.first.scroll_into_view_if_needed()
        await page.wait_for_function(
            "() => { const face = document.querySelector('img.face'); return face.complete && face.naturalWidth === 32; }"
        )
        check_own_requests(served, seen)


async def test_files_dropped_on_the_detect_page_wait_for_its_button(browser: Browser) -> None:
    async with serve() as served, browse(browser) as (context, seen):
        image = (await register(served.node)).pictures[0]
        proof = await served.get_bytes(f"/v1/evidence/{image.pixel_hash.hex()}?version=2")
        files = {
            "a.png": base64.b64encode(image.data).decode(),
            "a.fcproof": base64.b64encode(proof).decode(),
        }
        page = await context.new_page()
        await page.goto(f"{served.server.url}/detect")
        await page.evaluate(DROP, ["form[data-detect]", files])
        await page.wait_for_selector("#exact a")
        assert seen.count(f"{served.server.url}/detect") == 1
        async with page.expect_navigation():
            await page.click("form[data-detect] button")
        assert await page.locator("[data-finding]").get_attribute("data-finding") == "marked"
        assert await page.locator("[data-proof]").get_attribute("data-proof") == "verified"


async def test_home_page_shows_new_blocks_and_reports_a_lost_connection(browser: Browser) -> None:
    async with AsyncExitStack() as stack:
        served = await stack.enter_async_context(serve())
        context, seen = await stack.enter_async_context(browse(browser))
        page = await context.new_page()
        await page.goto(served.server.url)
        genesis = page.locator("#b0 a").first
        await genesis.focus()
        await served.node.put(SUBMITTER, *picture_batch([make_picture(1)]))
        block = await served.node.seal()
        await page.wait_for_selector(f'.blocks a[href="./block/{block.hash.hex()}"]')
        assert await genesis.evaluate("link => link === document.activeElement")
        check_own_requests(served, seen)
        assert await page.locator("#lost").is_hidden()
        await served.server.__aexit__(None, None, None)
        await page.wait_for_selector("#lost", state="visible")


async def test_open_pages_follow_a_partition_and_its_healing_without_a_block(browser: Browser) -> None:
    async with serve() as served, browse(browser) as (context, _):
        pages = [await context.new_page(), await context.new_page()]
        for page, path in zip(pages, ("/", "/network"), strict=True):
            await page.goto(served.server.url + path)
        peer = served.node.connected.pop()
        for page in pages:
            await expect(page.locator("#state")).to_contain_text("has no peers", timeout=60_000)
            await expect(page.locator(".pulse")).to_contain_text("No peers are connected")
        served.node.connected.append(peer)
        for page in pages:
            await expect(page.locator("#state")).to_have_text("", timeout=60_000)
            await expect(page.locator(".pulse")).to_contain_text("of 1 peer")


async def test_focused_tile_is_replaced_and_passes_the_focus_on(browser: Browser) -> None:
    async with serve() as served, browse(browser) as (context, _):
        await served.node.seal()
        page = await context.new_page()
        await page.goto(served.server.url)
        await page.focus("#s1 a")
        await served.node.seal()
        await expect(page.locator("#s2 a").first).to_be_focused(timeout=60_000)
        await expect(page.locator("#s1")).to_have_count(0)


async def test_everything_works_without_scripts(browser: Browser) -> None:
    async with serve() as served, browse(browser, java_script_enabled=False) as (context, seen):
        told = await register(served.node)
        page = await context.new_page()
        await page.goto(f"{served.server.url}/audit")
        picture = FilePayload(name="face.png", mimeType="image/png", buffer=told.pictures[0].data)
        await page.set_input_files("#image", picture)
        async with page.expect_navigation():
            await page.click("form[data-drop] button")
        assert await page.locator("section.verdict").get_attribute("data-verdict") == "verified"
        await page.fill("#q", told.pictures[0].pixel_hash.hex())
        await page.press("#q", "Enter")
        await page.wait_for_url(f"**/image/{told.pictures[0].pixel_hash.hex()}")
        assert await page.locator("ol.trail > li").count() == 7
        check_own_requests(served, seen)


async def test_pages_fit_a_phone_screen(browser: Browser) -> None:
    async with serve() as served, browse(browser) as (context, _):
        told = await register(served.node)
        training = make_stage(StageType.TRAINING, told.dataset.id, name="Long" * 30, note="x" * 200)
        model = await served.node.put(SUBMITTER, training)
        batch = await served.node.put(SUBMITTER, *picture_batch([make_picture(20)], model=model.id))
        await served.node.put(SUBMITTER, Retract(target=batch.id, record=None, reason="wrong " * 20))
        await served.node.seal()
        page = await context.new_page()
        await page.set_viewport_size({"width": 360, "height": 740})
        image = f"/image/{make_picture(20).pixel_hash.hex()}"
        for path in (
            "/",
            "/block/3",
            image,
            f"/statement/{model.id.hex()}",
            "/network",
            f"/image/{'ab' * 32}",
        ):
            await page.goto(served.server.url + path)
            wide = await page.evaluate("document.documentElement.scrollWidth - window.innerWidth")
            assert wide <= 0, f"{path} is {wide} pixels wider than the screen"


async def test_batch_page_shows_images_on_the_first_screen(browser: Browser, tmp_path: Path) -> None:
    async with serve(objects=tmp_path) as served, browse(browser) as (context, _):
        write_objects(tmp_path, (await register(served.node)).pictures)
        page = await context.new_page()
        await page.goto(served.server.url)
        async with page.expect_navigation():
            await page.click(".set h3 a")
        assert await page.inner_text(".command code") == f'facechain fetch "{page.url}"'
        for width in (320, 1280):
            await page.set_viewport_size({"width": width, "height": 560})
            box = await page.locator("img.face").first.bounding_box()
            assert box["y"] + box["height"] < 560


async def test_filters_show_the_page_that_back_returns_to(browser: Browser) -> None:
    async with serve() as served, browse(browser) as (context, _):
        told = await register(served.node)
        page = await context.new_page()
        await page.goto(f"{served.server.url}/statement/{told.batch.id.hex()}")
        await page.select_option("select[name=cluster]", index=1)
        async with page.expect_navigation():
            await page.click("form.filters button")
        await page.go_back()
        await expect(page.locator("select[name=cluster]")).to_have_value("")


async def look_up(page: Page, data: bytes) -> str:
    """Choose a picture and return what is said of it."""
    await page.set_input_files("#picture", FilePayload(name="a.png", mimeType="image/png", buffer=data))
    await page.wait_for_function("() => /exact image/.test(document.getElementById('exact').textContent)")
    return await page.locator("#exact").inner_text()


async def test_image_is_looked_up_by_hash_and_uploaded_only_on_click(browser: Browser) -> None:
    async with serve() as served, browse(browser) as (context, _):
        told = await register(served.node)
        sent = []
        context.on("request", lambda request: sent.append(request.post_data_buffer or b""))
        page = await context.new_page()
        await page.goto(f"{served.server.url}/detect")
        with Image.open(io.BytesIO(told.pictures[0].data)) as opened:
            opened.save(again := io.BytesIO(), "PNG", compress_level=0)
        assert file_hash(again.getvalue()) != told.pictures[0].file_hash
        assert "is registered here as AI-generated" in await look_up(page, again.getvalue())
        await served.node.put(SUBMITTER, Retract(target=told.batch.id, record=1, reason="flawed"))
        await served.node.seal()
        said = await look_up(page, told.pictures[1].data)
        assert said.startswith("The registration of this exact image was withdrawn.")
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


@pytest.mark.parametrize("width", [390, 1280])
async def test_note_on_a_persons_missing_files_is_above_the_links(browser: Browser, width: int) -> None:
    async with serve() as served, browse(browser) as (context, _):
        (part,) = await register_portraits(served.node, [range(400, 404)], PortraitOptions(per_person=2))
        page = await context.new_page()
        await page.set_viewport_size({"width": width, "height": 800})
        await page.goto(f"{served.server.url}/statement/{part.id.hex()}")
        person = page.locator(".person").first
        note = await person.get_by_text("listed as links").bounding_box()
        links = await person.locator(".faces").bounding_box()
        assert note["y"] + note["height"] <= links["y"]
