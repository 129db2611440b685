import re
from pathlib import Path
from typing import Any
from urllib.parse import urljoin

import aiohttp
import numpy as np
import pytest

from facechain.consensus.audit.absence_file import MAGIC as ABSENCE_MAGIC
from facechain.consensus.payloads import Attestation, Retract
from facechain.media.pixels.limits import MAX_SIDE_PIXELS
from facechain.node.explorer import search
from facechain.node.explorer.rendering import ago, count, static_files, when
from support.api import Served, register, serve, write_objects
from support.chain import ADMIN, SUBMITTER, seed
from support.pictures import Picture, altered, describe, encode_png, make_picture, picture_batch


async def _audit(served: Served, data: bytes | None, name: str = "image") -> tuple[int, str]:
    form = aiohttp.FormData(default_to_multipart=True)
    if data is None:
        form.add_field(name, "text")
    else:
        form.add_field(name, data, filename="face.png", content_type="image/png")
    async with served.session.post(f"{served.server.url}/audit", data=form) as response:
        return response.status, await response.text()


def _verdict(page: str) -> str:
    found = re.search(r'data-verdict="([a-z-]+)"', page)
    assert found, page
    return found.group(1)


async def test_index_folds_blocks_that_registered_nothing() -> None:
    async with serve() as served:
        await served.node.seal(5)
        told = await register(served.node)
        block = await served.node.seal(25)
        page = await served.page("/")
        assert '<meta http-equiv="refresh"' in page
        assert f'<a href="./block/7">7</a> to <a href="./block/{block.hash.hex()}">32</a>' in page
        assert "<b>5 images</b> in 1 batch · 6 provenance stages" in page
        assert "No registrations in 5 blocks" in page
        assert "genesis" in page
        older = await served.page("/?before=4")
        assert "No registrations in 3 blocks" in older
        assert told.pictures[0].pixel_hash.hex() not in older


async def test_index_follows_what_it_shows() -> None:
    async with serve() as served:
        first = await served.page("/")
        assert "<b>0</b>" in first
        assert await served.page("/") == first
        await served.node.seal(3)
        assert "<b>3</b></a> was mined" in await served.page("/")
        payload, header = picture_batch([make_picture(77)])
        await served.node.put(SUBMITTER, payload, header)
        assert "1 statement waiting" in await served.page("/")


async def test_index_shows_data_sets_without_private_or_withdrawn_images(tmp_path: Path) -> None:
    async with serve(objects=tmp_path) as served:
        assert "No data sets" in await served.page("/")
        told = await register(served.node, 20)
        private, header = picture_batch([make_picture(80)], public=False)
        await served.node.put(SUBMITTER, private, header)
        await served.node.put(SUBMITTER, Retract(target=told.batch.id, record=1, reason="a person"))
        await served.node.seal(3)
        write_objects(tmp_path, told.pictures)
        page = await served.page("/")
        assert page.count('<img class="face') == 4
        assert f'href="./image/{told.pictures[0].pixel_hash.hex()}"' in page
        for gone in (make_picture(80), told.pictures[1]):
            assert gone.pixel_hash.hex() not in page


async def test_block_page_shows_held_faces_and_says_which_are_not(tmp_path: Path) -> None:
    async with serve(objects=tmp_path) as served:
        told = await register(served.node)
        write_objects(tmp_path, told.pictures[:3])
        page = await served.page("/block/1")
        assert page.count('<img class="face') == 3
        assert page.count("image not on this node") == 2
        for item in told.pictures:
            assert f'href="../image/{item.pixel_hash.hex()}"' in page
        preview, grid = (await served.page(f"/statement/{told.batch.id.hex()}")).split('id="images"')
        preview, clusters = preview.split('id="clusters"')
        assert [part.count('<img class="face') for part in (preview, clusters, grid)] == [3, 3, 3]


async def test_block_page_goes_through_many_faces_in_pages() -> None:
    async with serve() as served:
        await register(served.node, 70)
        first, second = await served.page("/block/1"), await served.page("/block/1?page=2")
        assert (first.count('class="caption"'), second.count('class="caption"')) == (60, 10)
        assert "Page 2 of 2" in await served.page("/block/1?page=99")


async def test_image_page_shows_the_whole_provenance() -> None:
    async with serve() as served:
        told = await register(served.node)
        page = await served.page(f"/image/{told.pictures[0].pixel_hash.hex()}")
        places = [
            page.index(f'<span class="kind">{word}</span>')
            for word in (
                "Batch",
                "Clustering",
                "Release filter",
                "Generation",
                "Model",
                "Privacy",
                "Training data",
            )
        ]
        assert places == sorted(places)
        assert '"badge good">registered as AI-generated<' in page
        assert f"/v1/evidence/{told.pictures[0].pixel_hash.hex()}?claim=0" in page


