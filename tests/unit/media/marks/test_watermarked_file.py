"""A file keeps its format, and what else it said, when it gets a watermark."""

import io

import pytest
from PIL import Image, ImageCms

from facechain.media.files.formats import format_of
from facechain.media.marks.marker import MARKABLE
from facechain.media.marks.source_type import read_packet
from facechain.media.marks.watermarked_file import SAVING, watermark_file
from facechain.media.pixels.image import decode_image, is_lossy
from facechain.media.pixels.picture import ORIENTATION, open_picture
from facechain.media.watermark.reading import read_whole
from support.portrait import make_portrait, picture_of

CODE = bytes(range(8))
PROFILE = ImageCms.ImageCmsProfile(ImageCms.createProfile("sRGB")).tobytes()
SOFTWARE = 0x0131
PACKET = b'<x:xmpmeta xmlns:x="adobe:ns:meta/"/>'


def saved(form, **options):
    exif = Image.Exif()
    exif[SOFTWARE] = "a program"
    exif[ORIENTATION] = 3
    file = io.BytesIO()
    with_exif = {} if form == "TIFF" else {"exif": exif, "xmp": PACKET}
    picture_of(make_portrait(256)).save(file, form, icc_profile=PROFILE, **with_exif, **options)
    return file.getvalue()


@pytest.mark.parametrize(
    "form, options",
    [("PNG", {}), ("JPEG", {}), ("WEBP", {"lossless": True}), ("WEBP", {}), ("TIFF", {}), ("AVIF", {})],
)
def test_every_format_keeps_what_it_said(form, options):
    before = saved(form, **options)
    after = watermark_file(before, CODE)
    assert format_of(after) is format_of(before)
    assert is_lossy(after) == is_lossy(before)
    pixels = decode_image(after)
    assert read_whole(pixels).code == CODE
    assert read_packet(after) == read_packet(before)
    with open_picture(after) as picture:
        assert picture.info["icc_profile"] == PROFILE
        exif = picture.getexif()
        assert exif.get(SOFTWARE) == (None if form == "TIFF" else "a program")
        assert (ORIENTATION in exif) == (form in {"PNG", "WEBP"}), "pixels of the others were turned"


def test_all_formats_that_are_marked_can_be_saved():
    assert set(SAVING) == set(MARKABLE)
