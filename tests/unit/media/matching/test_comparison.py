"""Copies are the same image, edits are found where they are, and other images are different."""

import io
from dataclasses import dataclass
from itertools import product

import numpy as np
import pytest
from PIL import Image, ImageDraw, ImageFont, ImageOps

from facechain.media.matching.best_match import choose_best_match
from facechain.media.matching.comparison import Box, Comparison, ComparisonOutcome, compare, compare_file
from facechain.media.matching.false_match_rate import describe_false_match_chance, false_match_chance
from facechain.media.pixels.pixel_hashing import Pixels
from support.pictures import make_picture
from support.scenes import scene


def pixels(image: Image.Image) -> Pixels:
    return Pixels(width=image.width, height=image.height, rgb=image.tobytes(), media_type="")


def compared(image: Image.Image, reference: Image.Image) -> Comparison:
    file = io.BytesIO()
    image.save(file, "JPEG", quality=80)
    return compare(pixels(Image.open(file).convert("RGB")), pixels(reference))


def edges(box: Box) -> tuple[int, int, int, int]:
    return box.left, box.top, box.left + box.width, box.top + box.height


def on_a_page(image: Image.Image) -> Image.Image:
    page = Image.new("RGB", (700, 500), "white")
    for line in range(10, 500, 24):
        ImageDraw.Draw(page).text(
            (10, line), "Nobody knows who took it. " * 4, "black", ImageFont.load_default(16)
        )
    page.paste(image, (150, 120))
    return page


