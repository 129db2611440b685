"""C2PA's Soft Binding Resolution API, as other people's tools use it: the manifest of a stripped copy comes back."""

import base64
import io
import json
from pathlib import Path
from typing import Any

import aiohttp
import c2pa
import numpy as np
import pytest
from PIL import ExifTags, Image

from facechain.media.marks.iscc import fingerprint, soft_binding
from facechain.media.marks.manifest_parser import find_store, read_manifest, store_with_newest_manifest
from facechain.media.marks.mark_summary import read_watermarks
from facechain.media.pixels.pixel_hashing import decode_image
from facechain.media.watermark.embedding import embed
from facechain.media.watermark.registration_code import watermark_code
from facechain.media.watermark.trustmark_payload import TRUSTMARK, binding_of
from facechain.media.watermark.trustmark_reader import TrustMarkReader
from facechain.node.api.base import c2pa_manifest_index
from facechain.node.api.base.c2pa_manifest_index import ManifestIndex
from support.api import Served, serve, write_objects
from support.chain import SUBMITTER, seed
from support.marking import marker
from support.metadata import labelled_synthetic
from support.pictures import Picture, describe, encode_png, make_picture, picture_batch
from support.portrait import make_portrait
from support.registry import make_image_batch

SIDE = 64


def copy(data: bytes, form: str = "PNG", **options: Any) -> bytes:
    """Return a picture as a program saves it that knows nothing of marks."""
    buffer = io.BytesIO()
    with Image.open(io.BytesIO(data)) as opened:
        plain = Image.frombytes("RGB", opened.size, opened.convert("RGB").tobytes())
        plain.save(buffer, form, **options)
    return buffer.getvalue()


def marked(*numbers: int) -> tuple[Picture, ...]:
    with marker("Other AG") as other, marker() as mark:
        return tuple(describe(mark(other(make_picture(number, side=SIDE).data))) for number in numbers)


async def put(served: Served, pictures: tuple[Picture, ...]) -> None:
    await served.node.put(SUBMITTER, *picture_batch(pictures))


async def by_content(served: Served, data: bytes, query: str = "") -> list[tuple[str, int]]:
    """Return the names and scores that belong to a picture."""
    path = f"/v1/matches/byContent{query}"
    status, content, _ = await served.post(data, content_type="image/jpeg", token=None, path=path)
    assert status == 200, content
    return [(item["manifestId"], item["similarityScore"]) for item in content["matches"]]


def binding(data: bytes) -> str:
    return base64.b64encode(fingerprint(decode_image(data))).decode()


async def by_binding(served: Served, value: str, *, algorithm: str = "io.iscc.v0", **more: str) -> list[str]:
    query = {"alg": algorithm, "value": value, **more}
    content = await served.get("/v1/matches/byBinding", params=query)
    body = json.dumps({"alg": algorithm, "value": value}).encode()
    path = "/v1/matches/byBinding"
    _, posted, _ = await served.post(body, content_type="application/json", token=None, path=path)
    assert more or posted == content
    return [item["manifestId"] for item in content["matches"]]


async def test_the_manifest_of_a_stripped_copy_is_recovered(tmp_path: Path) -> None:
    async with serve(objects=tmp_path) as served:
        pictures = marked(1, 2)
        names = [read_manifest(find_store(item.data) or b"").id for item in pictures]
        write_objects(tmp_path, pictures)
        assert await by_binding(served, binding(pictures[0].data)) == [], "it is not registered yet"
        await put(served, pictures)
        await served.node.seal()
        assert await by_content(served, copy(pictures[0].data)) == [(names[0], 100)]
        ((name, score),) = await by_content(served, copy(pictures[1].data, "JPEG", quality=75))
        assert (name, score >= 85) == (names[1], True)
        recoded = binding(copy(pictures[1].data, "JPEG", quality=75))
        assert await by_binding(served, recoded) == [names[1]]
        assert await by_binding(served, recoded.replace("+", "-").replace("/", "_").rstrip("=")) == [names[1]]
        stranger = make_picture(900, side=SIDE).data
        assert await by_content(served, stranger) == []
        assert await by_binding(served, binding(stranger)) == []
        hint = f"?hintAlg=io.iscc.v0&hintValue={binding(pictures[0].data).replace('+', '%2B')}"
        assert await by_content(served, stranger, hint) == [(names[0], 99)], "100 is for the same bytes"

        store = find_store(pictures[0].data) or b""
        path = f"/v1/manifests/{names[0]}"
        assert await served.get_bytes(path) == store
        assert (
            await served.get_bytes(f"{path}?returnActiveManifest=true")
            == store_with_newest_manifest(store)
            != store
        )
        with c2pa.Reader("application/c2pa", io.BytesIO(await served.get_bytes(path))) as reader:
            assert json.loads(reader.json())["active_manifest"] == names[0]


