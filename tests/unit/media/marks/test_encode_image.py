"""An image in memory becomes a file whose hashes are those that any reader of the file computes."""

import io

import numpy as np
import pytest
from PIL import Image, ImageCms

from facechain.media.errors import MarkError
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


RGB = np.random.default_rng(1).integers(0, 256, (6, 8, 3), np.uint8)
FIRST = RGB.transpose(2, 0, 1)


@pytest.mark.parametrize("given", [RGB, RGB[None], FIRST, FIRST[None] / 255, [RGB], [Image.fromarray(RGB)]])
def test_each_layout_gives_the_same_image(given):
    assert np.array_equal(plain_image(given), RGB)


def test_one_channel_is_grey_and_an_ambiguous_shape_has_its_channels_last():
    assert np.array_equal(np.asarray(plain_image(FIRST[None, :1]))[..., 2], FIRST[0])
    assert np.array_equal(plain_image(RGB[:3]), RGB[:3])


@pytest.mark.slow
def test_a_tensor_may_be_of_any_float_type_and_part_of_a_graph():
    torch = pytest.importorskip("torch")
    batch = (torch.tensor(FIRST[None].copy()) / 255).requires_grad_()
    for kind in (torch.bfloat16, torch.float16, torch.float32):
        assert np.abs(np.asarray(plain_image(batch.to(kind)), int) - RGB).max() <= 1
    assert np.array_equal(plain_image(torch.tensor(FIRST.copy())), RGB)


@pytest.mark.parametrize(
    "given, words",
    [
        (np.stack([FIRST] * 2), "a batch of 2 images.*; mark each"),
        ([RGB] * 3, "a batch of 3"),
        (FIRST / 127.5 - 1, "scale them"),
        (np.zeros((5, 6, 7)), r"\(5, 6, 7\)"),
        ([], "type list"),
    ],
)
def test_what_is_not_one_image_is_named(given, words):
    with pytest.raises(MarkError, match=words):
        plain_image(given)