COPIES = {
    "halved": lambda image: image.reduce(2),
    "enlarged to 5 megapixels": lambda image: image.resize((2560, 1920)),
    "cropped by 25% a side": lambda image: image.crop((80, 60, 240, 180)),
    "cropped and mirrored": lambda image: ImageOps.mirror(image.crop((60, 0, 320, 200))),
    "turned": lambda image: image.transpose(Image.Transpose.ROTATE_90),
    "tilted": lambda image: image.rotate(6, Image.Resampling.BICUBIC),
    "framed": lambda image: ImageOps.expand(image, 40, "black"),
    "on a page": on_a_page,
    "brighter": lambda image: image.point(lambda level: min(255, level * 7 // 5)),
    "grey": lambda image: image.convert("L"),
}


@pytest.mark.slow
@pytest.mark.parametrize("change", COPIES)
def test_a_copy_is_the_same_image(change: str) -> None:
    found = compared(COPIES[change](scene(1)), scene(1))
    assert (found.outcome, found.regions, found.is_mirrored) == (
        ComparisonOutcome.SAME,
        (),
        "mirrored" in change,
    )
    assert found.rotation_degrees == pytest.approx({"turned": -90, "tilted": -6}.get(change, 0), abs=0.5)


@pytest.mark.slow
def test_images_of_32_pixels_are_told_apart() -> None:
    small, other = (Image.open(io.BytesIO(make_picture(number).data)) for number in (1, 2))
    copy = small.resize((256, 256), Image.Resampling.BICUBIC).crop((24, 16, 240, 230))
    assert compared(copy, small).outcome is ComparisonOutcome.SAME
    assert compared(copy, other).outcome is ComparisonOutcome.DIFFERENT


@pytest.mark.slow
def test_an_edit_is_boxed_in_the_coordinates_of_both_images() -> None:
    edited = scene(1)
    edited.paste(ImageOps.invert(scene(1)).crop((200, 60, 260, 110)), (200, 60))
    found = compared(ImageOps.mirror(edited.crop((20, 10, 320, 240))).resize((600, 460)), scene(1))
    assert found.outcome is ComparisonOutcome.CHANGED
    (region,) = found.regions
    assert edges(region.reference) == pytest.approx((200, 60, 260, 110), abs=6)
    assert edges(region.image) == pytest.approx((120, 100, 240, 200), abs=12)
    assert found.as_json()["regions"][0]["image"]["left"] == region.image.left


@pytest.mark.slow
def test_cards_that_differ_in_one_letter_are_not_the_same() -> None:
    cards = [scene(3), scene(3)]
    for card, name in zip(cards, ("Hans", "Hens"), strict=True):
        card.paste("white", (0, 170, 320, 240))
        ImageDraw.Draw(card).text((20, 190), name, "black", ImageFont.load_default(24))
    assert compared(*cards).outcome is ComparisonOutcome.CHANGED


@pytest.mark.slow
def test_a_photograph_is_not_the_same_as_a_part_of_it() -> None:
    found = compared(scene(1), scene(1).crop((0, 0, 200, 240)))
    assert found.outcome is ComparisonOutcome.CHANGED
    assert edges(found.regions[0].image) == pytest.approx((200, 0, 320, 240), abs=3)


@pytest.mark.slow
@pytest.mark.parametrize(
    "other",
    [
        scene(2),
        Image.new("RGB", (320, 240), "grey"),
        scene(2, (1, 1)),
        scene(2, (2000, 2)),
        scene(2, (3, 900)),
    ],
    ids=["another", "plain", "one pixel", "a row", "a column"],
)
def test_another_image_is_different(other: Image.Image) -> None:
    assert compared(other, scene(1)).outcome is ComparisonOutcome.DIFFERENT
    assert compared(scene(1), other).outcome is ComparisonOutcome.DIFFERENT


def test_only_the_registered_file_is_a_reference() -> None:
    one, two = make_picture(1), make_picture(2)
    image = pixels(Image.open(io.BytesIO(one.data)))
    hashes = {"file_hash": one.file_hash, "pixel_hash": one.pixel_hash}
    assert compare_file(image, one.data, **hashes).outcome is ComparisonOutcome.SAME
    assert compare_file(image, None, **hashes) is None
    assert compare_file(image, two.data, **hashes) is None
    assert compare_file(image, one.data, **hashes | {"pixel_hash": two.pixel_hash}) is None


@dataclass
class Nominee:
    pixel_hash: bytes
    height: int
    comparison: Comparison | None


async def test_a_nearer_stranger_and_a_later_copy_do_not_hide_the_original() -> None:
    def nominee(name: bytes, height: int, outcome: ComparisonOutcome | None) -> Nominee:
        return Nominee(
            name, height, outcome and Comparison(outcome=outcome, image_size=(1, 1), reference_size=(1, 1))
        )

    async def examine(item: Nominee) -> Nominee:
        return item

    strangers = [nominee(b"stranger %d" % number, 1, ComparisonOutcome.DIFFERENT) for number in range(4)]
    unseen, edited = nominee(b"unseen", 2, None), nominee(b"edited", 3, ComparisonOutcome.CHANGED)
    later, original = (
        nominee(b"later", 9, ComparisonOutcome.SAME),
        nominee(b"original", 5, ComparisonOutcome.SAME),
    )
    assert await choose_best_match([*strangers, unseen, edited, later, original], examine) is original
    assert await choose_best_match([*strangers, unseen, edited], examine) is edited
    assert await choose_best_match([*strangers, unseen], examine) is unseen
    assert await choose_best_match(strangers, examine) is None

    renditions = [nominee(b"rendition %d" % number, 9, ComparisonOutcome.SAME) for number in range(40)]
    lookalikes = [nominee(b"lookalike %d" % number, 1, ComparisonOutcome.DIFFERENT) for number in range(20)]
    forgeries = [nominee(b"forgery %d" % number, 9, ComparisonOutcome.DIFFERENT) for number in range(40)]
    for nearer in (renditions, renditions + lookalikes, forgeries):
        assert await choose_best_match([*nearer, original], examine) is original
    assert (
        await choose_best_match([nominee(b"edited later", 9, ComparisonOutcome.CHANGED), edited], examine)
        is edited
    )


def test_the_chance_of_a_false_match_grows_with_the_chain() -> None:
    assert false_match_chance(0) == 0
    assert false_match_chance(1_000) < false_match_chance(10**7) < false_match_chance(10**8) < 1
    assert f"{false_match_chance(10**7):.0%} of queries" in describe_false_match_chance(10**7)
    assert "Among 1,000 registered images" in describe_false_match_chance(1_000, (32, 32))
    assert "1,000" not in describe_false_match_chance(1_000, (1_024, 768))


def test_a_crop_of_pixel_art_has_no_changed_regions_along_its_cut() -> None:
    cells = np.random.default_rng(3).choice([20, 250], (16, 16, 1)) * np.array([1, 0.8, 0.4])
    art = Image.fromarray(cells.astype(np.uint8)).resize((1024, 1024), Image.Resampling.NEAREST)
    for cut in (126, 131, 195):
        assert compared(art.crop((cut, cut, cut + 512, cut + 512)), art).outcome is ComparisonOutcome.SAME


def test_slight_perspective_is_no_edit_and_hides_none() -> None:
    original = scene(5, (400, 400))
    slant = (1.03, 0.01, -8, -0.02, 1.03, -2, 0.0001, 0.00007)
    copy = original.transform(original.size, Image.Transform.PERSPECTIVE, slant, Image.Resampling.BICUBIC)
    copy = copy.crop((30, 30, 370, 370))
    assert compared(copy, original).outcome is ComparisonOutcome.SAME
    ImageDraw.Draw(copy).rectangle((100, 100, 140, 140), "red")
    (region,) = compared(copy, original).regions
    assert edges(region.image) == pytest.approx((100, 100, 140, 140), abs=8)


def test_a_tile_that_was_cropped_to_fit_a_collage_is_a_copy() -> None:
    wide, collage = ImageOps.autocontrast(scene(6, (560, 280))), Image.new("RGB", (840, 280))
    for place, tile in enumerate((scene(7), wide, scene(8))):
        collage.paste(ImageOps.fit(tile, (280, 280)), (280 * place, 0))
    assert compared(collage, wide).outcome is ComparisonOutcome.CHANGED
    assert compared(collage, scene(9, (560, 280))).outcome is ComparisonOutcome.DIFFERENT


def test_fine_stripes_are_no_edit_and_hide_none() -> None:
    samples = np.array(scene(10, (1024, 400)))
    for left, period in ((100, 2.0), (400, 2.3), (700, 2.6)):
        samples[100:220, left : left + 120] = 128 + 120 * np.cos(np.arange(120) * 2 * np.pi / period)[:, None]
    original = Image.fromarray(samples)
    cropped = original.crop((31, 13, 990, 380))
    for copy in (cropped, original.rotate(8, Image.Resampling.BICUBIC)):
        assert compared(copy, original).outcome is ComparisonOutcome.SAME
    ImageDraw.Draw(cropped).rectangle((410, 130, 430, 150), "black")
    (region,) = compared(cropped, original).regions
    assert edges(region.image) == pytest.approx((410, 130, 430, 150), abs=12)


def test_a_tile_with_a_repeated_pattern_is_found_in_a_collage() -> None:
    original, collage, font = scene(11, (512, 512)), scene(12, (640, 640)), ImageFont.load_default(18)
    draw = ImageDraw.Draw(original)
    draw.rectangle((0, 160, 512, 512), "black")
    for place in product(range(16, 496, 48), range(192, 496, 48)):
        draw.text(place, "R", "white", font)
    collage.paste(original.resize((300, 300)), (330, 10))
    # All keypoints of the pattern match this one letter best.
    ImageDraw.Draw(collage).rectangle((100, 400, 180, 480), "black")
    ImageDraw.Draw(collage).text((130, 430), "R", "white", font)
    found = compared(collage, original)
    assert (found.outcome, found.changed_share) == (ComparisonOutcome.CHANGED, 0)


def test_a_match_among_other_content_is_a_part_but_one_on_a_page_is_not() -> None:
    original, page = scene(13, (280, 280)), Image.new("RGB", (900, 600), "white")
    page.paste("steelblue", (0, 0, 900, 50))
    ImageDraw.Draw(page).text(
        (40, 440), "Nobody knows who took this image. " * 3, "black", ImageFont.load_default(16)
    )
    page.paste(original, (60, 100))
    found = compared(page, original)
    assert (found.outcome, found.part, found.is_framed) == (ComparisonOutcome.SAME, None, True)
    page.paste(ImageOps.autocontrast(scene(14, (260, 200))), (500, 120))
    part = compared(page, original).part
    assert (edges(part.box), part.percent, part.is_edited) == (
        pytest.approx((60, 100, 340, 380), abs=3),
        15,
        False,
    )


def test_the_part_ends_where_a_pasted_image_was_cut() -> None:
    original, photograph = ImageOps.autocontrast(scene(15, (400, 400))), scene(16, (700, 520))
    photograph.paste(original.crop((0, 0, 300, 400)), (100, 60))
    assert edges(compared(photograph, original).part.box) == pytest.approx((100, 60, 400, 460), abs=10)
    photograph.paste("red", (200, 200, 240, 240))
    assert compared(photograph, original).part.is_edited


def test_a_caption_over_an_image_is_an_edit_of_the_whole() -> None:
    original = ImageOps.autocontrast(scene(17, (400, 400)))
    copy = original.copy()
    copy.paste("black", (0, 290, 400, 400))
    ImageDraw.Draw(copy).text((20, 320), "Look at this", "white", ImageFont.load_default(40))
    found = compared(copy, original)
    assert (found.outcome, found.part) == (ComparisonOutcome.CHANGED, None)