async def test_each_unit_of_a_binding_finds_the_manifest_and_the_same_bytes_score_100(tmp_path: Path) -> None:
    source = labelled_synthetic(make_picture(1, side=SIDE).data)
    with marker() as mark:
        pictures = (describe(mark(source)),)
    write_objects(tmp_path, pictures)
    (tmp_path / "manifests").write_bytes(pictures[0].file_hash.ljust(80, b"\0"))  # as release 0.2.0 had it
    value = soft_binding(source)
    image, data, instance = value[:34], value[34:68], value[68:]
    async with serve(objects=tmp_path) as served:
        await put(served, pictures)
        await served.node.seal()
        for units, scores in (
            (value, [100]),
            (instance, [100]),
            (image, [99]),
            (data, [99]),
            (image[:-1] + bytes([image[-1] ^ 0xFF]), [96]),
            (instance[:-1] + bytes([instance[-1] ^ 1]), []),
            (instance[:2] + image[2:], []),
        ):
            query = {"alg": "io.iscc.v0", "value": base64.b64encode(units).decode()}
            found = await served.get("/v1/matches/byBinding", params=query)
            assert [item["similarityScore"] for item in found["matches"]] == scores
    assert not (tmp_path / "manifests").exists()


async def test_flat_images_do_not_match_each_other(tmp_path: Path) -> None:
    red, blue, green = (encode_png(np.full((SIDE, SIDE, 3), 200 * row, np.uint8)) for row in np.eye(3))
    with marker() as mark:
        pictures = (describe(mark(red)), describe(mark(blue)))
    write_objects(tmp_path, pictures)
    async with serve(objects=tmp_path) as served:
        await put(served, pictures)
        await served.node.seal()
        assert await by_binding(served, binding(green)) == []
        assert await by_binding(served, base64.b64encode(soft_binding(green)).decode()) == []
        assert await by_content(served, green) == []
        assert len(await by_content(served, red)) == 1


async def test_what_is_left_of_a_watermarked_picture_leads_to_its_manifest(tmp_path: Path) -> None:
    sealed = embed(make_portrait(512, seed=5), watermark_code(seed("batch"), 0))
    with marker() as mark:
        data = mark(encode_png(np.frombuffer(sealed.rgb, np.uint8).reshape(512, 512, 3)))
    payload, header = make_image_batch([data])
    write_objects(tmp_path, (describe(data),))
    with Image.open(io.BytesIO(data)) as opened:
        opened.convert("RGB").crop((80, 80, 432, 432)).save(part := io.BytesIO(), "JPEG", quality=80)
    async with serve(objects=tmp_path) as served:
        await served.node.put(SUBMITTER, payload, header)
        await served.node.seal()
        ((name, score),) = await by_content(served, part.getvalue())
        assert name == read_manifest(find_store(data) or b"").id
        assert 50 < score < 100
        form = aiohttp.FormData()
        form.add_field("image", part.getvalue(), filename="a.jpg", content_type="image/jpeg")
        async with served.session.post(f"{served.server.url}/detect", data=form) as response:
            page = await response.text()
        assert 'data-finding="altered"' in page
        assert "the watermark led to it, not the perceptual hash" in page


def watermarked(number: int) -> np.ndarray:
    """Return a portrait with the watermark of the first image of `make_image_batch`."""
    sealed = embed(make_portrait(384, seed=number), watermark_code(seed("batch"), 0))
    return np.frombuffer(sealed.rgb, np.uint8).reshape(384, 384, 3)


async def test_a_watermark_counts_in_either_orientation_but_not_in_another_image(tmp_path: Path) -> None:
    with marker() as mark:
        data = mark(encode_png(watermarked(5)))
    name, code = read_manifest(find_store(data) or b"").id, watermark_code(seed("batch"), 0)
    write_objects(tmp_path, (describe(data),))
    part, exif = Image.fromarray(watermarked(5)[50:334, 50:334]), Image.Exif()
    exif[ExifTags.Base.Orientation] = 6
    async with serve(objects=tmp_path) as served:
        await served.node.put(SUBMITTER, *make_image_batch([data]))
        await served.node.seal()
        other = encode_png(watermarked(2))
        assert read_watermarks(other, TrustMarkReader(None, print))["watermark"] == code.hex()
        assert await by_content(served, other) == []
        # Release 0.2.0 watermarked the pixels as they are stored; now it is done as they are displayed.
        for form, stored in (("PNG", part), ("WEBP", part), ("PNG", part.rotate(90))):
            stored.save(buffer := io.BytesIO(), form, exif=exif, lossless=True)
            turned = buffer.getvalue()
            assert [found for found, _ in await by_content(served, turned)] == [name]
            assert read_watermarks(turned, TrustMarkReader(None, print))["watermark"] == code.hex()
            _, answer, _ = await served.post(turned, content_type="image/png", token=None, path="/v1/detect")
            assert (answer["result"], answer["match"]["has_watermark"]) == ("altered", True)


