"""Small PNGs decoded together give the pixels that a decoder finds, and all others are left to it."""

import random
import struct
import zlib

import pytest

from facechain.media.formats.identification import PNG_SIGNATURE
from facechain.media.pixels.perceptual_hashing import perceptual_hash
from facechain.media.pixels.pixel_hashing import decode_image
from facechain.media.pixels.png_batch_decoder import (
    MANY,
    MANY_SIDE_PIXELS_MAX,
    SIDE_PIXELS_MAX,
    decode_png_batch,
    has_only_pixels,
    is_plain,
    may_be_plain,
)
from facechain.media.pixels.png_batch_hashing import hash_png_batch


def chunk(name: bytes, data: bytes) -> bytes:
    return struct.pack(">I", len(data)) + name + data + zlib.crc32(name + data).to_bytes(4, "big")


def png(
    rows: bytes, width: int = 2, height: int = 2, *, kind: bytes = b"\x08\x02\x00\x00\x00", extra: bytes = b""
) -> bytes:
    header = chunk(b"IHDR", struct.pack(">II", width, height) + kind)
    return PNG_SIGNATURE + header + extra + chunk(b"IDAT", zlib.compress(rows)) + chunk(b"IEND", b"")


ROWS = bytes(14)
PLAIN = png(ROWS)


def changed(position: int) -> bytes:
    return PLAIN[:position] + bytes([PLAIN[position] ^ 1]) + PLAIN[position + 1 :]


def test_every_filter_and_size_gives_the_pixels_of_the_decoder() -> None:
    draw = random.Random(5)
    files = []
    for width, height in ((1, 1), (5, 3), (3, 5), (1, 9), (32, 32), (SIDE_PIXELS_MAX, 7)) * 3:
        filters = draw.choices(range(5), k=height) if len(files) % 2 else [draw.choice((0, 1, 2, 4))] * height
        files.append(
            png(b"".join(bytes([kind]) + draw.randbytes(3 * width) for kind in filters), width, height)
        )
    found = {}
    for positions, pixels in decode_png_batch(files):
        found |= dict(zip(positions, pixels, strict=True))
    assert sorted(found) == list(range(len(files)))
    assert all(map(is_plain, files))
    for position, file in enumerate(files):
        expected = decode_image(file)
        assert found[position].shape == (expected.height, expected.width, 3)
        assert found[position].tobytes() == expected.rgb


@pytest.mark.parametrize(
    "file",
    [
        pytest.param(b"", id="empty"),
        pytest.param(PLAIN[:-1], id="cut short"),
        pytest.param(b"\x88" + PLAIN[1:], id="another format"),
        pytest.param(png(ROWS, kind=b"\x10\x02\x00\x00\x00"), id="16 bits"),
        pytest.param(png(ROWS, kind=b"\x08\x02\x00\x00\x01"), id="interlaced"),
        pytest.param(png(ROWS, extra=chunk(b"tRNS", bytes(6))), id="transparent"),
        pytest.param(PLAIN[:-12] + chunk(b"tEXt", b"a\0b") + PLAIN[-12:], id="a chunk behind the pixels"),
        pytest.param(png(ROWS, width=0), id="no column"),
        pytest.param(png(ROWS, width=SIDE_PIXELS_MAX + 1), id="large"),
        pytest.param(changed(32), id="damaged header"),
        pytest.param(changed(len(PLAIN) - 13), id="damaged checksum"),
        pytest.param(png(ROWS[1:]), id="too few pixels"),
        pytest.param(png(ROWS + b"\0"), id="too many pixels"),
        pytest.param(png(b"\5" + ROWS[1:]), id="an unknown filter"),
        pytest.param(
            PNG_SIGNATURE
            + chunk(b"IHDR", struct.pack(">II", 2, 2) + b"\x08\x02\x00\x00\x00")
            + chunk(b"IDAT", b"no stream of zlib")
            + chunk(b"IEND", b""),
            id="not packed",
        ),
    ],
)
def test_everything_else_is_left_to_the_decoder(file: bytes) -> None:
    assert list(decode_png_batch([file])) == []
    assert not is_plain(file)


@pytest.mark.parametrize(
    "side, count, is_bulk",
    [
        (MANY_SIDE_PIXELS_MAX, MANY, True),
        (MANY_SIDE_PIXELS_MAX, MANY - 1, False),
        (MANY_SIDE_PIXELS_MAX + 1, MANY, False),
    ],
)
def test_larger_images_are_decoded_together_only_if_there_are_many(side, count, is_bulk) -> None:
    draw = random.Random(5)
    files = [
        png(b"".join(bytes([row % 5]) + draw.randbytes(3 * side) for row in range(side)), side, side)
        for _ in range(count)
    ]
    found = [(pixels.rgb, phash) for _, pixels, phash in hash_png_batch(files)]
    assert found == [(pixels.rgb, perceptual_hash(pixels)) for pixels in map(decode_image, files) if is_bulk]


def test_pixels_in_several_chunks_are_joined_unless_something_lies_between() -> None:
    packed = zlib.compress(b"\0abcdef\0ghijkl")
    first, second = chunk(b"IDAT", packed[:5]), chunk(b"IDAT", packed[5:])
    whole, with_text, damaged = (
        PLAIN[:33] + first + rest + PLAIN[-12:]
        for rest in (second, chunk(b"tEXt", b"a\0b") + second, second[:-4] + bytes(4))
    )
    ((positions, pixels),) = decode_png_batch([whole, with_text, damaged])
    assert (positions, pixels.tobytes()) == ([0], b"abcdefghijkl")
    assert (has_only_pixels(whole), has_only_pixels(with_text)) == (True, False)


def test_the_first_bytes_tell_what_is_worth_a_try() -> None:
    assert may_be_plain(PLAIN)
    assert may_be_plain(png(ROWS, SIDE_PIXELS_MAX, SIDE_PIXELS_MAX))
    for width, height in ((SIDE_PIXELS_MAX + 1, 1), (1, SIDE_PIXELS_MAX + 1)):
        assert not may_be_plain(png(ROWS, width, height))
    assert not may_be_plain(b"GIF89a" + PLAIN)
    assert not may_be_plain(b"")
