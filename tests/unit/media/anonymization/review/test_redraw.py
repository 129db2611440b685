"""A correction draws its own area again, and a neighbour only if a part of it would otherwise change."""

from dataclasses import replace

import numpy as np
import pytest

from facechain.media.anonymization.replacement import Action, CoveredFace
from facechain.media.anonymization.review.apply_decisions import Area, AreaKind
from facechain.media.anonymization.review.redraw import redraw
from facechain.media.anonymization.strip_metadata import BareImage
from facechain.media.faces.alignment import within
from facechain.media.faces.detection import Face
from facechain.media.formats.identification import PNG

FIRST, NEIGHBOUR, FAR = ((left, 10, left + 20, 30) for left in (10, 31, 100))
REAL, EARLIER, NEW = 200, 1, 2


def image_of(value):
    rgb = np.full((40, 130, 3), value, np.uint8)
    return BareImage(rgb=rgb, alpha=None, format=PNG, is_grey=False, is_lossy=False, notes=())


def draw(rgb, treatments):
    """Fill each box with its seed."""
    for item in treatments:
        within(rgb, item.box)[:] = item.seed
    return [CoveredFace(box=item.box, is_replaced=True) for item in treatments], np.ones(rgb.shape[:2])


def area_at(box):
    face, outcome = Face(box=box, placement=None), CoveredFace(box=box, is_replaced=True)
    return Area(kind=AreaKind.FACE, face=face, default=Action.REPLACE, seed=NEW, outcome=outcome)


@pytest.mark.parametrize(
    "difference", [{"is_repeatable": False}, {"outcome": CoveredFace(box=NEIGHBOUR, is_replaced=False)}]
)
def test_a_neighbour_that_cannot_be_repeated_is_drawn_again_whole(difference):
    far = replace(area_at(FAR), is_repeatable=False)
    areas = [area_at(FIRST), replace(area_at(NEIGHBOUR), **difference), far]
    image, after = redraw(image_of(REAL), image_of(EARLIER), areas, changed=[0], refreshed=[], draw=draw)
    values = [np.unique(within(image.rgb, box)).tolist() for box in (FIRST, NEIGHBOUR, FAR)]
    assert values == [[NEW], [NEW], [EARLIER]]
    assert after == [area_at(FIRST), area_at(NEIGHBOUR), far]


def test_a_repeatable_neighbour_is_copied_only_where_it_reaches_into_the_change():
    areas = [area_at(FIRST), area_at(NEIGHBOUR)]
    image, _ = redraw(image_of(REAL), image_of(EARLIER), areas, changed=[0], refreshed=[], draw=draw)
    assert within(image.rgb, NEIGHBOUR)[10, :, 0].tolist() == [NEW] * 3 + [EARLIER] * 17


def test_the_pixels_around_a_refreshed_area_stay():
    image, _ = redraw(
        image_of(REAL), image_of(EARLIER), [area_at(FIRST)], changed=[], refreshed=[0], draw=draw
    )
    expected = image_of(EARLIER).rgb
    within(expected, FIRST)[:] = NEW
    assert np.array_equal(image.rgb, expected)


def test_a_neighbour_whose_seed_may_give_another_face_is_refreshed_whole():
    areas = list(map(area_at, (FIRST, NEIGHBOUR, FAR)))
    image, _ = redraw(
        image_of(REAL), image_of(EARLIER), areas, changed=[0], refreshed=[], draw=draw, trusts_seeds=False
    )
    assert (within(image.rgb, NEIGHBOUR) == NEW).all()
    assert (image.rgb[:, NEIGHBOUR[2] :] == EARLIER).all()
