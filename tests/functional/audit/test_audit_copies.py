"""Copies as people keep them: the command, the API and the explorer's page give one answer."""

import io
import json
import urllib.request
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from PIL import Image, ImageOps

from facechain.cli.main import run
from facechain.client import NodeClient
from facechain.client.base.low_level_client import NodeApi
from facechain.media.pixels.pixel_hashing import file_hash
from support.api_thread import ApiThread
from support.commands import Capture, output, report
from support.image_files import png_of
from support.pictures import make_picture
from support.submitting import images, submit

ORIENTATION = 0x0112


def coded(picture: Image.Image, coding: str, **options: Any) -> bytes:
    buffer = io.BytesIO()
    picture.save(buffer, coding, **options)
    return buffer.getvalue()


def enlarged(picture: Image.Image) -> Image.Image:
    return picture.resize((256, 256), Image.Resampling.BICUBIC)


def turned_by_exif(picture: Image.Image) -> bytes:
    exif = Image.Exif()
    exif[ORIENTATION] = 6
    return coded(
        enlarged(picture).transpose(Image.Transpose.ROTATE_90), "JPEG", quality=95, exif=exif.tobytes()
    )


def on_a_page(picture: Image.Image) -> Image.Image:
    page = Image.new("RGB", (900, 600), "white")
    page.paste(enlarged(picture), (300, 200))
    page.paste("#203040", (0, 0, 900, 40))
    return page


def page_of(url: str, data: bytes) -> str:
    """Return the explorer's answer about an uploaded file."""
    body = (
        b'--x\r\nContent-Disposition: form-data; name="image"; filename="a"\r\n\r\n' + data + b"\r\n--x--\r\n"
    )
    request = urllib.request.Request(
        f"{url}/audit", body, {"Content-Type": "multipart/form-data; boundary=x"}, method="POST"
    )
    with urllib.request.urlopen(request, timeout=60) as response:
        text: str = response.read().decode()
    return text


def test_one_answer_everywhere(image_node: ApiThread, tmp_path: Path, capsys: Capture) -> None:
    output(capsys, *submit(images(tmp_path / "faces", 3)))
    picture = Image.open(io.BytesIO(make_picture(1).data)).convert("RGB")
    grey = Image.fromarray(np.asarray(picture.convert("L"), np.uint16) * 256 + 7)
    copies = {
        "opaque alpha": (coded(picture.convert("RGBA"), "PNG"), "verified", None),
        "bmp": (coded(picture, "BMP"), "verified", None),
        "tiff": (coded(picture, "TIFF"), "verified", None),
        "avif": (coded(enlarged(picture), "AVIF", quality=90), "altered", None),
        "grey of 16 bits": (coded(grey, "PNG"), "altered", None),
        "exif": (turned_by_exif(picture), "altered", None),
        "mirrored": (coded(ImageOps.mirror(picture), "PNG"), "altered", "mirrored"),
        "turned": (coded(picture.transpose(Image.Transpose.ROTATE_90), "PNG"), "altered", "turned"),
        "framed": (
            coded(ImageOps.expand(enlarged(picture), 30, "white"), "PNG"),
            "altered",
            "with a border or page around it",
        ),
        "screenshot": (coded(on_a_page(picture), "PNG"), "altered", "with a border or page around it"),
    }
    folder = tmp_path / "copies"
    folder.mkdir()
    for name, (data, _, _) in copies.items():
        (folder / f"{name}.png").write_bytes(data)
    assert run(["audit", str(folder), "--json"]) == 2
    answers = {
        Path(answer["subject"]).stem: answer
        for answer in map(json.loads, capsys.readouterr().out.splitlines())
    }
    for name, (data, result, change) in copies.items():
        answer = answers[name]
        assert (name, answer["result"]) == (name, result)
        assert answer["claims"][0]["story"]["pixel_hash"] == make_picture(1).pixel_hash.hex()
        page = page_of(image_node.url, data)
        assert f'data-verdict="{result}"' in page
        if result == "verified":
            assert answer["headline"].endswith("same pixels, but the file was re-encoded")
            continue
        assert (name, answer["match"]["change"]) == (name, change)
        assert answer["match"]["distance"] <= answer["match"]["threshold"]
        if change is not None:
            assert answer["headline"].endswith(change)
            assert f"{change}." in page


def test_a_proof_holds_for_the_same_pixels_with_opaque_alpha(image_node, tmp_path, capsys):
    output(capsys, *submit(images(tmp_path / "faces", 2)))
    original, copy, proof = (tmp_path / name for name in ("a.png", "b.png", "a.fcproof"))
    original.write_bytes(make_picture(1).data)
    Image.open(original).convert("RGBA").save(copy)
    output(capsys, "audit", str(original), "--proof", str(proof))
    assert run(["verify", str(copy), str(proof)]) == 0
    assert "same pixels, but the file was re-encoded" in report(capsys)


class PartlySearchingNode(NodeApi):
    """Answers as a node of release 0.2.0 does when the original is beyond its first 2 million images."""

    async def get(self, path: str, query: Any = None) -> Any:
        answer = await super().get(path, query)
        return answer | {"complete": False, "matches": []} if path.startswith("/v1/looks/") else answer


def test_an_incomplete_search_cannot_tell(
    image_node: ApiThread, tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    output(capsys, *submit(images(tmp_path / "faces", 2)))
    data = coded(ImageOps.mirror(Image.open(io.BytesIO(make_picture(1).data))), "PNG")
    monkeypatch.setattr("facechain.client.base.api_tokens.NodeApi", PartlySearchingNode)
    with NodeClient(image_node.url, network=image_node.genesis.network_id.hex()) as client:
        found = client.audit(data)
    assert found.result == "cannot-tell"
    assert "search" in found.judgement.headline


@pytest.mark.usefixtures("mixed_folders")
def test_transparent_deep_and_animated_images_are_registered_and_shown(image_node, tmp_path, capsys):
    first, second, third, fourth = (Image.open(io.BytesIO(make_picture(n).data)) for n in range(4))
    first.putalpha(Image.linear_gradient("L").resize(first.size))
    files = {
        "cut-out.png": coded(first, "PNG"),
        "deep.png": png_of(np.asarray(second, np.uint16) * 256 + 7),
        "film.webp": coded(third, "WEBP", save_all=True, append_images=[fourth], lossless=True),
        "film.gif": coded(fourth, "GIF", save_all=True, append_images=[third]),
    }
    (folder := tmp_path / "images").mkdir()
    for name, data in files.items():
        (folder / name).write_bytes(data)
    output(capsys, *submit(folder))
    (folder / "saved-again.png").write_bytes(coded(third, "PNG", save_all=True, append_images=[fourth]))
    assert run(["audit", str(folder)]) == 0
    for data in files.values():
        with urllib.request.urlopen(
            f"{image_node.url}/thumbnail/{file_hash(data).hex()}", timeout=60
        ) as response:
            assert Image.open(response).size == first.size
    other_ending = tmp_path / "other-ending.png"
    other_ending.write_bytes(coded(third, "PNG", save_all=True, append_images=[second]))
    assert run(["audit", str(other_ending)]) == 2
