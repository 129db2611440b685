"""What is marked says so, holds, and keeps its pixels and what others said."""

import io
import shutil
import sys
from pathlib import Path

import c2pa
import pytest
from PIL.PngImagePlugin import PngInfo

from facechain.media.errors import MarkError
from facechain.media.formats.identification import format_of
from facechain.media.marks.c2pa_reader import open_context
from facechain.media.marks.mark_summary import read_marks
from facechain.media.marks.source_type_reader import read_source
from facechain.media.marks.source_type_writer import TRAINED
from facechain.media.pixels.open_image import open_with_pillow
from facechain.media.pixels.pixel_hashing import decode_image, pixel_hash
from support.marking import ORIGIN, Listener, chain, marker, picture, time_stamps

FORMATS = {
    "png": ("PNG", {}),
    "jpeg": ("JPEG", {}),
    "webp": ("WEBP", {}),
    "lossless webp": ("WEBP", {"lossless": True}),
    "tiff": ("TIFF", {"compression": "tiff_lzw"}),
    "big tiff": ("TIFF", {"big_tiff": True}),
    "avif": ("AVIF", {}),
}
MANIFEST = {
    "claim_generator_info": [{"name": "another program"}],
    "assertions": [
        {
            "label": "c2pa.actions.v2",
            "data": {"actions": [{"action": "c2pa.created", "digitalSourceType": TRAINED}]},
        }
    ],
}
XMP = (
    '<x:xmpmeta xmlns:x="adobe:ns:meta/"><r:RDF xmlns:r="http://www.w3.org/1999/02/22-rdf-syntax-ns#">'
    '<r:Description r:about="" xmlns:i="http://iptc.org/std/Iptc4xmpExt/2008-02-29/" {}/></r:RDF></x:xmpmeta>'
)


def with_packet(text: str, form: str = "PNG") -> bytes:
    packet = XMP.format(text)
    if form == "TIFF":
        return picture(form, tiffinfo={700: packet.encode()})
    if form != "PNG":
        return picture(form, xmp=packet.encode())
    info = PngInfo()
    info.add_itxt("XML:com.adobe.xmp", packet)
    return picture(pnginfo=info)


@pytest.mark.parametrize("form, options", FORMATS.values(), ids=FORMATS)
def test_a_marked_picture_is_trusted_with_our_root_and_has_the_same_pixels(form, options) -> None:
    data = picture(form, **options)
    with marker() as mark:
        marked = mark(data)
        assert mark(marked) == marked
        assert mark.has_made(marked, data)
        assert not mark.has_made(data, data)
        assert not mark.has_made(marked, data + bytes(1))
    assert pixel_hash(decode_image(marked)) == pixel_hash(decode_image(data))
    told = read_marks(marked, roots=chain().root)
    assert (told["manifest"]["state"], told["manifest"]["problems"]) == ("trusted", [])
    assert told["manifest"]["sources"] == ["trainedAlgorithmicMedia"]
    assert told["manifest"]["actions"] == ["c2pa.created"]
    assert told["source_field"] == (None if form == "AVIF" else "trainedAlgorithmicMedia")
    registration = told["manifest"]["registration"]
    assert registration["pixel_hash"] == pixel_hash(decode_image(data)).hex()
    assert registration["author"] == ORIGIN.author.hex()


def test_a_reader_without_our_root_finds_nothing_but_an_unknown_signer() -> None:
    with marker() as mark:
        told = read_marks(mark(picture()))
    assert told["manifest"]["state"] == "valid"
    assert told["manifest"]["problems"] == ["signingCredential.untrusted"]


def test_the_manifest_of_somebody_else_is_kept() -> None:
    with marker("Other AG") as other, marker() as own:
        first = other(picture())
        second = own(first)
    told = read_marks(second, roots=chain().root + chain("Other AG").root)
    assert told["manifest"]["state"] == "trusted"
    assert told["manifest"]["earlier"] == [{"title": None, "has_manifest": True}]
    assert {item["signature_info"]["issuer"] for item in told["manifests"].values()} == {
        "Example GmbH",
        "Other AG",
    }


