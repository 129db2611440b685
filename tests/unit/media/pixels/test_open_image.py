"""Pictures that decoders stumble over: what is read of them, and which reason is given."""

import io
import struct
import zlib

import pytest
from PIL import Image

from facechain.media.pixels.open_image import ImageUnreadable, find_orientation, open_with_pillow


def png(width: int, height: int, *, depth: int, colour: int, pixels: bytes) -> bytes:
    """Return a PNG as Pillow writes none."""

    def chunk(name: bytes, data: bytes) -> bytes:
        return struct.pack(">I", len(data)) + name + data + struct.pack(">I", zlib.crc32(name + data))

    header = struct.pack(">IIBBBBB", width, height, depth, colour, 0, 0, 0)
    parts = (chunk(b"IHDR", header), chunk(b"IDAT", zlib.compress(pixels)), chunk(b"IEND", b""))
    return b"\x89PNG\r\n\x1a\n" + b"".join(parts)


def saved(coding: str, **options: object) -> bytes:
    file = io.BytesIO()
    Image.new("RGB", (16, 16), (90, 40, 10)).save(file, coding, **options)
    return file.getvalue()


def test_a_size_that_no_memory_holds_is_refused_by_the_header() -> None:
    with pytest.raises(ImageUnreadable) as raised:
        open_with_pillow(png(60_000, 60_000, depth=8, colour=2, pixels=b""))
    assert raised.value.code == "image-size"


def test_the_reader_of_heic_is_made_known_when_it_is_needed(monkeypatch: pytest.MonkeyPatch) -> None:
    heif = pytest.importorskip("pillow_heif", reason="the extra 'heic' is not installed")
    file = io.BytesIO()
    heif.from_pillow(Image.new("RGB", (64, 48), (200, 40, 40))).save(file)
    monkeypatch.setattr(Image, "OPEN", {name: item for name, item in Image.OPEN.items() if name != "HEIF"})
    monkeypatch.setattr(Image, "ID", [name for name in Image.ID if name != "HEIF"])
    for _ in range(2):
        assert open_with_pillow(file.getvalue()).getpixel((63, 47)) == pytest.approx((200, 40, 40), abs=4)


def test_damaged_metadata_turns_nothing() -> None:
    picture = open_with_pillow(saved("PNG", exif=b"Exif\x00\x00no metadata"))
    assert find_orientation(picture) is None
