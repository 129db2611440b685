"""A cut-out is found and confirmed in copies that were flattened."""

import io

import pytest
from PIL import Image, ImageDraw, ImageFilter

from facechain.media.matching.comparison import ComparisonOutcome, compare
from facechain.media.pixels.perceptual_hashing import hamming, perceptual_hash
from facechain.media.pixels.pixel_hashing import Pixels, decode_image
from facechain.media.pixels.query_transforms import query_hashes
from facechain.media.pixels.transparent_backgrounds import on_background_of


def cut_out() -> Image.Image:
    detail = Image.effect_mandelbrot((400, 300), (-1.2, 0.0, -0.4, 0.6), 60).point(lambda level: 40 + level)
    slope = Image.linear_gradient("L").resize(detail.size)
    alpha = Image.new("L", detail.size)
    ImageDraw.Draw(alpha).polygon([(40, 280), (90, 30), (230, 70), (370, 20), (300, 260)], 255)
    soft = alpha.filter(ImageFilter.GaussianBlur(2))
    return Image.merge("RGBA", (detail, slope, detail.transpose(Image.Transpose.ROTATE_180), soft))


def decoded(picture: Image.Image, coding: str = "PNG") -> Pixels:
    file = io.BytesIO()
    picture.save(file, coding, quality=85)
    return decode_image(file.getvalue())


def flattened(colour: str) -> Image.Image:
    page = Image.new("RGB", cut_out().size, colour)
    page.paste(cut_out(), mask=cut_out())
    return page


@pytest.mark.parametrize("colour", ["white", "black"])
def test_a_flattened_jpeg_is_found_by_its_perceptual_hash(colour: str) -> None:
    registered = perceptual_hash(decoded(cut_out()))
    readings = query_hashes(decoded(flattened(colour), "JPEG"))
    assert any(hamming(item.phash, registered) <= item.match_distance for item in readings)


@pytest.mark.slow
@pytest.mark.parametrize("colour", ["white", "black", "#3070c0"])
def test_a_flattened_jpeg_is_the_same_image(colour: str) -> None:
    assert compare(decoded(flattened(colour), "JPEG"), decoded(cut_out())).outcome is ComparisonOutcome.SAME


@pytest.mark.slow
def test_another_background_is_as_exact_as_rounding_allows() -> None:
    expected = decoded(flattened("#3070c0"))
    found = on_background_of(decoded(cut_out()), expected)
    assert max(abs(ours - theirs) for ours, theirs in zip(found.rgb, expected.rgb, strict=True)) <= 2
    assert on_background_of(expected, decoded(flattened("black"))) is None
