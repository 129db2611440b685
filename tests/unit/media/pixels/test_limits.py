"""Large images are read with modest memory, and what exceeds a limit is refused before it is decoded."""

import io
import struct
import tracemalloc
import zlib
from collections.abc import Callable

import numpy as np
import pytest
from PIL import Image

from facechain.media.formats.chunks import jpeg_segment, png_chunk, webp_chunk, webp_file
from facechain.media.pixels import limits, perceptual_hashing
from facechain.media.pixels.frames import check_image, is_large
from facechain.media.pixels.perceptual_hashing import perceptual_hash
from facechain.media.pixels.pixel_hashing import ImageRejected, Pixels, decode_image, pixel_hash
from facechain.media.pixels.query_transforms import query_hashes
from facechain.media.pixels.scaling import reduced
from support.image_files import apng_of, png_of

DOT = np.zeros((1, 1, 3), np.uint8)


def saved(picture: Image.Image, coding: str, **options: object) -> bytes:
    file = io.BytesIO()
    picture.save(file, coding, **options)
    return file.getvalue()


def noise(width: int, height: int) -> Pixels:
    rgb = np.random.default_rng(3).bytes(3 * width * height)
    return Pixels(width=width, height=height, rgb=rgb, media_type="")


def peak_bytes(work: Callable[[], object]) -> int:
    tracemalloc.start()
    try:
        work()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def jpeg_with_scans(count: int) -> bytes:
    data = saved(Image.new("L", (64, 64), 128), "JPEG", progressive=True)
    return data[:-2] + data[data.rindex(b"\xff\xc4") : -2] * (count - data.count(b"\xff\xda")) + data[-2:]


def gif(frames: int, side: int) -> bytes:
    frame = b"," + struct.pack("<4HB", 0, 0, 1, 1, 0) + b"\x02\x02\x44\x01\x00"
    return b"GIF89a" + struct.pack("<HH3B", side, side, 0x80, 0, 0) + bytes(6) + frame * frames + b";"


def apng(frames: int, side: int) -> bytes:
    data = apng_of([(DOT, {})] * frames)
    return data[:8] + png_chunk(b"IHDR", struct.pack(">II", side, side) + data[24:29]) + data[33:]


def webp(frames: int, side: int) -> bytes:
    dot = saved(Image.fromarray(DOT), "WEBP", lossless=True)[12:]
    canvas = webp_chunk(b"VP8X", b"\x02" + bytes(3) + (side - 1).to_bytes(3, "little") * 2)
    return webp_file(
        [canvas, webp_chunk(b"ANIM", bytes(6)), *[webp_chunk(b"ANMF", bytes(16) + dot)] * frames]
    )


@pytest.mark.slow
@pytest.mark.parametrize("make", [gif, apng, webp])
def test_frames_and_their_pixels_are_limited(make: Callable[[int, int], bytes]) -> None:
    assert decode_image(make(limits.MAX_FRAMES, 1)).width == 1
    with pytest.raises(ImageRejected, match=r"image-size.*at most 1000 frames"):
        decode_image(make(limits.MAX_FRAMES + 1, 1))
    with pytest.raises(ImageRejected, match=r"image-size.*at most 250000000 pixels in all frames"):
        decode_image(make(251, 1_000))


def test_pages_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    page = Image.new("L", (4, 4))
    data = saved(page, "TIFF", save_all=True, append_images=[page] * 3)
    monkeypatch.setattr(limits, "MAX_FRAMES", 3)
    with pytest.raises(ImageRejected, match="at most 3 frames"):
        decode_image(data)


def test_scans_of_a_jpeg_are_limited() -> None:
    assert decode_image(jpeg_with_scans(limits.MAX_JPEG_SCANS)).width == 64
    with pytest.raises(ImageRejected, match=r"image-size.*at most 64 scans"):
        decode_image(jpeg_with_scans(limits.MAX_JPEG_SCANS + 1))


def test_scans_inside_metadata_and_behind_the_image_do_not_count() -> None:
    data, other = jpeg_with_scans(10), jpeg_with_scans(100)
    assert decode_image(data[:2] + jpeg_segment(b"\xe5", other) + data[2:] + other) == decode_image(data)


@pytest.mark.parametrize(
    "name, head", [(b"zTXt", b"prompt\0\0"), (b"iTXt", b"XML:com.adobe.xmp\0\1\0\0\0"), (b"iCCP", b"icc\0\0")]
)
def test_compressed_metadata_is_not_inflated_for_the_pixels(name: bytes, head: bytes) -> None:
    data = png_of(DOT, extra=png_chunk(name, head + zlib.compress(bytes(2_000_000))) * 100)
    assert decode_image(data) == decode_image(png_of(DOT))
    assert peak_bytes(lambda: decode_image(data)) < 500_000


def test_the_longest_side_is_read() -> None:
    assert decode_image(saved(Image.new("L", (limits.MAX_SIDE_PIXELS, 2)), "PNG")).width == 16_384


@pytest.mark.slow
def test_a_photograph_of_24_megapixels_is_hashed_without_a_second_copy() -> None:
    data = saved(Image.radial_gradient("L").resize((6_000, 4_000), Image.Resampling.NEAREST), "JPEG")
    assert is_large(data)
    assert peak_bytes(lambda: check_image(data)) < 2_000_000
    pixels = decode_image(data)
    assert peak_bytes(lambda: (pixel_hash(pixels), query_hashes(pixels))) < len(pixels.rgb) / 3


def test_the_perceptual_hash_does_not_depend_on_strips(monkeypatch: pytest.MonkeyPatch) -> None:
    pixels = noise(301, 203)
    whole = perceptual_hash(pixels)
    monkeypatch.setattr(perceptual_hashing, "PIXELS_AT_ONCE", 1_000)
    assert perceptual_hash(pixels) == whole


@pytest.mark.slow
def test_images_of_many_sizes_do_not_pile_up_in_memory() -> None:
    images = [noise(width, 2) for width in range(7_900, 7_940)]
    assert peak_bytes(lambda: list(map(perceptual_hash, images))) < 25_000_000  # 2 MB stayed for each size


def test_a_reduced_image_is_the_average_of_blocks() -> None:
    pixels = noise(1_001, 700)
    small = reduced(pixels, 100_000)
    assert (small.width, small.height) == (334, 234)
    assert small.rgb == Image.frombytes("RGB", (1_001, 700), pixels.rgb).reduce(3).tobytes()
    assert reduced(small, 100_000) is small
