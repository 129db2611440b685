"""A thumbnail is found wherever a file keeps it."""

import base64

import pytest
from PIL import Image, PngImagePlugin

from facechain.media.pixels.embedded_images import embedded_images
from support.output_folder import exif_with_thumbnail
from support.photographs import file_of, opened

MAIN, SMALL = Image.new("RGB", (40, 30)), Image.new("RGB", (8, 6))
EXIF = exif_with_thumbnail(SMALL)
BASE64 = base64.encodebytes(file_of(SMALL, "JPEG")).replace(b"\n", b"&#xA;")
PAGES = file_of(MAIN, "TIFF", save_all=True, append_images=[SMALL.copy()])
PROFILE = PngImagePlugin.PngInfo()
PROFILE.add_text("Raw profile type exif", f"\nexif\n{len(EXIF):8}\n{EXIF.hex()}\n", zip=True)
FILES = {
    "EXIF": file_of(MAIN, "WEBP", exif=EXIF),
    "XMP": file_of(MAIN, "JPEG", xmp=b"<xmpGImg:image>%s</xmpGImg:image>" % BASE64),
    "compressed text": file_of(MAIN, pnginfo=PROFILE),
    "trailer": file_of(MAIN, "JPEG") + file_of(SMALL),
    "uncompressed": file_of(MAIN, "JPEG", exif=b"Exif\0\0" + PAGES),
}


@pytest.mark.parametrize("place", FILES)
def test_a_thumbnail_is_found(place):
    assert [opened(item).size for item in embedded_images(FILES[place])] == [SMALL.size]


def test_a_signature_alone_is_no_image():
    assert list(embedded_images(file_of(MAIN, "JPEG", comment=b"/9j/a") + b"\xff\xd8\xff\xe0 chance")) == []


def test_the_strips_of_a_tiff_with_jpeg_compression_are_no_thumbnails():
    data = file_of(Image.new("RGB", (400, 300)), "TIFF", compression="jpeg")
    assert [opened(item).size for item in embedded_images(data + file_of(SMALL, "JPEG"))] == [SMALL.size]