async def test_image_page_of_an_unfiltered_batch_prints_filter_none() -> None:
    async with serve() as served:
        picture = make_picture(3)
        payload, header = picture_batch([picture])
        await served.node.put(SUBMITTER, payload, header)
        await served.node.seal()
        page = await served.page(f"/image/{picture.pixel_hash.hex()}")
        assert "No release filter compared these images" in page


async def test_image_page_tells_retraction_attestation_and_second_claims() -> None:
    async with serve() as served:
        told = await register(served.node)
        first, second = told.pictures[:2]
        await served.node.put(
            ADMIN, Attestation(batch=told.batch.id, record=0, pixel_hash=first.pixel_hash, note="")
        )
        for picture in (second, told.pictures[2]):
            await served.node.put(
                SUBMITTER, Attestation(batch=told.batch.id, record=2, pixel_hash=picture.pixel_hash, note="")
            )
        await served.node.put(
            ADMIN, Attestation(batch=told.batch.id, record=2, pixel_hash=second.pixel_hash, note="")
        )
        await served.node.put(SUBMITTER, Retract(target=told.batch.id, record=1, reason="too <close>"))
        payload, header = picture_batch([first])
        await served.node.put(SUBMITTER, payload, header)
        await served.node.seal()
        page = await served.page(f"/image/{first.pixel_hash.hex()}")
        assert '"badge good">attested<' in page
        assert "All registrations of this image" in page
        own = await served.page(f"/image/{told.pictures[2].pixel_hash.hex()}")
        assert "attested" not in own.split("</h1>", maxsplit=1)[0].split("<h1>")[1]
        assert "only by its own author" in own
        assert "only by its own author" in (await _audit(served, told.pictures[2].data))[1]
        assert "by 1 auditor" in (await _audit(served, first.data))[1]
        gone = await served.page(f"/image/{second.pixel_hash.hex()}")
        assert "too &lt;close&gt;" in gone
        assert "too <close>" not in gone


async def test_statement_account_and_network_pages_answer() -> None:
    async with serve() as served:
        told = await register(served.node)
        assert "blob-gan" in await served.page(f"/statement/{told.training.id.hex()}")
        assert "submitter" in await served.page(f"/account/{SUBMITTER.public.hex()}")
        network = await served.page("/network")
        assert "max_body_bytes" in network
        assert served.node.chain.network_id.hex() in network


async def test_search_goes_to_whatever_is_named() -> None:
    async with serve() as served:
        told = await register(served.node)
        waiting = await served.node.put(SUBMITTER, *picture_batch([make_picture(70)]))
        block_hash = served.node.chain.tree.tip.hash.hex()
        picture = told.pictures[0]
        for wanted, place in (
            ("1", "/block/1"),
            ("#1", "/block/1"),
            ("Block 1", "/block/1"),
            (f"{picture.file_hash.hex()}  {'long/' * 40}a.png", f"/image/{picture.file_hash.hex()}"),
            (f"sha256:{picture.file_hash.hex()}", f"/image/{picture.file_hash.hex()}"),
            (f"SHA256 ({block_hash}.png) = {picture.file_hash.hex()}", f"/image/{picture.file_hash.hex()}"),
            (f'"{told.batch.id.hex()[:9]}"', f"/statement/{told.batch.id.hex()}"),
            (f"{block_hash[:12]}…", f"/block/{block_hash}"),
            (f"0x{told.batch.id.hex()[:9]}", f"/statement/{told.batch.id.hex()}"),
            (f" {picture.pixel_hash.hex()[:7].upper()} ", f"/image/{picture.pixel_hash.hex()}"),
            (SUBMITTER.public.hex()[:12], f"/account/{SUBMITTER.public.hex()}"),
            (block_hash, f"/block/{block_hash}"),
            (block_hash.upper(), f"/block/{block_hash}"),
            (told.batch.id.hex(), f"/statement/{told.batch.id.hex()}"),
            (waiting.id.hex(), f"/statement/{waiting.id.hex()}"),
            (picture.pixel_hash.hex(), f"/image/{picture.pixel_hash.hex()}"),
            (picture.file_hash.hex(), f"/image/{picture.file_hash.hex()}"),
            (SUBMITTER.public.hex(), f"/account/{SUBMITTER.public.hex()}"),
        ):
            url = f"{served.server.url}/search"
            async with served.session.get(url, params={"q": wanted}, allow_redirects=False) as response:
                assert (response.status, response.headers.get("Location")) == (303, f".{place}"), wanted
            async with served.session.get(url, params={"q": wanted}) as response:
                assert response.status == 200
        missing = await served.page(f"/search?q={seed('unknown').hex()}", status=404)
        assert "Nothing was found for" in missing
        short = await served.page(f"/search?q={seed('unknown').hex()[:12]}", status=404)
        assert ("all 64 digits" in short, "for an image:" in short, "for an image:" in missing) == (
            True,
            False,
            True,
        )
        assert "&lt;script&gt;" in await served.page("/search?q=%3Cscript%3E", status=404)
        await served.page("/search?q=" + "a" * 201, status=400)
        assert "for an image:" not in await served.page("/search?q=99999", status=404)
        weights = await served.page(f"/search?q={told.training.decode_payload().artifact.hex()}")
        assert f"model/{told.training.id.hex()}" in weights
        assert "Enter a title" in await served.page("/search")


