"""A file is one image: other pixel data before its own makes it damaged, and anything else beside it is named."""

import io
import struct
import zlib

import numpy as np
import pytest
from PIL import Image, PngImagePlugin

from facechain.media.formats.chunks import png_chunk, png_chunks, webp_chunk, webp_chunks, webp_file
from facechain.media.metadata.tiff import Tiff
from facechain.media.pixels.frames import check_image
from facechain.media.pixels.further_data import find_further_data
from facechain.media.pixels.pixel_hashing import ImageRejected, decode_image

SIDE = 21
FACE, OTHER = (
    Image.fromarray(np.random.default_rng(seed).integers(0, 256, (SIDE, SIDE, 3), np.uint8))
    for seed in (1, 2)
)
END = png_chunk(b"IEND", b"")
CONTROL = png_chunk(b"fcTL", struct.pack(">5I2H2B", 0, SIDE, SIDE, 0, 0, 1, 1, 0, 0))


def saved(kind, image=FACE, **options):
    image.save(file := io.BytesIO(), kind, **options)
    return file.getvalue()


def rows(image):
    return b"".join(b"\0" + row.tobytes() for row in np.asarray(image))


def png(*chunks):
    return saved("PNG")[:33] + b"".join(chunks) + END


def interlaced():
    passes = (
        (0, 0, 8, 8),
        (4, 0, 8, 8),
        (0, 4, 4, 8),
        (2, 0, 4, 4),
        (0, 2, 2, 4),
        (1, 0, 2, 2),
        (0, 1, 1, 2),
    )
    content = b"".join(rows(np.asarray(FACE)[y::down, x::across]) for x, y, across, down in passes)
    header = png_chunk(b"IHDR", saved("PNG")[16:28] + b"\1")
    return saved("PNG")[:8] + header + png_chunk(b"IDAT", zlib.compress(content)) + END


def with_text():
    info = PngImagePlugin.PngInfo()
    info.add_itxt("XML:com.adobe.xmp", "<x/>")
    return saved("PNG", pnginfo=info, dpi=(72, 72))


def padded_webp():
    (pixels,) = webp_chunks(saved("WEBP", lossless=True))
    return webp_file([webp_chunk(b"VP8L", bytes(pixels.content) + HIDDEN)])


def reduced_page():
    second = OTHER.copy()
    second.encoderinfo = {"tiffinfo": {254: 1}}
    return saved("TIFF", save_all=True, append_images=[second])


def padded_strip(compression):
    """Return a TIFF whose only strip is declared to reach to the end of a JPEG that follows the file."""
    data = saved("TIFF", compression=compression)
    size = next(Tiff.of(data).pages()).fields[279]
    declared = (len(data) + len(HIDDEN) - 8).to_bytes(size.end - size.start, "little")
    return data[: size.start] + declared + data[size.end :] + HIDDEN


COMPRESSIONS = ("tiff_lzw", "tiff_adobe_deflate", "packbits")
HIDDEN = saved("JPEG", OTHER)
OWN, THEIRS = (zlib.compress(rows(image)) for image in (FACE, OTHER))
PIXELS = png_chunk(b"IDAT", OWN)
CLEAN = {
    "png": saved("PNG"),
    "png with metadata": with_text(),
    "png with alpha": saved("PNG", FACE.convert("RGBA")),
    "interlaced png": interlaced(),
    "png with credentials": png(png_chunk(b"caBX", HIDDEN), PIXELS),
    "webp": saved("WEBP", lossless=True, xmp=b"<x/>"),
    "bmp": saved("BMP"),
    **{kind: saved("TIFF", compression=kind) for kind in COMPRESSIONS},
    "tiff": saved("TIFF", description="a face", dpi=(72, 72)),
}
FURTHER = {
    **{f"{name} and a JPEG": (data + HIDDEN, "bytes") for name, data in CLEAN.items()},
    "private chunk": (png(png_chunk(b"phOt", HIDDEN), PIXELS), "unknown chunk 'phOt'"),
    "content in IEND": (png(PIXELS)[: -len(END)] + png_chunk(b"IEND", HIDDEN), "unknown chunk"),
    "frame after the pixels": (png(PIXELS, CONTROL, png_chunk(b"fdAT", bytes(4) + THEIRS)), "further frames"),
    "more rows": (png(png_chunk(b"IDAT", zlib.compress(rows(FACE) + rows(OTHER)))), "after its last row"),
    "second stream": (png(PIXELS, png_chunk(b"IDAT", THEIRS)), "after its last row"),
    "padded webp": (padded_webp(), "after its last row"),
    "reduced page": (reduced_page(), "second page"),
    **{f"padded strip in {kind}": (padded_strip(kind), "belong to no pixel") for kind in COMPRESSIONS},
}


@pytest.mark.parametrize("name", CLEAN)
def test_one_image_with_metadata_has_no_further_data(name):
    assert decode_image(CLEAN[name]).rgb == FACE.tobytes()
    assert find_further_data(CLEAN[name]) is None


@pytest.mark.parametrize("compression", COMPRESSIONS)
@pytest.mark.parametrize("strip_bytes", [384, 8_192, 65_536])
def test_compressed_tiff_of_a_portraits_size_has_no_further_data(compression, strip_bytes):
    data = saved("TIFF", FACE.resize((128, 128)), compression=compression, strip_size=strip_bytes)
    assert find_further_data(data) is None


@pytest.mark.parametrize("name", FURTHER)
def test_further_data_is_named(name):
    data, expected = FURTHER[name]
    assert decode_image(data).rgb == FACE.tobytes()
    assert expected in find_further_data(data)


@pytest.mark.parametrize(
    "chunks",
    [
        (CONTROL, png_chunk(b"fdAT", struct.pack(">I", 1) + THEIRS), PIXELS),
        (
            *(CONTROL, png_chunk(b"IDAT", OWN[:2])),
            *(png_chunk(b"fdAT", struct.pack(">I", 1) + THEIRS[2:]), png_chunk(b"IDAT", OWN[2:])),
        ),
        (png_chunk(b"IDAT", OWN[:2]), png_chunk(b"DDAT", THEIRS[2:]), png_chunk(b"IDAT", OWN[2:])),
    ],
    ids=["fdAT first", "fdAT between", "DDAT between"],
)
def test_png_that_is_another_image_for_pillow_is_damaged(chunks):
    data = png(*chunks)
    assert Image.open(io.BytesIO(data)).tobytes() == OTHER.tobytes()
    for read in (decode_image, check_image):
        with pytest.raises(ImageRejected, match="other pixel data"):
            read(data)


def test_animation_still_decodes():
    data = saved("PNG", save_all=True, append_images=[OTHER])
    assert b"fdAT" in {chunk.name for chunk in png_chunks(data)}
    assert decode_image(data).rgb == FACE.tobytes()
