"""The page that tells everybody whether an image is AI-generated, as it answers without a browser."""

import base64
import io
import json
import re
from pathlib import Path
from urllib.parse import urljoin

import aiohttp
from PIL import Image

from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.signing import NodeKey, Purpose
from facechain.consensus.payloads import Retract
from facechain.media.marks.facts.trust_lists import TrustLists
from facechain.node.api.routes import ROUTES
from support.api import TOKEN, Served, register, serve, write_objects
from support.chain import SUBMITTER
from support.credentials import action, created, edited, maker
from support.marking import chain, marker
from support.pictures import altered, describe, make_picture, picture_batch
from support.portrait import portrait_file


async def ask(served: Served, data: bytes, path: str = "/detect") -> tuple[int, str]:
    form = aiohttp.FormData()
    form.add_field("image", data, filename="a.png", content_type="image/png")
    async with served.session.post(served.server.url + path, data=form) as response:
        return response.status, await response.text()


def answer_of(page: str) -> str:
    return page[page.index('<section class="verdict') : page.index('<form class="drop')]


async def test_both_addresses_give_one_answer_and_nothing_needs_an_account() -> None:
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
            assert words in re.findall("<h2.*?</h2>", page)[0]
            assert answer_of((await ask(served, data, "/audit"))[1]) == answer_of(page)
            assert ("not guess from the pixels" in page) == (finding == "not-found")
            assert ('class="verdict unconfirmed"' in page) == (finding == "altered")
            assert "good" not in answer_of(page)
        assert "No AI label in the metadata" in page
        assert "would get the same result" in page
        photograph = created(maker("Example Camera"), "digitalCapture", data=portrait_file(3, form="JPEG"))
        _, page = await ask(served, photograph)
        assert 'data-finding="says-otherwise"' in page
        assert "not guess from the pixels." in page
        status, page = await ask(served, b"no picture")
        assert (status, "cannot be read as an image" in page) == (400, True)
        proof = await served.get_bytes(f"/v1/evidence/{told.pictures[0].pixel_hash.hex()}")
        assert 'data-proof="verified"' in (await ask(served, proof))[1]


async def test_a_changed_region_is_highlighted_in_both_images(tmp_path: Path) -> None:
    original = describe(portrait_file(3, side=384))
    with Image.open(io.BytesIO(original.data)) as opened:
        opened.paste("red", (130, 130, 150, 150))
        opened.resize((768, 768)).save(copy := io.BytesIO(), "PNG")
    async with serve(objects=tmp_path) as served:
        await served.node.put(SUBMITTER, *picture_batch([original]))
        await served.node.seal()
        write_objects(tmp_path, [original])
        _, page = await ask(served, copy.getvalue())
        assert f'src="./thumbnail/{original.file_hash.hex()}"' in page
        shown = re.sub("<.*?>", "", answer_of(page).partition("<details")[0])
        assert set(re.findall("[0-9a-f]{64}", shown)) == {SUBMITTER.public.hex()}
        assert "style=" not in page  # the content security policy would ignore it
        for side, size, middle in (("image", 768, 280), ("reference", 384, 140)):
            box = r'<rect x="(\d+)" y="(\d+)" width="(\d+)" height="(\d+)"'
            (found,) = re.findall(rf'viewBox="0 0 {size} {size}"[^>]*"{side}">\s*{box}', page)
            left, top, width, height = map(int, found)
            assert left < middle < left + width < size * 0.6
            assert top < middle < top + height < size * 0.6
        assert "data-regions" not in (await ask(served, original.data))[1]


async def test_the_signer_of_each_step_is_named_as_text() -> None:
    generated = created(maker("Example Generator"), "trainedAlgorithmicMedia")
    async with serve() as served:
        _, page = await ask(served, edited(maker("<b>Editor"), generated, action("cropped")))
    assert re.findall(r"<li><b>(.*?):</b>\s*signed by someone who calls themselves ([^<\n]+)", page) == [
        ("This file", "&lt;b&gt;Editor"),
        ("Earlier version", "Example Generator"),
    ]


async def test_a_node_can_serve_only_this_page(tmp_path: Path) -> None:
    async with serve(objects=tmp_path, detect_only=True) as served:
        told = await register(served.node)
        write_objects(tmp_path, told.pictures)
        first, url = told.pictures[0], served.server.url
        pages = [await served.page("/"), await served.page("/detect")]
        pages += [(await ask(served, data))[1] for data in (first.data, altered(first).data, b"text", b"")]
        assert 'data-finding="marked"' in pages[2]
        links = {link for page in pages for link in re.findall(r'(?:src|href|action)="(\./[^"]*)', page)}
        assert f"./thumbnail/{first.file_hash.hex()}" in links
        for link in (*links, "./healthz"):
            async with served.session.get(urljoin(url, link)) as response:
                assert (link, response.status) == (link, 200)
        hashes = {"hashes": [first.pixel_hash.hex()]}
        async with served.session.post(f"{url}/v1/look-ups", json=hashes) as response:
            assert (await response.json())["images"][0]["claims"] == 1

        others = [(row.method, row.path) for row in ROUTES if row.path not in {"/healthz", "/v1/look-ups"}]
        others += [("GET", path) for path in ("/audit", "/network", "/gallery", "/block/1", "/openapi.json")]
        for method, path in others:
            target = url + re.sub("{.*?}", first.pixel_hash.hex(), path)
            headers = {"Authorization": f"Bearer {TOKEN}"}
            async with served.session.request(method, target, headers=headers) as response:
                assert (path, response.status) == (path, 404)
                assert (await response.text()).count("no-such-path") == 1


