"""A visitor follows a link: logs in to a private node, opens many tabs, and finds the parts of a data set's page."""

import asyncio

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from browser.exhibition import README
from facechain.client import NodeClient
from support.api import TOKEN, register, serve
from support.api_thread import ApiThread
from support.browser import browse
from support.chain import SUBMITTER, make_genesis, make_stage
from support.folder_trees import image, write_tree
from support.submitting import PAST_MS

pytestmark = [pytest.mark.browser, pytest.mark.asyncio(loop_scope="module")]

POST = """([url, bytes]) => fetch(url, {method: 'POST', mode: 'no-cors', credentials: 'include', body: new Uint8Array(bytes)})
  .then(() => {}, () => {})"""
SET_HIDDEN = """hidden => {
  Object.defineProperty(document, 'hidden', {value: hidden, configurable: true});
  document.dispatchEvent(new Event('visibilitychange'));
}"""
"""Playwright keeps every tab visible."""


async def test_browser_logs_in_but_another_site_cannot_write_with_its_password(browser):
    async def empty_page(_request):
        return web.Response(text="<p>Another site", content_type="text/html")

    site = web.Application()
    site.router.add_get("/", empty_page)
    async with serve(read_token=True) as served, TestServer(site) as other, browse(browser) as (context, _):
        page, url = await context.new_page(), served.server.url
        # Chromium sends a URL's password only in answer to a challenge that it understands.
        assert (await page.goto(url.replace("//", f"//ann:{TOKEN}@"))).status == 200
        block = await served.node.seal()
        await page.wait_for_selector(f'[data-live="{block.hash.hex()}"]')
        write = [f"{url}/v1/statements", list(served.node.sign(SUBMITTER, make_stage()).encode())]
        await page.goto(str(other.make_url("/")))
        await page.evaluate(POST, write)
        assert len(served.node.pool) == 0
        await page.goto(f"{url}/datasets")
        await page.evaluate(POST, write)
        assert len(served.node.pool) == 1


async def test_link_opens_as_a_mail_or_a_paper_leaves_it(browser):
    async with serve() as served, browse(browser) as (context, _):
        address = f"{served.server.url}/statement/{(await register(served.node)).batch.id.hex()}"
        link = f"{address}?network={served.node.chain.network_id.hex()}"
        await context.add_cookies(
            [{"name": f"login{at}", "value": "a" * 4_000, "url": link} for at in range(8)]
        )
        page, mirrors = await context.new_page(), "#mirrors=https://library.example"
        for damaged, meant in (
            (f"{link}'>.\u200b", link),
            (f"{link}\\{mirrors}", link + mirrors),
            (f'{address}").', address),
        ):
            assert (await page.goto(damaged)).status == 200
            assert page.url == meant


async def test_many_tabs_load_and_a_hidden_one_catches_up(browser):
    async with serve() as served, browse(browser) as (context, _):
        for _ in range(7):
            page = await context.new_page()
            await page.goto(served.server.url)
        await page.clock.install()
        await page.reload()
        await page.evaluate(SET_HIDDEN, arg=True)
        requests = []
        page.on("request", requests.append)
        block = await served.node.seal()
        await page.clock.run_for(60_000)
        await context.pages[0].wait_for_selector(f'[data-live="{block.hash.hex()}"]')
        # Chromium asks for the page's icon at a time of its own choosing.
        assert [request.url for request in requests if "/static/favicon" not in request.url] == []
        await page.evaluate(SET_HIDDEN, arg=False)
        await page.wait_for_selector(f'[data-live="{block.hash.hex()}"]')


def publish_folder(node, root):
    node.node.blocks_after_submit = 1
    folder = write_tree(
        root / "set", {"README.md": README.encode(), **{f"{at}.png": image(at) for at in range(20)}}
    )
    with NodeClient(node.url, token=node.token, data_dir=root / "data") as client:
        return client.submit(folder, key=SUBMITTER, wait=1, publish_folder=True).link


async def test_data_set_page_has_two_columns_and_a_menu_that_needs_no_script(browser, tmp_path):
    async def box(selector):
        return await page.locator(selector).first.bounding_box()

    with ApiThread(make_genesis(heartbeat_ms=0, time_ms=PAST_MS), objects=tmp_path / "objects") as node:
        link = await asyncio.to_thread(publish_folder, node, tmp_path)
        async with browse(browser, java_script_enabled=False) as (context, _):
            page = await context.new_page()
            await page.goto(link)
            text, facts = await box(".authors-text"), await box(".narrow")
            assert text["x"] + text["width"] < facts["x"]
            assert text["width"] > 1.5 * facts["width"]
            assert (await box(".checked"))["y"] < text["y"]
            assert (await box(".readme h4:text('Contact')"))["y"] < text["y"] + text["height"]
            for name, target in (("Files", "#files"), ("Checks", "#load"), ("Citation", "#cite")):
                await (
                    page.get_by_role("navigation", name="On this page")
                    .get_by_role("link", name=name)
                    .press("Enter")
                )
                await page.wait_for_url(f"**{target}")
                menu = await box(".sections")
                assert menu["y"] + menu["height"] <= (await box(target))["y"] < page.viewport_size["height"]
            await page.set_viewport_size({"width": 320, "height": 640})
            text, facts = await box(".authors-text"), await box(".narrow")
            assert text["x"] == facts["x"]
            assert facts["y"] + facts["height"] < text["y"]
            assert await page.evaluate("document.documentElement.scrollWidth") == 320
            for code in (".command code", ".readme pre"):
                assert await page.locator(code).first.evaluate("code => code.scrollWidth > code.clientWidth")
                assert (await box(code))["height"] < 60
