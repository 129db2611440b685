"""Which files are registered, and that the pixel hash does not depend on their coding."""

import io
import struct
import sys
import tracemalloc
import zlib
from collections.abc import Callable

import numpy as np
import pytest
from PIL import Image

from facechain.media.formats.identification import PNG_SIGNATURE
from facechain.media.pixels import limits
from facechain.media.pixels.limits import MAX_SIDE_PIXELS
from facechain.media.pixels.pixel_hashing import (
    ImageRejected,
    Pixels,
    decode_as_displayed,
    decode_image,
    file_hash,
    is_lossy,
    pixel_hash,
)


def noise(height: int = 32, width: int = 32, channels: int = 3) -> np.ndarray:
    shape = (height, width, channels) if channels > 1 else (height, width)
    return np.random.default_rng(7).integers(0, 256, shape, dtype=np.uint8)


def coded(picture: Image.Image, coding: str, **options: object) -> bytes:
    buffer = io.BytesIO()
    picture.save(buffer, coding, **options)
    return buffer.getvalue()


def png(mode: str = "RGB", **options: object) -> bytes:
    return coded(Image.fromarray(noise()).convert(mode), "PNG", **options)


def webp(*, lossless: bool = True, **options: object) -> bytes:
    return coded(Image.fromarray(noise()), "WEBP", lossless=lossless, **options)


def chunk(name: bytes, data: bytes) -> bytes:
    return struct.pack(">I", len(data)) + name + data + struct.pack(">I", zlib.crc32(name + data))


