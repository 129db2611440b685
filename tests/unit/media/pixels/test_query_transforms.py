"""Readings of a picture in hand find the registered image behind a common change."""

from collections.abc import Callable

import numpy as np
import pytest
from PIL import Image, ImageDraw, ImageFilter, ImageOps

from facechain.media.pixels.find_inner_image import find_inner_images
from facechain.media.pixels.perceptual_hashing import hamming, is_distinctive, perceptual_hash
from facechain.media.pixels.pixel_hashing import Pixels, decode_image
from facechain.media.pixels.query_transforms import QueryTransform, query_hashes
from support.pictures import make_picture

SIDE = 128


def enlarged(number: int) -> Image.Image:
    """Return a picture with soft forms, as faces have them."""
    found = decode_image(make_picture(number).data)
    picture = Image.frombytes("RGB", (found.width, found.height), found.rgb).filter(
        ImageFilter.GaussianBlur(1)
    )
    return picture.resize((SIDE, SIDE), Image.Resampling.BICUBIC)


def pixels(picture: Image.Image) -> Pixels:
    return Pixels(width=picture.width, height=picture.height, rgb=picture.tobytes(), media_type="")


def on_a_page(picture: Image.Image, size: tuple[int, int] = (640, 900), ground: str = "white") -> Image.Image:
    page = Image.new("RGB", size, ground)
    pen = ImageDraw.Draw(page)
    pen.rectangle((0, 0, size[0], 30), fill="#406080")
    for line in range(50, size[1] - 20, 20):
        pen.text((12, line), "words above and below the picture " * 2, fill="#808080")
    pen.rectangle((90, 190, 110 + SIDE, 210 + SIDE), fill=ground)
    page.paste(picture, (100, 200))
    return page


@pytest.mark.slow
@pytest.mark.parametrize(
    "change, expected",
    [
        (lambda picture: picture, QueryTransform.NONE),
        (ImageOps.mirror, QueryTransform.MIRRORED),
        (lambda picture: picture.transpose(Image.Transpose.ROTATE_90), QueryTransform.TURNED),
        (lambda picture: picture.transpose(Image.Transpose.ROTATE_180), QueryTransform.TURNED),
        (lambda picture: picture.transpose(Image.Transpose.ROTATE_270), QueryTransform.TURNED),
        (lambda picture: picture.crop((4, 4, SIDE - 4, SIDE - 4)), QueryTransform.CROPPED),
        (lambda picture: picture.crop((6, 0, SIDE, SIDE - 2)), QueryTransform.CROPPED),
        (lambda picture: ImageOps.expand(picture, 20, "white"), QueryTransform.FRAMED),
        (
            lambda picture: ImageOps.expand(ImageOps.mirror(picture), (0, 50), "black"),
            QueryTransform.FRAMED_MIRRORED,
        ),
        (on_a_page, QueryTransform.FRAMED),
        (lambda picture: on_a_page(picture, (1100, 700), "#15202b"), QueryTransform.FRAMED),
    ],
)
def test_the_reading_that_undoes_a_change_is_the_nearest(
    change: Callable[[Image.Image], Image.Image], expected: QueryTransform
) -> None:
    for number in range(2):
        registered = perceptual_hash(pixels(enlarged(number)))
        found = query_hashes(pixels(change(enlarged(number))))
        nearest = min(found, key=lambda reading: hamming(reading.phash, registered))
        assert nearest.change is expected
        assert hamming(nearest.phash, registered) <= nearest.match_distance


@pytest.mark.slow
def test_no_reading_of_another_picture_is_near() -> None:
    strangers = [make_picture(number).phash for number in range(20, 60)]
    for reading in query_hashes(pixels(on_a_page(enlarged(1)))):
        assert min(hamming(reading.phash, phash) for phash in strangers) > reading.match_distance


def test_the_first_reading_is_the_look() -> None:
    picture = pixels(enlarged(2))
    assert query_hashes(picture)[0].phash == perceptual_hash(picture)


@pytest.mark.parametrize("size", [(1, 1), (1, 400), (3_000, 2), (40, 40)])
def test_pictures_without_structure_have_no_readings(size: tuple[int, int]) -> None:
    assert query_hashes(pixels(Image.new("RGB", size, "#305070"))) == ()


@pytest.mark.slow
def test_a_page_without_a_picture_has_no_framed_reading_that_counts() -> None:
    page = on_a_page(Image.new("RGB", (SIDE, SIDE), "white"))
    assert all(is_distinctive(reading.phash) for reading in query_hashes(pixels(page)))


@pytest.mark.slow
@pytest.mark.parametrize("size", [(640, 900), (1_700, 1_100)])
def test_the_place_on_a_page_is_found_to_the_pixel(size: tuple[int, int]) -> None:
    page = np.asarray(on_a_page(enlarged(0), size))
    assert (200, 200 + SIDE, 100, 100 + SIDE) in find_inner_images(page)


def test_a_picture_that_fills_everything_is_in_no_frame() -> None:
    random = np.random.default_rng(1)
    assert find_inner_images(random.integers(0, 256, (90, 70, 3), dtype=np.uint8)) == ()
