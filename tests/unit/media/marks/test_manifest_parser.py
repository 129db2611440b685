"""Manifests are found in every format that marks are written to, and damaged ones are told from none."""

import io
import json
import struct

import c2pa
import pytest

from facechain.consensus.base.errors import DecodeError
from facechain.media.marks.iscc import fingerprint
from facechain.media.marks.iscc_parser import read_units
from facechain.media.marks.manifest_parser import (
    ASSERTION_BYTES_MAX,
    FINGERPRINT,
    TIFF_TAG,
    Manifest,
    find_store,
    read_manifest,
    store_with_newest_manifest,
)
from facechain.media.marks.source_type_writer import TRAINED
from facechain.media.pixels.pixel_hashing import decode_image
from support.manifests import UNIT, binding, box, named, store, text
from support.marking import marker, picture


def units(manifest: Manifest) -> tuple[bytes, ...]:
    values = (value for algorithm, value in manifest.bindings if algorithm == FINGERPRINT)
    return tuple(unit for value in values for unit in read_units(value))


def in_png(content: bytes) -> bytes:
    return picture()[:33] + struct.pack(">I4s", len(content), b"caBX") + content + bytes(4)


def as_jpeg(content: bytes, *, part_bytes: int = 60_000) -> bytes:
    """A JPEG's head with a box in as many segments as it takes."""
    segments = []
    for number, start in enumerate(range(8, len(content), part_bytes), 1):
        part = b"JP\0\1" + struct.pack(">I", number) + content[:8] + content[start : start + part_bytes]
        segments.append(b"\xff\xeb" + struct.pack(">H", 2 + len(part)) + part)
    return b"\xff\xd8\xff\xe0\0\4ab" + b"".join(segments) + b"\xff\xeb\0\4ab\xff\xda"


@pytest.mark.parametrize("form", ["PNG", "JPEG", "WEBP", "TIFF", "AVIF"])
def test_a_marked_picture_tells_its_name_origin_and_fingerprint(form: str) -> None:
    data = picture(form)
    assert find_store(data) is None
    with marker("Other AG") as other, marker() as own:
        marked = own(other(data))
    found = find_store(marked)
    assert found is not None
    told = read_manifest(found)
    assert told.sources == (TRAINED,)
    assert fingerprint(decode_image(data)) in units(told)
    alone = store_with_newest_manifest(found)
    assert len(alone) < len(found)
    assert read_manifest(alone) == told
    with c2pa.Reader("application/c2pa", io.BytesIO(found)) as reader:
        assert json.loads(reader.json())["active_manifest"] == told.id


def test_a_store_in_many_segments_of_a_jpeg_is_put_together() -> None:
    content = store(named("c2pa.thumbnail", box(b"bidb", bytes(200_000))), binding(b"\x58\x22" + UNIT))
    found = find_store(as_jpeg(content))
    assert found == content
    assert units(read_manifest(found)) == (UNIT,)


@pytest.mark.parametrize(
    "value, codes",
    [
        (b"\x58\x22" + UNIT, (UNIT,)),
        (text("IQc=")[:5], ()),
        (b"\x78\x30IQcAAQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0eHw==", (UNIT,)),
        (b"\x98\x22" + b"".join(b"\x18" + bytes([byte]) for byte in UNIT), (UNIT,)),
        (text("no base64"), ()),
        (b"\x82\x19\x01\x00\x01", ()),
        (b"\xf6", ()),
    ],
    ids=["bytes", "short", "base64", "numbers", "text", "too large numbers", "nothing"],
)
def test_values_are_read_as_programs_write_them(value: bytes, codes: tuple[bytes, ...]) -> None:
    assert units(read_manifest(store(binding(value)))) == codes


def test_of_several_units_only_whole_ones_of_256_bits_count() -> None:
    other = b"\x00\x07" + bytes(32)
    short = b"\x21\x01" + bytes(8)
    assert read_units(other + UNIT + short + UNIT[:20]) == (other, UNIT)
    assert read_units(b"") == ()


def test_what_says_nothing_of_use_is_passed_over() -> None:
    odd = (
        named("c2pa.actions", box(b"cbor", b"\xa1" + text("actions") + b"\x82\x01\xa0")),
        named("c2pa.actions.v2", box(b"cbor", b"\xa1" + text("actions") + b"\x01")),
        named("c2pa.actions", box(b"cbor", b"\x80")),
        named("other", box(b"cbor", b"no CBOR")),
        named("json", box(b"json", b"{}")),
    )
    told = read_manifest(store(*odd))
    assert (told.id, told.sources, told.bindings) == ("urn:c2pa:1", (), ())


@pytest.mark.parametrize(
    "content",
    [
        b"",
        named("c2pa"),
        named("c2pa", box(b"jumb", b"\0\0\0\4abcd")),
        box(b"jumb", box(b"free")),
        store(named("c2pa.actions", box(b"cbor", b"\x01" + bytes(ASSERTION_BYTES_MAX)))),
    ],
    ids=["nothing", "no manifest", "a damaged one", "no label", "too much"],
)
def test_a_damaged_store_is_refused(content: bytes) -> None:
    with pytest.raises(DecodeError):
        read_manifest(content)


def test_pictures_without_a_store_have_none() -> None:
    tiff = picture("TIFF")
    media = box(b"ftyp", b"avif", bytes(4), b"avif")
    for data in (
        b"text",
        picture("GIF"),
        *(in_png(item) for item in (named("else"), box(b"jumb", box(b"free")), b"\0\0\0\2")),
        tiff[:9],
        picture("TIFF", tiffinfo={TIFF_TAG: "text"}),
        media + box(b"uuid", bytes(40)) + b"\0\0\0\1free",
        b"\xff\xd8\xff",
    ):
        assert find_store(data) is None