async def test_the_page_names_a_trusted_signer_and_keeps_technical_terms_in_the_details() -> None:
    with marker() as mark:
        marked = describe(mark(make_picture(900).data))
    async with serve(trust_lists=TrustLists(signers=chain().root)) as served:
        await served.node.put(SUBMITTER, *picture_batch([marked]))
        await served.node.seal()
        _, page = await ask(served, marked.data)
    (headline,) = re.findall("<h2 id=.finding.>(.*?)</h2>", page)
    assert headline.startswith(
        "This image is AI-generated, according to Example GmbH, who signed it. It was registered on"
    )
    assert "key " not in headline
    shown = re.sub("<details.*?</details>", "", answer_of(page), flags=re.DOTALL)
    assert "registered these pixels as AI-generated" in shown
    assert not re.search("trainedAlgorithmicMedia|registered, verified|badge warn", shown)
    assert "trainedAlgorithmicMedia" in page
    assert re.findall('"badge( strong)?">confidence: ([a-z]+)', shown) == [
        (" strong", "high"),
        ("", "low"),
        (" strong", "high"),
    ]


async def test_a_signed_answer_is_checked_by_the_page() -> None:
    async def check(served, answer, image=None):
        form = aiohttp.FormData()
        form.add_field("image" if image is None else "proof", answer, filename="answer.json")
        if image is not None:
            form.add_field("image", image, filename="a.png")
        async with served.session.post(f"{served.server.url}/detect", data=form) as response:
            page = await response.text()
        assert (response.status, "image editor" in page) == (200, False)
        return re.findall('data-saved-result="([a-z-]+)"', page)[0], page

    image = make_picture(901).data
    async with serve() as served:
        answer = await signed_answer(served, image)
        verdict, page = await check(served, answer)
        assert (verdict, "signed by this node" in page, "No sign of AI generation" in page) == (
            "verified",
            True,
            True,
        )
        assert (await check(served, answer.decode().encode("utf-16"), image))[0] == "verified"
        assert (await check(served, answer, make_picture(902).data))[0] == "other-file"
        for changed in (answer.replace(b"No sign", b"A sign"), answer[:-40]):
            assert (await check(served, changed))[0] == "failed"
    async with serve() as another:
        assert (await check(another, answer))[0] == "unvouched"


async def signed_answer(served: Served, image: bytes) -> bytes:
    return base64.b64decode(re.findall('application/json;base64,([^"]+)', (await ask(served, image))[1])[0])


async def test_withdrawal_is_the_first_thing_said_of_an_image_and_of_its_copy() -> None:
    async with serve() as served:
        told = await register(served.node)
        await served.node.put(SUBMITTER, Retract(target=told.batch.id, record=0, reason="flawed"))
        await served.node.seal()
        for picture, which in ((told.pictures[0], "this"), (altered(told.pictures[0]), "a matching")):
            answer = answer_of((await ask(served, picture.data))[1])
            said = re.sub("<.*?>", "", answer).strip()
            assert said.startswith(f"The registration of {which} image was withdrawn.")
            assert "not on this node" not in answer
        page = await served.page(f"/image/{told.pictures[0].pixel_hash.hex()}")
        assert re.search(r"<h1>Image\s*<[^>]*>withdrawn<", page)


async def test_signed_answer_alone_is_out_of_date_once_its_image_is_withdrawn() -> None:
    async with serve() as served:
        collection = await register(served.node)
        first, second = (picture.data for picture in collection.pictures[:2])
        old, other = await signed_answer(served, first), await signed_answer(served, second)
        await served.node.put(SUBMITTER, Retract(target=collection.batch.id, record=0, reason="<b>flawed"))
        await served.node.seal()
        page = answer_of((await ask(served, old))[1])
        assert re.search("valid, but out of date.*&lt;b&gt;flawed.*Do not use the image", page, re.DOTALL)
        assert 'class="verdict verified"' not in page
        for current in (other, await signed_answer(served, first)):
            assert "out of date" not in (await ask(served, current))[1]


async def test_signed_answer_with_a_malformed_registration_is_still_shown() -> None:
    async with serve() as served:
        image = (await register(served.node)).pictures[0].data
        content, key = json.loads(await signed_answer(served, image)), NodeKey.from_seed(bytes(range(32)))
        del content["signature"]
        content["detector"]["node_key"] = key.public.hex()
        good, network = content["detection"]["registration"], bytes.fromhex(content["detector"]["network_id"])
        changes = [{"record_index": value} for value in (-1, 2**70, "0", None)]
        changes += [{name: value} for name in ("batch", "pixel_hash", "result") for value in ("", "ab", [])]
        for registration in ("text", [1], {}, *(good | change for change in changes)):
            content["detection"]["registration"] = registration
            digest = sha256(
                json.dumps(content, sort_keys=True, separators=(",", ":"), ensure_ascii=False).encode()
            )
            signature = key.sign(Purpose.DETECTION_RESULT, network, digest)
            status, page = await ask(served, json.dumps(content | {"signature": signature.hex()}).encode())
            assert status == 200, registration
            assert 'data-saved-result="unvouched"' in page


async def test_the_node_keeps_no_image_that_it_checks(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    async with serve(objects=tmp_path / "objects") as served:
        registered = (await register(served.node)).pictures[0]
        for data in (registered.data, make_picture(901).data):
            assert (await ask(served, data))[0] == 200
            assert [
                path for path in tmp_path.rglob("*") if path.is_file() and data in path.read_bytes()
            ] == []
