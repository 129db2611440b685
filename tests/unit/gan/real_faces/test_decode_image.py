"""Pictures as viewers show them, and photographs that are larger than what is needed of them."""

import io
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces import decode_image as decoding
from facechain.gan.real_faces.decode_image import decode_image

LAYOUT = Path(__file__).parents[4] / ".layout"
SLOPE = np.add.outer(np.arange(32) * 5, np.arange(48) * 2).astype(np.uint8)


def saved(picture: Image.Image, coding: str, **options: object) -> bytes:
    buffer = io.BytesIO()
    picture.save(buffer, coding, **options)
    return buffer.getvalue()


def test_a_photograph_that_exif_turns_is_upright() -> None:
    upright = Image.fromarray(SLOPE).convert("RGB")
    exif = Image.Exif()
    exif[0x0112] = 6
    turned = saved(upright.transpose(Image.Transpose.ROTATE_90), "JPEG", quality=95, exif=exif)
    plain = decode_image("a", saved(upright, "JPEG", quality=95), None)
    found = decode_image("b", turned, None)
    assert found.shape == plain.shape == (32, 48, 3)
    assert np.abs(found.astype(int) - plain).max() <= 4


def test_grey_of_16_bits_is_not_white() -> None:
    long = saved(Image.fromarray(SLOPE.astype(np.uint16) * 257), "PNG")
    assert (decode_image("a", long, None) == SLOPE[..., None]).all()


@pytest.mark.parametrize("most_pixels", [48 * 32, 24 * 16])
def test_a_scan_of_16_bits_whose_zero_is_white_is_no_negative(most_pixels, monkeypatch):
    monkeypatch.setattr(decoding, "MAX_SOURCE_PIXELS", most_pixels)
    scan = saved(Image.fromarray((255 - SLOPE).astype(np.uint16) * 257), "TIFF", tiffinfo={262: 0})
    plain = decode_image("b", saved(Image.fromarray(SLOPE), "PNG"), 16)
    assert np.abs(decode_image("a", scan, 16).astype(int) - plain).max() <= 1


@pytest.mark.parametrize("kind", [np.int32, np.float32])
def test_grey_of_32_bits_is_not_guessed(kind: type) -> None:
    with pytest.raises(DatasetError, match=r"a\.tif has 32-bit.*; save it with 8 or 16 bits"):
        decode_image("a.tif", saved(Image.fromarray(SLOPE.astype(kind)), "TIFF"), None)


@pytest.mark.parametrize("coding", ["PNG", "JPEG", "TIFF", "WEBP"])
def test_large_pictures_are_shrunk_and_look_the_same(coding: str, monkeypatch: pytest.MonkeyPatch) -> None:
    rows, columns = np.mgrid[0:256, 0:384]
    large = Image.fromarray((rows / 2 + columns / 4).astype(np.uint8)).convert("RGB")
    data = saved(large, coding, **({"quality": 95} if coding in {"JPEG", "WEBP"} else {}))
    before = decode_image("a", data, 16)
    monkeypatch.setattr(decoding, "MAX_SOURCE_PIXELS", 128 * 192)
    after = decode_image("a", data, 16)
    assert np.abs(after.astype(int) - before).max() <= 4


@pytest.mark.parametrize("mode", ["1", "L", "P", "I;16", "RGB", "RGBA"])
def test_large_pictures_of_every_kind_shrink_as_their_colours_would(mode, monkeypatch):
    levels = np.resize(SLOPE, (301, 301))
    wide = Image.fromarray(levels.astype(np.uint16) * 257)
    data = saved(wide if mode == "I;16" else Image.fromarray(levels).convert(mode), "PNG")
    expected = Image.fromarray(decode_image("a", data, None)).reduce(2)
    monkeypatch.setattr(decoding, "MAX_SOURCE_PIXELS", 200 * 200)
    assert np.array_equal(decode_image("a", data, 151), expected)


@pytest.mark.skipif(sys.platform != "linux", reason="asks /proc")
@pytest.mark.parametrize("mode, coding, mebibytes", [("RGB", "JPEG", 100), ("RGBA", "PNG", 512)])
def test_100_megapixels_stay_within_their_memory(mode, coding, mebibytes, tmp_path):
    Image.new(mode, (11_600, 8_700), "teal").save(tmp_path / "a", coding, compress_level=1)
    program = (
        "import sys; from facechain.gan.real_faces.decode_image import decode_image\n"
        "data = open(sys.argv[1], 'rb').read()\n"
        "most = lambda: int(open('/proc/self/status').read().split('VmHWM:')[1].split()[0]) // 1024\n"
        "before = most(); print(decode_image('a', data, 64).shape, most() - before)"
    )
    told = subprocess.run(
        [sys.executable, "-c", program, tmp_path / "a"],
        env={"PYTHONPATH": str(LAYOUT)},
        capture_output=True,
        text=True,
        check=True,
    ).stdout
    assert told.startswith("(64, 64, 3)")
    assert int(told.split()[-1]) < mebibytes


@pytest.mark.parametrize(
    "options", [{"tiffinfo": {0x0112: 6}}, {"strip_size": 2**30}], ids=["turned", "one strip"]
)
def test_a_tiff_that_is_in_memory_twice_counts_twice(options, monkeypatch):
    monkeypatch.setattr(decoding, "MAX_SOURCE_PIXELS", 256 * 256)
    monkeypatch.setattr(decoding, "MAX_DECODER_BYTES", 5 * 2**20)
    picture = Image.new("RGB", (1_024, 1_024), "teal")
    assert (decode_image("a", saved(picture, "TIFF", compression="tiff_lzw"), 16) == (0, 128, 128)).all()
    with pytest.raises(DatasetError, match=r"b is too large.* 8(\.\d)? MiB, and"):
        decode_image("b", saved(picture, "TIFF", compression="tiff_lzw", **options), 16)


def test_what_would_take_too_much_memory_is_refused_by_name(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(decoding, "MAX_DECODER_BYTES", 2**20)
    data = saved(Image.new("RGB", (1_000, 600)), "PNG")
    with pytest.raises(
        DatasetError, match=r"a is too large.*1000x600 pixels.* 9\.\d MiB.*; save it at a smaller size"
    ):
        decode_image("a", data, 16)
