"""A visitor who has only a link and a browser downloads a data set through the shipped nginx, and proves it."""

import asyncio
import errno
import json
import shlex
import socket
import subprocess
import threading
import zipfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.node.api.handlers import batch_downloads
from facechain.node.api.handlers.batch_contents import BatchContents
from support.api_thread import ApiThread
from support.browser import browse
from support.chain import make_genesis
from support.deadline import wait_until
from support.nginx import CONFIG, needs_nginx, nginx_command
from support.portrait_batches import checkpoint, register
from support.ports import free_ports
from support.submitting import PAST_MS

pytestmark = [pytest.mark.browser, pytest.mark.asyncio(loop_scope="module"), needs_nginx]


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def nginx_before(node, folder):
    """Yield the address of an nginx. It has no TLS, because Chromium refuses the tests' kind of certificate."""
    (port,) = free_ports(1)
    site = CONFIG.replace("127.0.0.1:7441", node.url.removeprefix("http://"))
    site = site.replace("listen 443 ssl", f"listen 127.0.0.1:{port}")
    with subprocess.Popen(nginx_command(folder, site, "IP:127.0.0.1")) as nginx:
        try:
            wait_until(lambda: is_listening(port), seconds=20, what="nginx listens")
            yield f"http://127.0.0.1:{port}"
        finally:
            nginx.terminate()


@pytest.fixture(scope="module")
def link(tmp_path_factory):
    """The link to four final portraits whose files the node lacks."""
    root = tmp_path_factory.mktemp("lab")
    with ApiThread(make_genesis(heartbeat_ms=0, time_ms=PAST_MS), objects=root / "objects") as node:
        batch = register(node, root / "batch", 4)
        checkpoint(node)
        with nginx_before(node, root) as address:
            yield f"{address}/statement/{batch.parts[0].hex()}?network={node.genesis.network_id.hex()}"
    assert "temporary file" not in (root / "log").read_text()


async def test_visitor_downloads_the_zip_checks_an_image_and_proves_the_folder(
    browser, link, tmp_path, monkeypatch, capsys
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "visitor"))
    monkeypatch.setenv("FACECHAIN_API", f"http://127.0.0.1:{free_ports(1)[0]}")
    async with browse(browser) as (context, seen):
        page = await context.new_page()
        await page.goto(link)
        for width, height in ((1280, 720), (390, 664)):
            await page.set_viewport_size({"width": width, "height": height})
            for name in ("Download the zip (about", "Label table", "Proof file"):
                box = await page.get_by_role("link", name=name).bounding_box()
                assert box["y"] + box["height"] < height
            assert await page.evaluate("document.documentElement.scrollWidth") <= width
        described = json.loads(await page.locator("script[type='application/ld+json']").text_content())
        assert described["url"] == link
        command = await page.locator(".command code", has_text="facechain verify").text_content()
        async with page.expect_download() as started:
            await page.get_by_role("link", name="Download the zip").click()
        with zipfile.ZipFile(await (await started.value).path()) as archive:
            archive.extractall("FOLDER")
        await page.get_by_role("link", name="Check an image").click()
        await page.wait_for_url("**/detect")
        await page.locator("input[name=image]").set_input_files(Path("FOLDER/images/00000002.png"))
        await page.get_by_role("button", name="Check this image").click()
        assert await page.locator("[data-verdict]").get_attribute("data-verdict") == "verified"
    assert not [line for line in seen if line.startswith(("console", "error"))]
    words = shlex.split(command)[1:]
    network = link.rpartition("network=")[2]
    assert words == ["verify", "FOLDER", "--regenerate", "--batch", link, "--trust-network", network]
    assert await asyncio.to_thread(run, [*words, "--exact"]) == 0
    assert "Proven: no image in this folder is a photograph." in " ".join(capsys.readouterr().out.split())


async def test_browser_reports_a_download_that_the_node_cuts_short(browser, link, monkeypatch):
    has_begun, archive = threading.Event(), BatchContents.archive

    def failing_disk(contents, address):
        yield next(archive(contents, address))
        assert has_begun.wait(60)
        raise OSError(errno.EIO, "the disk failed")

    monkeypatch.setattr(batch_downloads, "STEP_BYTES", 1)
    monkeypatch.setattr(BatchContents, "archive", failing_disk)
    async with browse(browser) as (context, _):
        page = await context.new_page()
        await page.goto(link)
        async with page.expect_download() as started:
            await page.get_by_role("link", name="Download the zip").click()
        has_begun.set()
        assert await (await started.value).failure() is not None
