"""A PNG passes the quick check only if the decoder accepts it too."""

import io
import random
import struct
import zlib

import pytest
from hypothesis import given
from hypothesis import strategies as st
from PIL import Image

from facechain.media.formats.chunks import png_chunk
from facechain.media.formats.identification import PNG_SIGNATURE
from facechain.media.pixels import png_frames
from facechain.media.pixels.frames import check_image, is_intact_png
from facechain.media.pixels.pixel_hashing import ImageRejected, decode_image

WIDTH, HEIGHT = 70, 9
ROWS = b"".join(bytes([row % 5]) + random.Random(row).randbytes(3 * WIDTH) for row in range(HEIGHT))
PACKED = zlib.compress(ROWS)


def png(packed=PACKED, *, height=HEIGHT, kind=(8, 2, 0, 0, 0), extra=b""):
    header = png_chunk(b"IHDR", struct.pack(">II", WIDTH, height) + bytes(kind))
    pixels = b"".join(png_chunk(b"IDAT", packed[at : at + 500]) for at in range(0, len(packed), 500))
    return PNG_SIGNATURE + header + extra + pixels + png_chunk(b"IEND", b"")


@pytest.fixture(autouse=True, scope="module")
def _steps_that_end_within_rows():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(png_frames, "_INFLATED_AT_ONCE", 97)
        yield


@pytest.mark.parametrize("mode", ["L", "LA", "RGB", "RGBA", "P", "1", "I;16"])
def test_files_of_eight_bits_without_a_palette_need_no_decoding(mode):
    file = io.BytesIO()
    Image.linear_gradient("L").resize((WIDTH, HEIGHT)).convert(mode).save(file, "PNG", dpi=(72, 72))
    assert is_intact_png(file.getvalue()) == (mode in {"L", "LA", "RGB", "RGBA"})
    check_image(file.getvalue())


@pytest.mark.parametrize(
    "file",
    [
        pytest.param(png(zlib.compress(ROWS[:-1])), id="too few pixels"),
        pytest.param(png(zlib.compress(ROWS[:-211] + b"\5" + ROWS[-210:])), id="an unknown filter"),
        pytest.param(png(PACKED[:-100]), id="cut short"),
        pytest.param(png(b"no stream of zlib"), id="not packed"),
        pytest.param(png(b""), id="no pixels"),
        pytest.param(png(zlib.compress(b""), height=0), id="no row"),
        pytest.param(png(kind=(8, 2, 0, 0, 1)), id="not interlaced as it says"),
        pytest.param(png(kind=(8, 2, 0, 1, 0)), id="an unknown filter method"),
        pytest.param(png(kind=(16, 2, 0, 0, 0)), id="fewer bits than it says"),
        pytest.param(png(extra=png_chunk(b"tRNS", b"\0")), id="a short transparent colour"),
        pytest.param(png(extra=png_chunk(b"fcTL", b"")), id="a short frame control"),
        pytest.param(png()[:32] + b"?" + png()[33:], id="a damaged header"),
    ],
)
def test_a_damaged_file_is_refused(file):
    assert is_intact_png(png())
    assert not is_intact_png(file)
    with pytest.raises(ImageRejected):
        check_image(file)


@pytest.mark.parametrize("packed", [zlib.compress(ROWS + bytes(10**6)), PACKED + bytes(1_000), PACKED[:-4]])
def test_the_decoder_judges_a_stream_that_does_not_end_with_the_last_row(packed):
    assert not is_intact_png(png(packed))


@given(st.integers(0, len(png()) - 1), st.integers(0, 255))
def test_whatever_passes_can_be_decoded(position, value):
    file = png()[:position] + bytes([value]) + png()[position + 1 :]
    if is_intact_png(file):
        assert decode_image(file) == decode_image(png())
