"""The small copy that confirms matches of an unpublished image."""

import io

import numpy as np
import pytest
from PIL import Image

from facechain.media.matching.comparison import ComparisonOutcome
from facechain.media.matching.private_image_thumbnail import (
    REFERENCE_BYTES_MAX,
    compare_with_reference,
    make_reference,
)
from facechain.media.pixels.pixel_hashing import Pixels, decode_image
from support.pictures import encode_png, make_picture


def enlarged(number):
    small = Image.open(io.BytesIO(make_picture(number, side=96).data))
    return small.resize((600, 400), Image.Resampling.BICUBIC)


def pixels(image):
    return Pixels(width=image.width, height=image.height, rgb=image.tobytes(), media_type="image/png")


@pytest.mark.slow
def test_a_comparison_gives_the_outcome_and_nothing_about_where_the_images_differ():
    original, edited = enlarged(1), enlarged(1)
    edited.paste("lime", (250, 150, 330, 230))
    reference = make_reference(pixels(original))
    found = [compare_with_reference(pixels(item), reference) for item in (original, edited, enlarged(2))]
    assert [item.outcome for item in found] == [
        ComparisonOutcome.SAME,
        ComparisonOutcome.CHANGED,
        ComparisonOutcome.DIFFERENT,
    ]
    assert [(item.regions, item.changed_share) for item in found] == [((), 0), ((), 1), ((), 1)]
    assert compare_with_reference(pixels(original), reference[:200]) is None


def test_a_reference_of_noise_is_within_the_limit_of_a_node():
    noise = np.random.default_rng(1).integers(0, 2, (256, 256, 3), np.uint8) * 255
    assert len(make_reference(decode_image(encode_png(noise)))) <= REFERENCE_BYTES_MAX
