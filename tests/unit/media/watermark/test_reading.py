"""A watermark is read from copies, and from nothing else."""

import pytest
from PIL import Image, ImageOps

from facechain.media.watermark import FALSE_CLAIM_BOUND, read
from facechain.media.watermark.embedding import embed
from support.portrait import make_portrait, picture_of, saved_as_jpeg

CODE = bytes.fromhex("0123456789abcdef")


@pytest.fixture(scope="module")
def marked():
    return picture_of(embed(make_portrait(512), CODE))


def on_a_page(picture):
    page = Image.new("RGB", (2 * picture.width, round(1.6 * picture.height)), "white")
    page.paste(picture, (picture.width // 5, picture.height // 4))
    return page


CHANGES = {
    "recoded at half the size": lambda picture: picture.resize((256, 256)),
    "cut, mirrored, turned": lambda picture: ImageOps.mirror(picture.crop((60, 40, 480, 500))).rotate(2),
    "on a page": on_a_page,
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_a_changed_copy_still_says_it(marked, change):
    found = read(saved_as_jpeg(change(marked), 75))
    assert found is not None
    assert found.code == CODE
    assert found.errors < 0.3


@pytest.mark.slow
def test_nothing_is_found_where_nothing_is():
    assert read(make_portrait(512)) is None
    assert read(make_portrait(64)) is None
    assert FALSE_CLAIM_BOUND < 1e-6
