"""The server of the review page: who may ask, and what it answers when files change under it."""

import json

import aiohttp
import numpy as np
import pytest
from PIL import Image

from facechain.media.anonymization import anonymize_files
from support.photographs import DETECTOR, file_of, opened, scene
from support.review import reviewing

SCENE = scene(200, 130, (30, 40, 48))
COVER = {"boxes": [{"box": [120, 90, 180, 120], "action": "blur"}]}


@pytest.fixture
async def page(tmp_path):
    """The server and a client of it. The photograph is a TIFF file that is stored on its side."""
    exif = Image.Exif()
    exif[0x0112] = 6
    (tmp_path / "photos").mkdir()
    (tmp_path / "photos" / "party.tif").write_bytes(file_of(np.rot90(SCENE).copy(), "TIFF", exif=exif))
    async with reviewing(tmp_path) as server, aiohttp.ClientSession(server.url) as client:
        yield server, client


async def view_of(client):
    return await (await client.get("photographs/0")).json()


def put(client, view, decisions, **headers):
    return client.put("photographs/0", json=decisions, headers={"If-Match": view["version"], **headers})


async def test_only_the_page_itself_gets_an_answer(page, tmp_path):
    server, client = page
    view, before = await view_of(client), (tmp_path / "out" / "party.tif").read_bytes()
    assert server.url.startswith("http://127.0.0.1:")
    for path in ("/", "/photographs/0/original", "/wrong/", "/wrong/photographs", "/ü/review.js"):
        assert (await client.get(path)).status == 403
    for headers in (
        {"Host": "rebound.example"},
        {"Host": "localhost.example:80"},
        {"Origin": "http://other.example"},
        {"Origin": "null"},
        {"Sec-Fetch-Site": "same-site"},
    ):
        assert (await client.get("photographs/0/original", headers=headers)).status == 403
        assert (await put(client, view, COVER, **headers)).status == 403
        assert (await client.post("finish", headers=headers)).status == 403
    assert (await client.get("", headers={"Sec-Fetch-Site": "cross-site"})).status == 200
    for path in ("..%2Freview.py", "missing.js", "photographs/1"):
        assert (await client.get(path)).status == 404
    assert ((tmp_path / "out" / "party.tif").read_bytes(), server.finished.is_set()) == (before, False)


async def test_the_browser_s_command_line_names_only_a_private_file(page):
    server, _ = page
    with server.launch_file() as file:
        assert f'content="0;url={server.url}"' in file.read_text()
        assert server.url.split("/")[-2] not in file.as_uri()
        assert file.parent.stat().st_mode & 0o077 == 0
    assert not file.parent.exists()


async def test_both_images_come_upright_in_a_format_for_browsers_and_are_not_cached(page):
    _, client = page
    for path in ("original", f"result/{(await view_of(client))['result']}"):
        answer = await client.get(f"photographs/0/{path}")
        image = opened(await answer.read())
        assert (image.format, image.size, answer.headers["Cache-Control"]) == ("JPEG", (200, 130), "no-store")
        assert (np.abs(np.asarray(image, int) - SCENE)[55:80, 38:58].mean() < 3) == (path == "original")


async def test_a_second_tab_cannot_check_or_undo_what_it_has_not_seen(page, tmp_path):
    _, client = page
    old = await view_of(client)
    new = await (await put(client, old, COVER)).json()
    assert (await put(client, old, {"checked": True})).status == 409
    assert (await client.get(f"photographs/0/result/{old['result']}")).status == 409
    assert (await put(client, new, {"boxes": [{"box": [1, 2]}]})).status == 400
    assert (await (await put(client, new, COVER | {"checked": True})).json())["checked"]
    entry = json.loads((tmp_path / "out" / "anonymization.json").read_text())["images"]["party.tif"]
    assert (entry["boxes"], entry["checked"], entry["sha256"]) == ([[120, 90, 180, 120]], True, new["result"])


async def test_files_that_change_during_the_review_are_named_and_not_checked_unseen(page, tmp_path):
    _, client = page
    source, result = tmp_path / "photos" / "party.tif", tmp_path / "out" / "party.tif"
    result.write_bytes(file_of(SCENE, "TIFF"))
    view = await view_of(client)
    assert "Another program" in view["notes"][0]
    view = await (await put(client, view, {"checked": True})).json()
    assert (view["checked"], view["notes"]) == (False, [])
    assert not np.array_equal(opened(result.read_bytes()), SCENE)

    source.write_bytes(file_of(SCENE // 2, "TIFF"))
    assert "not made from this image" in (await view_of(client))["error"]
    result.unlink()
    assert "was deleted" in (await view_of(client))["error"]
    source.unlink()
    assert str(source) in (await view_of(client))["error"]


async def test_the_banner_names_another_format_that_lacks_a_new_cover(tmp_path):
    (tmp_path / "photos").mkdir()
    (tmp_path / "photos" / "party.png").write_bytes(file_of(SCENE))
    anonymize_files(tmp_path / "photos", tmp_path / "out", DETECTOR, file_format="webp")
    async with reviewing(tmp_path) as server, aiohttp.ClientSession(server.url) as client:
        assert await (await client.get("folder")).json() == []
        await put(client, await view_of(client), COVER)
        assert await (await client.get("folder")).json() == [
            "party.webp shows areas that party.png hides, at [120, 90, 180, 120]."
        ]