@pytest.mark.parametrize("form", ["PNG", "JPEG", "WEBP", "TIFF"])
def test_what_the_metadata_said_stays(form: str) -> None:
    with marker() as mark:
        marked = mark(with_packet('i:Event="a fair"', form))
    with open_with_pillow(marked) as found:
        packet = found.info["xmp"]
    assert b'i:Event="a fair"' in (packet.encode() if isinstance(packet, str) else packet)
    assert read_source(marked) == TRAINED


def test_a_picture_that_says_that_a_camera_took_it_is_not_marked() -> None:
    with marker() as mark, pytest.raises(MarkError, match=r"camera \(digitalCapture\)"):
        mark(
            with_packet(
                f'i:DigitalSourceType="{TRAINED.replace("trainedAlgorithmicMedia", "digitalCapture")}"'
            )
        )


def test_changed_pixels_are_noticed() -> None:
    with marker() as mark:
        marked = bytearray(mark(picture("TIFF")))
    marked[200] ^= 1
    told = read_marks(bytes(marked), roots=chain().root)
    assert told["manifest"]["state"] == "invalid"
    assert "assertion.dataHash.mismatch" in told["manifest"]["problems"]


def test_nothing_that_a_picture_names_is_fetched() -> None:
    data = picture()
    with Listener() as elsewhere, marker() as mark:
        signer, named = mark._signer._native, io.BytesIO()
        with c2pa.Builder(MANIFEST, context=open_context()) as builder:
            builder.set_remote_url(f"{elsewhere.url}/manifest.c2pa")
            builder.set_no_embed()
            builder.sign(signer, format_of(data).media_type, io.BytesIO(data), named)
        told = read_marks(named.getvalue())
        assert told["manifest"]["state"] == "elsewhere"
        assert told["manifest"]["elsewhere"] == f"{elsewhere.url}/manifest.c2pa"
        assert read_marks(mark(named.getvalue()))["manifest"]["state"] == "valid"
        assert elsewhere.asked == []


@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl stamps the time")
def test_a_named_authority_stamps_the_time(tmp_path: Path) -> None:
    with Listener(time_stamps(tmp_path)) as authority, marker(time_stamp_url=authority.url) as mark:
        marked = mark(picture())
        assert mark.has_made(marked, picture())
        assert len(authority.asked) == 1
    told = read_marks(marked, roots=chain().root)
    assert told["manifest"]["time"].startswith("20")
    with marker() as without:
        assert not without.has_made(marked, picture())


def test_an_authority_that_stamps_nothing_is_named() -> None:
    with (
        Listener() as authority,
        marker(time_stamp_url=authority.url) as mark,
        pytest.raises(MarkError, match=f"authority {authority.url} .* HTTP status 404"),
    ):
        mark(picture())


@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl signs")
def test_a_command_signs_and_one_with_another_key_is_refused(tmp_path: Path) -> None:
    for name in ("Example GmbH", "Other AG"):
        (tmp_path / f"{name}.pem").write_bytes(chain(name).key)
    sign = ["openssl", "dgst", "-sha256", "-sign"]
    with marker(command=[*sign, tmp_path / "Example GmbH.pem"]) as mark:
        assert read_marks(mark(picture()), roots=chain().root)["manifest"]["state"] == "trusted"
    another = "not a signature .* Example GmbH's certificate"
    with marker(command=[*sign, tmp_path / "Other AG.pem"]) as mark, pytest.raises(MarkError, match=another):
        mark(picture())


def test_a_command_that_fails_is_named_with_its_words() -> None:
    for command, words in (
        ([sys.executable, "-Ic", "exit('no such slot')"], "failed with exit code 1: no such slot"),
        (["/no/such/program"], "No such file"),
    ):
        with marker(command=command) as mark, pytest.raises(MarkError, match=words):
            mark(picture())


def test_a_photograph_with_covered_faces_is_not_declared_generated() -> None:
    with marker() as mark:
        marked = mark.for_covered_faces()(picture())
        with pytest.raises(MarkError, match="already marked as a photograph with covered faces"):
            mark(marked)
    manifest = read_marks(marked)["manifest"]
    assert (manifest["sources"], manifest["fingerprints"]) == (["humanEdits"], [])
    assert "org.facechain.faces_covered" in manifest["actions"]
    assert b"rainedAlgorithmicMedia" not in marked