async def test_search_lists_what_begins_alike(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(search, "_HASH", re.compile("(0x)([0-9a-f]{0,64})"))
    async with serve() as served:
        told = await register(served.node)
        listed = await served.page("/search?q=0x")  # everything begins so
        assert "Several results match" in listed
        assert listed.count("<li>") > 10
        assert f'href="./block/{served.node.chain.tree.tip.hash.hex()}"' in listed
        assert told.batch.id.hex()[:12] in listed


async def test_search_reads_heights_as_people_write_them() -> None:
    for text in ("45", "#45", "1 067", "1,067", "1.067", "# 45"):
        assert bool(search._HEIGHT.fullmatch(text)) == (text != "# 45"), text
    async with serve() as served:
        assert "up to block 0" in await served.page("/search?q=1%20067", status=404)


async def test_audit_page_verifies_a_registered_image() -> None:
    async with serve() as served:
        told = await register(served.node)
        status, page = await _audit(served, told.pictures[1].data)
        assert (status, _verdict(page)) == (200, "verified")
        assert "Every pixel matches" in page
        assert f'href="./image/{told.pictures[1].pixel_hash.hex()}"' in page


async def test_audit_and_image_page_say_that_an_image_was_withdrawn() -> None:
    async with serve() as served:
        told = await register(served.node)
        first, second, third = told.pictures[:3]
        for target, record in ((told.batch.id, 0), (told.training.id, None)):
            await served.node.put(SUBMITTER, Retract(target=target, record=record, reason="shows a person"))
            await served.node.seal()
            _, page = await _audit(served, first.data)
            assert _verdict(page) == "withdrawn"
            assert "The image was withdrawn by its author: shows a person." in page
            assert '<span class="badge bad">withdrawn</span>' in await served.page(
                f"/image/{first.pixel_hash.hex()}"
            )
            for picture in (second, altered(third)):
                _, page = await _audit(served, picture.data)
                assert ("Its model was withdrawn" in page) is (record is None)
                assert (_verdict(page) == "withdrawn") is (record is None)


async def test_grids_and_pages_of_batches_and_stages_say_what_was_withdrawn() -> None:
    async with serve() as served:
        told = await register(served.node)
        batch, badge = f"/statement/{told.batch.id.hex()}", '<span class="badge bad">withdrawn</span>'
        block = f"/block/{served.node.chain.tree.tip.height - 1}"
        for page in (batch, block, f"/statement/{told.training.id.hex()}"):
            assert badge not in await served.page(page)
        await served.node.put(SUBMITTER, Retract(target=told.batch.id, record=1, reason="a person"))
        await served.node.seal()
        for page in (batch, block):
            text = await served.page(page)
            assert (text.count(badge), text.count("Withdrawn image 2")) == (1, 1), page
        await served.node.put(SUBMITTER, Retract(target=told.dataset.id, record=None, reason="<stolen>"))
        await served.node.seal()
        assert (await served.page(batch)).count(badge) == 1 + len(told.pictures)
        assert "Its training data was withdrawn by its author: &lt;stolen&gt;." in await served.page(batch)
        for stage, text in (
            (told.dataset, "It was withdrawn"),
            (told.training, "Its training data was withdrawn"),
        ):
            page = await served.page(f"/statement/{stage.id.hex()}")
            assert badge in page.split("</h1>")[0]
            assert f"{text} by its author" in page


async def test_audit_page_recognises_an_altered_image_by_its_look() -> None:
    async with serve() as served:
        told = await register(served.node)
        _, page = await _audit(served, altered(told.pictures[1]).data)
        assert _verdict(page) == "altered"
        assert f'href="./image/{told.pictures[1].pixel_hash.hex()}"' in page


async def test_audit_page_calls_no_picture_of_one_colour_a_copy_of_another() -> None:
    red, blue = (
        describe(encode_png(np.full((32, 32, 3), colour, np.uint8))) for colour in ((255, 0, 0), (0, 0, 255))
    )
    async with serve() as served:
        await served.node.put(SUBMITTER, *picture_batch([red]))
        await served.node.seal()
        assert _verdict((await _audit(served, red.data))[1]) == "verified"
        assert _verdict((await _audit(served, blue.data))[1]) == "not-found"


async def test_audit_page_compares_a_lossy_copy_by_its_look() -> None:
    async with serve() as served:
        told = await register(served.node)
        _, page = await _audit(served, _as_jpeg(told.pictures[1]))
        assert _verdict(page) == "altered"
        assert "These pixels are not registered" in page


def _as_jpeg(picture: Picture) -> bytes:
    import io

    from PIL import Image

    buffer = io.BytesIO()
    Image.open(io.BytesIO(picture.data)).save(buffer, "JPEG", quality=98, subsampling=0)
    return buffer.getvalue()


async def test_audit_page_does_not_find_a_stranger() -> None:
    async with serve() as served:
        await register(served.node)
        _, page = await _audit(served, make_picture(900).data)
        assert _verdict(page) == "not-found"


def _bombs() -> list[Any]:
    png = make_picture(1).data
    wide = png[:16] + (MAX_SIDE_PIXELS + 1).to_bytes(4, "big") + png[20:]
    return [
        pytest.param(b"no image at all", id="text"),
        pytest.param(png[:40], id="truncated"),
        pytest.param(wide, id="too wide"),
        pytest.param(b"\x00" * 5000, id="zeros"),
    ]


@pytest.mark.parametrize("data", _bombs())
async def test_audit_page_survives_bad_files(data: bytes) -> None:
    async with serve() as served:
        await register(served.node, 1)
        status, page = await _audit(served, data)
        assert (status, _verdict(page)) == (200, "unreadable")


async def test_a_damaged_proof_file_gets_a_message() -> None:
    async with serve() as served:
        told = await register(served.node, 1)
        proof = await served.get_bytes(f"/v1/evidence/{told.pictures[0].pixel_hash.hex()}")
        for data, verdict in (
            (proof, "verified"),
            (proof[:-100], "no-proof"),
            (b"hello", "no-proof"),
            (ABSENCE_MAGIC + b"cut off", "absence"),
        ):
            status, page = await _audit(served, data, name="proof")
            assert (status, re.findall('data-proof="([a-z-]+)"', page)) == (200, [verdict])
        for at in range(0, len(proof), len(proof) // 40):
            damaged = proof[:at] + bytes([proof[at] ^ 0x55]) + proof[at + 1 :]
            status, page = await _audit(served, damaged, name="proof")
            assert (at, status, "What to do" in page) == (at, 200, True)


async def test_audit_page_without_a_file_says_what_it_expects() -> None:
    async with serve() as served:
        assert (await _audit(served, None))[0] == 400
        assert (await _audit(served, b"x", name="other"))[0] == 400
        assert (await _audit(served, b""))[0] == 400
        async with served.session.post(f"{served.server.url}/audit", data=b"x") as response:
            assert response.status == 400
            assert "multipart/form-data" in await response.text()


async def test_missing_things_are_pages_that_say_so() -> None:
    async with serve() as served:
        for path in ("/block/9", f"/image/{seed('x').hex()}", f"/statement/{seed('x').hex()}"):
            assert "<h1>Not found</h1>" in await served.page(path, status=404)
        await served.page("/block/abc", status=400)
        await served.page("/static/../pages.py", status=404)
        await served.page("/static/nothing.css", status=404)


async def test_pages_load_nothing_from_elsewhere_and_run_nothing_inline() -> None:
    async with serve() as served:
        told = await register(served.node)
        name = told.pictures[0].pixel_hash.hex()
        for path in ("/", "/block/1", f"/image/{name}", "/audit", "/network", "/search?q="):
            page = await served.page(path)
            links = re.findall(r'(?:src|href|action)="([^"#]+)', page)
            outside = [
                link for link in links if not urljoin(f"//x/below{path}", link).startswith("//x/below/")
            ]
            assert links, path
            assert outside == [], path  # also when a proxy serves the node below a path of its own
            assert "http:" not in re.sub("<span data-node-url>[^<]*", "", page)  # text of a command
            assert "https:" not in page
            assert not re.search(r"\son[a-z]+=|style=|javascript:|<style", page), path
            assert all("src=" in tag for tag in re.findall(r"<script[^>]*>", page))
        for media_type, data in static_files().values():
            outside = re.sub(rb'xmlns="http://www.w3.org/2000/svg"', b"", data)
            assert b"http:" not in outside, media_type
            assert b"https:" not in outside, media_type
            assert b"@import" not in data


def test_values_are_shown_in_the_words_of_people() -> None:
    assert when(1_800_000_000_000) == "2027-01-15 08:00:00 UTC"
    assert when(2**64) == f"{2**64} ms"
    assert count(1234567) == "1\u202f234\u202f567"
    assert ago(0, 180_000) == "3 minutes ago"
    assert ago(5, 0) == "0 seconds ago"
