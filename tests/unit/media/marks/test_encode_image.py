"""An image in memory becomes a file whose hashes are those that any reader of the file computes."""

import io

import numpy as np
import pytest
from PIL import Image, ImageCms

from facechain.media.marks.encode_image import Encoding, plain_image
from facechain.media.pixels.perceptual_hashing import perceptual_hash
from facechain.media.pixels.pixel_hashing import decode_image, pixel_hash
from facechain.media.reencoding.edit_helpers import encoded
from facechain.media.reencoding.replace_png_pixels import encode_png
from facechain.media.watermark import read
from facechain.media.watermark.embedding import embed
from support.marking import marker
from support.portrait import make_portrait, picture_of, pixels_of

CODE = bytes.fromhex("fedcba9876543210")


@pytest.mark.slow
@pytest.mark.parametrize("form", ["png", "jpeg", "webp"])
def test_the_colour_profile_stays_and_other_metadata_does_not(form):
    image, profile = (
        picture_of(make_portrait(300, 256)),
        ImageCms.ImageCmsProfile(ImageCms.createProfile("sRGB")),
    )
    image.info = {"icc_profile": profile.tobytes(), "comment": b"a prompt", "parameters": "a prompt"}
    with marker() as own:
        marked = own.mark_image(plain_image(image), Encoding.of(form), CODE)
    pixels = decode_image(marked.data)
    assert (marked.pixels, marked.pixel_hash, marked.phash) == (
        pixels,
        pixel_hash(pixels),
        perceptual_hash(pixels),
    )
    assert Image.open(io.BytesIO(marked.data)).info["icc_profile"] == image.info["icc_profile"]
    assert b"a prompt" not in marked.data
    if form == "png":
        assert pixels == embed(pixels_of(image), CODE)


@pytest.mark.slow
def test_a_quality_that_destroys_the_watermark_is_raised():
    with marker() as own:
        marked = own.mark_image(picture_of(make_portrait(256)), Encoding.of("jpeg", 1), CODE)
    assert ["quality 50 " in note for note in marked.notes] == [True]
    assert read(decode_image(marked.data)).code == CODE


def test_a_png_of_a_repeating_pattern_is_as_small_as_pillows():
    tile = np.random.default_rng(1).integers(0, 256, (16, 16, 3), np.uint8)
    for image in (Image.fromarray(np.tile(tile, (16, 16, 1))), picture_of(make_portrait(256))):
        file = encode_png(image)
        assert len(file) <= 1.1 * len(encoded(image, "PNG"))
        assert decode_image(file).rgb == image.tobytes()