def raw_png(*, width: int = 4, height: int = 4, depth: int = 8, colour: int = 2, extra: bytes = b"") -> bytes:
    """Write a PNG by hand, so that it can say what no library writes."""
    samples = {0: 1, 2: 3, 3: 1, 4: 2, 6: 4}[colour]
    row = b"\x00" + bytes((min(width, 64) * samples * depth + 7) // 8)
    pixels = zlib.compress(row * min(height, 64))
    header = chunk(b"IHDR", struct.pack(">IIBBBBB", width, height, depth, colour, 0, 0, 0))
    return PNG_SIGNATURE + header + extra + chunk(b"IDAT", pixels) + chunk(b"IEND", b"")


def png_16(samples: np.ndarray) -> bytes:
    """Write big-endian samples of 16 bits, grey (H, W) or RGB (H, W, 3), which Pillow writes of grey only."""
    height, width = samples.shape[:2]
    header = struct.pack(">IIBBBBB", width, height, 16, 0 if samples.ndim == 2 else 2, 0, 0, 0)
    rows = b"".join(b"\x00" + row.astype(">u2").tobytes() for row in samples)
    return PNG_SIGNATURE + chunk(b"IHDR", header) + chunk(b"IDAT", zlib.compress(rows)) + chunk(b"IEND", b"")


def riff(*chunks: tuple[bytes, bytes]) -> bytes:
    body = b"".join(
        name + struct.pack("<I", len(data)) + data + b"\x00" * (len(data) & 1) for name, data in chunks
    )
    return b"RIFF" + struct.pack("<I", 4 + len(body)) + b"WEBP" + body


def vp8l(width: int, height: int) -> bytes:
    return b"\x2f" + struct.pack("<I", (width - 1) | (height - 1) << 14) + bytes(8)


REFUSED: dict[str, tuple[str, Callable[[], bytes]]] = {
    "nothing": ("image-format", lambda: b""),
    "zip": ("image-format", lambda: b"PK\x03\x04" + bytes(20)),
    "text": ("image-format", lambda: b"not an image"),
    "png signature alone": ("image-damaged", lambda: PNG_SIGNATURE),
    "png without IHDR first": (
        "image-damaged",
        lambda: PNG_SIGNATURE + chunk(b"tEXt", b"a\x00b") + raw_png()[8:],
    ),
    "truncated png": ("image-damaged", lambda: png()[:-200]),
    "png with a broken checksum": ("image-damaged", lambda: png()[:60] + b"\xff\xff\xff" + png()[63:]),
    "png with two headers": (
        "image-damaged",
        lambda: raw_png(extra=chunk(b"IHDR", struct.pack(">IIBBBBB", 4, 4, 16, 2, 0, 0, 0))),
    ),
    "png of many chunks": ("image-damaged", lambda: raw_png(extra=chunk(b"prIv", b"") * 1_025)),
    "png without pixels": ("image-damaged", lambda: raw_png()[:33] + chunk(b"tEXt", b"a\x00b")),
    "tiff of 32 bits": ("image-depth", lambda: coded(Image.new("F", (4, 4)), "TIFF")),
    "truncated jpeg": ("image-damaged", lambda: coded(Image.fromarray(noise()), "JPEG")[:400]),
    "jpeg header alone": ("image-damaged", lambda: b"\xff\xd8\xff\xe0" + bytes(20)),
    "truncated webp": ("image-damaged", lambda: webp()[:200]),
    "webp header alone": ("image-damaged", riff),
    "webp with half a header": ("image-damaged", lambda: riff((b"VP8L", b"\x2f\x00"))),
    "webp with a chunk twice": ("image-damaged", lambda: riff((b"VP8L", vp8l(4, 4)), (b"VP8L", vp8l(9, 9)))),
    "webp of many chunks": (
        "image-damaged",
        lambda: riff(*((struct.pack(">I", number), b"") for number in range(1_025))),
    ),
    "large webp": ("image-size", lambda: riff((b"VP8L", vp8l(16_384, 6_104)))),
    "wide webp canvas": (
        "image-size",
        lambda: riff((b"VP8X", bytes(4) + b"\x00\x00\x10" + bytes(3)), (b"VP8L", vp8l(4, 4))),
    ),
    "a side of 40,000 pixels": ("image-size", lambda: raw_png(width=40_000, height=1)),
    "no pixels": ("image-size", lambda: raw_png(width=0, height=1)),
    "too many pixels": ("image-size", lambda: raw_png(width=10_000, height=10_001)),
}


@pytest.mark.parametrize("name", REFUSED)
def test_refused_with_its_reason(name: str) -> None:
    code, make = REFUSED[name]
    with pytest.raises(ImageRejected) as caught:
        decode_image(make())
    assert caught.value.code == code
    assert caught.value.expected
    assert caught.value.got
    assert "\n" not in caught.value.diagnostics()


@pytest.mark.parametrize("size", [(40_000, 40_000), (2**31 - 1, 2**31 - 1)])
def test_hostile_size_is_refused_before_pixels_are_allocated(size: tuple[int, int]) -> None:
    data = raw_png(width=size[0], height=size[1])
    webp_data = riff((b"VP8X", bytes(4) + b"\xff" * 6), (b"VP8L", vp8l(16_384, 16_384)))
    with pytest.raises(ImageRejected):
        decode_image(data)  # imports the decoder before memory is watched
    tracemalloc.start()
    try:
        for hostile in (data, webp_data):
            with pytest.raises(ImageRejected, match="image-size"):
                decode_image(hostile)
        assert tracemalloc.get_traced_memory()[1] < 200_000
    finally:
        tracemalloc.stop()


def test_file_over_the_limit_is_refused_unread(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_FILE_BYTES", 100)
    with pytest.raises(ImageRejected, match="at most 100 bytes"):
        decode_image(png())


def test_pixel_hash_does_not_depend_on_the_coding() -> None:
    plain = decode_image(png())
    codings = [
        png(compress_level=0),
        png(compress_level=9, optimize=True),
        png(dpi=(300, 300)),
        webp(),
        webp(quality=100, method=6),
        coded(Image.fromarray(noise()), "PNG", icc_profile=b"\x00" * 200),
        coded(Image.fromarray(noise()), "WEBP", lossless=True, exif=b"Exif\x00\x00MM\x00*" + bytes(16)),
    ]
    assert {pixel_hash(decode_image(data)) for data in codings} == {pixel_hash(plain)}
    assert len({file_hash(data) for data in codings}) == len(codings)
    assert plain.rgb == noise().tobytes()
    assert (plain.width, plain.height, plain.media_type) == (32, 32, "image/png")
    assert decode_image(webp()).media_type == "image/webp"


SAME: dict[str, Callable[[], bytes]] = {
    "opaque alpha": lambda: png("RGBA"),
    "opaque alpha in a lossless webp": lambda: coded(
        Image.fromarray(noise()).convert("RGBA"), "WEBP", lossless=True
    ),
    "a transparent colour that no pixel has": lambda: coded(
        Image.fromarray(noise()), "PNG", transparency=absent_colour()
    ),
    "bmp": lambda: coded(Image.fromarray(noise()), "BMP"),
    "tiff": lambda: coded(Image.fromarray(noise()), "TIFF"),
    "packed tiff": lambda: coded(Image.fromarray(noise()), "TIFF", compression="tiff_lzw"),
    "16 bits that repeat 8": lambda: png_16(noise().astype(">u2") * 257),
    "16 bits that begin with 8": lambda: png_16(noise().astype(">u2") << 8),
}


def absent_colour() -> tuple[int, int, int]:
    present = {tuple(pixel) for pixel in noise().reshape(-1, 3).tolist()}
    return next((0, 0, blue) for blue in range(256) if (0, 0, blue) not in present)


@pytest.mark.parametrize("name", SAME)
def test_what_viewers_show_alike_has_the_same_pixels(name: str) -> None:
    assert pixel_hash(decode_image(SAME[name]())) == pixel_hash(decode_image(png()))


def test_grey_of_16_bits_that_hold_8_is_grey_of_8() -> None:
    grey = noise(channels=1)
    plain = pixel_hash(decode_image(coded(Image.fromarray(grey), "PNG")))
    assert pixel_hash(decode_image(png_16(grey.astype(">u2") * 257))) == plain


@pytest.mark.parametrize("coding", ["JPEG", "WEBP", "AVIF", "TIFF"])
def test_pictures_are_registered_as_viewers_show_them(coding: str) -> None:
    """Of every orientation, the picture that a viewer turns is the one that lies upright in the file."""
    slope = np.add.outer(np.arange(32) * 5, np.arange(48) * 2).astype(np.uint8)
    wide = Image.fromarray(slope).convert("RGB")
    lying = {3: "ROTATE_180", 6: "ROTATE_90", 8: "ROTATE_270"}
    for orientation, turn in lying.items():
        exif = Image.Exif()
        exif[0x0112] = orientation
        stored = wide.transpose(Image.Transpose[turn])
        found = decode_image(coded(stored, coding, exif=exif))
        if coding == "WEBP":  # as it is stored, like a PNG
            assert (found.width, found.height) == stored.size
            continue
        assert (found.width, found.height) == wide.size
        difference = np.frombuffer(found.rgb, np.uint8).astype(int) - np.asarray(wide).reshape(-1)
        assert abs(difference).mean() < 4


@pytest.mark.parametrize(
    "coding, media_type",
    [
        ("JPEG", "image/jpeg"),
        ("WEBP", "image/webp"),
        ("BMP", "image/bmp"),
        ("TIFF", "image/tiff"),
        ("AVIF", "image/avif"),
    ],
)
def test_common_formats_are_registered_under_their_names(coding: str, media_type: str) -> None:
    found = decode_image(coded(Image.fromarray(noise()), coding))
    assert (found.width, found.height, found.media_type) == (32, 32, media_type)


def test_lossy_files_are_known() -> None:
    picture = Image.fromarray(noise())
    assert [is_lossy(coded(picture, coding)) for coding in ("JPEG", "AVIF", "WEBP")] == [True] * 3
    assert not any(map(is_lossy, (png(), webp(), coded(picture, "BMP"), coded(picture, "TIFF"), b"")))


def test_the_package_that_reads_a_format_is_named_where_it_is_missing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(sys.modules, "pillow_heif", None)
    data = struct.pack(">I4s4sI4s4s", 24, b"ftyp", b"heic", 0, b"mif1", b"heic") + bytes(40)
    with pytest.raises(ImageRejected, match="package pillow-heif, which reads HEIC files") as caught:
        decode_image(data)
    assert caught.value.code == "image-library"
    assert "install the 'heic' extra" in str(caught.value)


@pytest.mark.parametrize("mode", ["L", "1", "P"])
def test_grey_and_palette_become_rgb(mode: str) -> None:
    picture = Image.fromarray(noise(channels=1)).convert(mode)
    same = picture.convert("RGB")
    assert pixel_hash(decode_image(coded(picture, "PNG"))) == pixel_hash(decode_image(coded(same, "PNG")))


@pytest.mark.parametrize("depth", [1, 2, 4])
def test_few_bits_of_grey_are_scaled_to_eight(depth: int) -> None:
    assert decode_image(raw_png(depth=depth, colour=0)).rgb == bytes(48)


def test_pixel_hash_tells_shape_and_every_sample() -> None:
    rgb = bytes(range(48))
    base = Pixels(width=4, height=4, rgb=rgb, media_type="image/png")
    turned = Pixels(width=2, height=8, rgb=rgb, media_type="image/png")
    changed = Pixels(width=4, height=4, rgb=rgb[:-1] + b"\x00", media_type="image/png")
    other_type = Pixels(width=4, height=4, rgb=rgb, media_type="image/webp")
    assert len({pixel_hash(item) for item in (base, turned, changed)}) == 3
    assert pixel_hash(base) == pixel_hash(other_type)


@pytest.mark.parametrize("coding", ["PNG", "WEBP", "JPEG", "GIF", "BMP", "TIFF", "AVIF"])
def test_any_common_picture_has_a_look(coding: str) -> None:
    found = decode_as_displayed(coded(Image.fromarray(noise(20, 30)), coding))
    assert found is not None
    assert (found.width, found.height, len(found.rgb)) == (30, 20, 1_800)


def test_what_is_no_picture_or_too_large_has_no_look(monkeypatch: pytest.MonkeyPatch) -> None:
    assert decode_as_displayed(b"no picture") is None
    assert decode_as_displayed(png()[:100]) is None
    assert decode_as_displayed(coded(Image.new("L", (MAX_SIDE_PIXELS + 1, 1)), "BMP")) is None
    data = png()
    monkeypatch.setattr(limits, "MAX_FILE_BYTES", len(data) - 1)
    assert decode_as_displayed(data) is None


def test_the_preview_in_a_raw_file_is_not_registered_as_the_picture() -> None:
    picture = Image.fromarray(noise())
    assert decode_image(coded(picture, "TIFF", tiffinfo={254: 0})).width == 32
    raw = coded(picture, "TIFF", tiffinfo={254: 1})
    with pytest.raises(ImageRejected, match="a preview"):
        decode_image(raw)
    assert decode_as_displayed(raw) is not None