async def test_a_value_that_a_reader_of_trustmarks_found_leads_to_the_manifest(tmp_path: Path) -> None:
    with marker() as mark:
        data = mark(make_picture(1, side=SIDE).data)
    payload, header = make_image_batch([data])
    write_objects(tmp_path, (describe(data),))
    name = read_manifest(find_store(data) or b"").id

    def value(text: str) -> str:
        return base64.b64encode(text.encode()).decode()

    own = value(binding_of(watermark_code(seed("batch"), 0)))
    async with serve(objects=tmp_path) as served:
        await served.node.put(SUBMITTER, payload, header)
        await served.node.seal()
        assert await by_binding(served, own, algorithm=TRUSTMARK) == [name]
        assert await by_binding(served, value("2*" + "01" * 34), algorithm=TRUSTMARK) == []
        assert await by_binding(served, value("1*" + "0" * 61), algorithm=TRUSTMARK) == []
        hint = f"?hintAlg={TRUSTMARK}&hintValue={own}"
        assert await by_content(served, make_picture(900, side=SIDE).data, hint) == [(name, 100)]
        for wrong in ("2*012", "0101", ""):
            query = {"alg": TRUSTMARK, "value": value(wrong)}
            await served.get("/v1/matches/byBinding", params=query, status=400)
    async with serve() as served:
        await served.get("/v1/matches/byBinding", params={"alg": TRUSTMARK, "value": own}, status=404)


async def test_images_that_come_and_go_are_noticed(tmp_path: Path) -> None:
    pictures = marked(1, 2)
    write_objects(tmp_path / "fetched", pictures[:1])
    async with serve(objects=tmp_path) as served:
        await put(served, pictures)
        await served.node.seal()
        values = [binding(item.data) for item in pictures]
        assert [len(await by_binding(served, value)) for value in values[1:]] == [0]
        write_objects(tmp_path, pictures)
        (name,) = await by_binding(served, values[1])
        digest = pictures[1].file_hash
        (tmp_path / digest.hex()[:2] / digest.hex()).unlink()
        assert await by_binding(served, values[1]) == []
        assert (await served.get(f"/v1/manifests/{name}", status=404))["error"][
            "code"
        ] == "manifest-not-found"
    with (tmp_path / c2pa_manifest_index.FILE_NAME).open("ab") as rows:
        rows.write(b"unfinished")
    again = ManifestIndex(tmp_path)
    assert again.named(name) == [digest], "it is known after a start, before anything is read"


def test_many_new_images_are_looked_into_in_steps(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(c2pa_manifest_index, "MANIFESTS_PER_STEP", 2)
    write_objects(tmp_path, tuple(make_picture(number) for number in range(5)))
    index = ManifestIndex(tmp_path)
    assert [index.catch_up() for _ in range(4)] == [False, False, True, True]
    assert index.alike(bytes(32), max_distance=256) == [], "they have no manifest"


async def test_what_cannot_be_asked_is_refused(tmp_path: Path) -> None:
    async with serve(objects=tmp_path, origins=frozenset({"*"})) as served:
        assert await served.get("/v1/services/supportedAlgorithms") == {
            "watermarks": [{"alg": "com.adobe.trustmark.P"}],
            "fingerprints": [{"alg": "io.iscc.v0"}],
        }
        for query in (
            {"alg": "com.example.unknown", "value": "IQc="},
            {"alg": "io.iscc.v0", "value": "IQc="},
            {"alg": "io.iscc.v0", "value": "no base64"},
            {"alg": "io.iscc.v0"},
            {"alg": "io.iscc.v0", "value": binding(make_picture(1).data), "maxResults": "0"},
        ):
            await served.get("/v1/matches/byBinding", params=query, status=400)
        await served.get("/v1/manifests/urn:c2pa:1?returnActiveManifest=maybe", status=400)
        path = "/v1/matches/byContent"
        assert (await served.post(b"text", content_type="text/plain", token=None, path=path))[0] == 415
        assert (await served.post(b"text", content_type="image/png", token=None, path=path))[0] == 400
        assert (await served.post(b"{}", content_type="application/json", path="/v1/matches/byReference"))[
            0
        ] == 404
        url = f"{served.server.url}/v1/services/supportedAlgorithms"
        async with served.session.get(url, headers={"Origin": "https://reader.example"}) as response:
            assert response.headers["Access-Control-Allow-Origin"] == "https://reader.example"
    async with serve() as served:
        value = binding(make_picture(1).data)
        await served.get("/v1/matches/byBinding", params={"alg": "io.iscc.v0", "value": value}, status=404)
