"""A watermark is read from copies, and from nothing else."""

import numpy as np
import pytest
from PIL import Image, ImageOps

from facechain.media.watermark import FALSE_CLAIM_BOUND, read
from facechain.media.watermark.embedding import embed
from facechain.media.watermark.embedding_v1 import embed_v1
from support.portrait import make_portrait, picture_of, saved_as_jpeg

CODE = bytes.fromhex("0123456789abcdef")


@pytest.fixture(scope="module")
def marked():
    return picture_of(embed(make_portrait(512), CODE))


def on_a_page(picture):
    page = Image.new("RGB", (2 * picture.width, round(1.6 * picture.height)), "white")
    page.paste(picture, (picture.width // 5, picture.height // 4))
    return page


def in_a_collage(picture):
    collage = Image.fromarray(np.random.default_rng(1).integers(0, 256, (130, 130, 3), np.uint8)).resize(
        (1040, 1040)
    )
    collage.paste(picture, (525, 3))
    return collage


SLANT = (1.03, 0.01, -10, -0.02, 1.03, -2, 0.00006, 0.00004)
CHANGES = {
    "recoded at half the size": lambda picture: picture.resize((256, 256)),
    "cut, mirrored, turned": lambda picture: ImageOps.mirror(picture.crop((60, 40, 480, 500))).rotate(2),
    "on a page": on_a_page,
    "a quarter": lambda picture: picture.crop((150, 70, 406, 326)),
    "one of four": in_a_collage,
    "turned by 8 degrees": lambda picture: picture.rotate(8, Image.Resampling.BICUBIC),
    "turned by 130 degrees": lambda picture: picture.rotate(130, Image.Resampling.BICUBIC),
    "quarter turn and crop": lambda picture: picture.rotate(90).crop((50, 50, 475, 475)),
    "stretched and cut": lambda picture: picture.resize((600, 500)).crop((30, 30, 570, 480)),
    "slanted": lambda picture: picture.transform(
        picture.size, Image.Transform.PERSPECTIVE, SLANT, Image.Resampling.BICUBIC
    ),
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_a_changed_copy_still_says_it(marked, change):
    found = read(saved_as_jpeg(change(marked), 75))
    assert found is not None
    assert found.code == CODE
    assert found.errors < 0.3


def test_the_watermark_of_release_4f1e3ac_is_read_from_a_turned_crop():
    marked = embed_v1(picture_of(make_portrait(512)), CODE)
    assert read(saved_as_jpeg(marked.rotate(8).crop((60, 40, 460, 440)), 75)).code == CODE


@pytest.mark.slow
def test_nothing_is_found_where_nothing_is():
    assert read(make_portrait(512)) is None
    assert read(make_portrait(64)) is None
    assert FALSE_CLAIM_BOUND < 1e-6
