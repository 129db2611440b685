"""Avatars and crops lead to their portrait and are confirmed, and other faces are not."""

import cv2
import pytest
from PIL import Image

from facechain.media.matching.comparison import ComparisonOutcome
from facechain.media.matching.cutout_comparison import compare_cutout
from facechain.media.matching.cutouts import CUTOUTS_MAX, find_cutouts
from facechain.media.pixels.perceptual_hashing import hamming, perceptual_hash
from facechain.media.pixels.pixel_hashing import decode_image
from facechain.node.api.base.limits import PHASHES_ASKED_MAX
from support.avatars import aligned, jpeg, pixels, profile, rounded, sheet
from support.portrait_batches import portrait


def face(index):
    """Return a portrait. Those with the indices 0 and 1 show one person."""
    return decode_image(portrait(index)).to_pillow()


def others():
    return [face(index) for index in range(2, 7)]


def in_a_ring(image):
    disc = rounded(Image.new("RGB", (1, 1), "royalblue"), side=136)
    disc.alpha_composite(rounded(image), (4, 4))
    return disc


def match(image):
    """Return the comparison that confirms a cutout of the image as portrait 0, or None."""
    image, original = pixels(image), pixels(face(0))
    near = (
        cutout
        for query, cutout in find_cutouts(image).items()
        if hamming(query.phash, perceptual_hash(original)) <= query.match_distance
    )
    return next(filter(None, (compare_cutout(image, cutout, original) for cutout in near)), None)


COPIES = {
    "round, transparent": rounded,
    "round, dark": lambda image: jpeg(rounded(image, colour="#111")),
    "round, small": lambda image: rounded(image, colour="white", side=48),
    "rounded": lambda image: rounded(image, 0.15, "teal"),
    "aligned": aligned,
    "aligned, edge repeated": lambda image: aligned(image, border=cv2.BORDER_REPLICATE),
    "aligned, one side cut": lambda image: image.rotate(3, Image.Resampling.BICUBIC).crop(
        (-20, -28, 126, 118)
    ),
    "centre": lambda image: image.crop((8, 8, 120, 120)),
}
PAGES = {
    "round": (lambda image: jpeg(profile(rounded(image, side=96), others())), (90, 200, 96)),
    "square": (lambda image: profile(image, others()), (90, 200, 128)),
    "dark": (lambda image: profile(rounded(image), others(), colours=("black", "#15202b")), (90, 200, 128)),
    "over the banner": (lambda image: profile(rounded(image), others(), top=116), (90, 116, 128)),
    "in a ring": (lambda image: profile(in_a_ring(image), others()), (94, 204, 128)),
    "sheet": (lambda image: sheet([*others(), image], gap=8), (280, 144, 128)),
    "sheet without gaps": (lambda image: sheet([*others(), image], gap=0), (256, 128, 128)),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", COPIES)
def test_copy_is_confirmed_but_another_scene_is_not(name):
    found = match(COPIES[name](face(0)))
    assert (found.outcome, found.part) == (ComparisonOutcome.SAME, None)
    other = pixels(COPIES[name](face(1)))
    assert {compare_cutout(other, item, pixels(face(0))) for item in find_cutouts(other).values()} == {None}


@pytest.mark.slow
@pytest.mark.parametrize("name", PAGES)
def test_portrait_on_a_page_is_a_part_with_its_place(name):
    page, place = PAGES[name]
    box = match(page(face(0))).part.box
    assert (box.left, box.top, box.width) == pytest.approx(place, abs=2)


@pytest.mark.slow
def test_avatar_with_another_mouth_is_not_confirmed():
    edited = face(0)
    edited.paste(face(2).crop((44, 80, 84, 104)), (44, 80))
    assert match(rounded(edited)) is None


@pytest.mark.slow
def test_large_avatar_with_a_face_in_its_corner_is_only_a_part():
    image = rounded(face(0), colour="white", side=400)
    assert match(jpeg(image, 60)).part is None
    image.paste(face(2).resize((36, 36)), (50, 2))
    assert match(image).part is not None


@pytest.mark.slow
def test_crowded_page_fits_into_one_request():
    page = sheet([face(0).rotate(8 * step, fillcolor="red") for step in range(42)], gap=8, columns=7)
    assert 20 < len(find_cutouts(pixels(page))) <= CUTOUTS_MAX <= PHASHES_ASKED_MAX


@pytest.mark.parametrize("size", [(1, 1), (3_000, 2), (32, 2_000), (32, 32), (128, 128)])
def test_plain_image_has_no_cutouts(size):
    assert find_cutouts(pixels(Image.new("RGB", size, "#305070"))) == {}
