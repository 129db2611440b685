"""Covers hide all of a face or rectangle and keep next to nothing of it; each face can get its own treatment."""

from dataclasses import replace
from functools import partial
from itertools import product

import numpy as np
import pytest

from facechain.media.anonymization import anonymize_image
from facechain.media.anonymization.anonymize_one_image import face_in_box, find_faces, treat_image
from facechain.media.anonymization.face_covers import FILL, Cover, CoverArea
from facechain.media.anonymization.replacement import Action, Treatment
from facechain.media.anonymization.strip_metadata import read_bare
from facechain.media.faces.detection import Face, FaceSearch
from support.photographs import DETECTOR, drawn_faces, file_of, opened, scene

FACE = Face(box=(94, 52, 166, 148), placement=None)
"""The box of a face of 60 x 80 pixels at (100, 60), with the margin that the search adds."""
PAIR = scene(300, 200, (40, 60, 60), (200, 60, 60))


def treated(image, *treatments):
    done = treat_image(read_bare(file_of(image)), treatments)
    return np.array(opened(done.data)), done


def covered(image, target, cover):
    return treated(image, Treatment(target=target, action=Action(cover)))[0]


@pytest.mark.parametrize("cover", Cover)
def test_a_cover_keeps_no_detail_of_the_face(cover):
    image = np.full((200, 300, 3), 100, np.uint8)
    other = image.copy()
    other[60:140, 100:160] = 40 + 120 * (np.indices((80, 60, 1)).sum(axis=0) % 2)
    assert np.array_equal(covered(image, FACE, cover), covered(other, FACE, cover))


SIDES = (1, 3, 4, 9, 18, 22, 23, 47, 120, 401)
NOISE = np.random.default_rng(0).integers(0, 256, (440, 440, 3), np.uint8)
PATCHES = NOISE[:55, :55].repeat(8, axis=0).repeat(8, axis=1)
"""Squares of random colours, whose means differ from cell to cell even after rounding."""


@pytest.mark.parametrize("cover", [Cover.BLUR, Cover.MOSAIC])
@pytest.mark.parametrize("is_oval", [False, True], ids=["rectangle", "oval"])
def test_a_cover_of_any_shape_keeps_at_most_25_colours(cover, is_oval):
    for width, height, corner in product(SIDES, SIDES, (0, 20)):
        area = CoverArea.of(
            PATCHES, (corner, corner, corner + width, corner + height), cover, is_oval=is_oval
        )
        assert area.colours[..., 0].size <= 25, (width, height)
        if cover is Cover.MOSAIC:
            image, kept = PATCHES.copy(), np.full(PATCHES.shape[:2], 255, np.uint8)
            area.erase(image, kept)
            area.draw(image, kept)
            assert len(np.unique(image[kept == 0] @ (1, 2**8, 2**16))) <= 25, (width, height)


@pytest.mark.parametrize("ground", [(250, 250, 250), (150, 150, 150), (20, 120, 220)])
def test_a_fill_is_a_grey_oval_that_differs_from_any_background_and_uses_nothing_of_the_face(ground):
    image = np.full((200, 300, 3), ground, np.uint8)
    other = image.copy()
    other[64:136, 104:156] = (255, 0, 0)
    result = covered(other, FACE, Cover.FILL)
    assert np.array_equal(result, covered(image, FACE, Cover.FILL))
    assert np.ptp(result[64:136, 104:156], axis=2).max() == 0
    assert np.abs(result[64:136, 104:156] - np.array(ground)).mean() > 10
    assert np.array_equal(result[:48, :92], image[:48, :92])


@pytest.mark.parametrize("cover", Cover)
def test_a_doubtful_detection_gets_a_smaller_cover(cover):
    image = np.random.default_rng(0).integers(0, 256, (200, 300, 3), np.uint8)
    sure, doubtful = (
        (covered(image, face, cover) != image).any(axis=2) for face in (FACE, replace(FACE, is_doubtful=True))
    )
    assert doubtful[70:130, 108:152].all()
    assert doubtful.sum() < 0.75 * sure.sum()


@pytest.mark.parametrize("cover", [Cover.BLUR, Cover.MOSAIC])
def test_blur_and_mosaic_have_the_colours_of_the_face(cover):
    middle = covered(scene(300, 200, (100, 60, 80)), FACE, cover)[90:130, 110:150].reshape(-1, 3)
    assert middle[:, 0].mean() > middle[:, 1].mean() + 100
    assert (len(np.unique(middle, axis=0)) <= 9) == (cover is Cover.MOSAIC)


def test_the_oval_does_not_narrow_where_the_edge_cuts_the_face():
    image = np.full((100, 100, 3), 50, np.uint8)
    image[:30, :40] = 255
    assert (covered(image, Face(box=(0, 0, 46, 38), placement=None), Cover.FILL) < 200).all()
    assert (covered(image, (0, 0, 100, 100), Cover.FILL) == FILL).all()


@pytest.mark.parametrize("cover", Cover)
@pytest.mark.parametrize("box", [(20, 30, 140, 55), (250, 180, 999, 999), (7, 7, 8, 8)])
def test_a_rectangle_is_covered_to_its_corners_and_no_further(cover, box):
    image, inside = np.full((200, 300, 3), 100, np.uint8), np.zeros((200, 300), bool)
    inside[box[1] : box[3], box[0] : box[2]] = True
    image[inside] = np.random.default_rng(0).choice([0, 255], (inside.sum(), 1))
    result = covered(image, box, cover)
    assert np.array_equal((result != image).any(axis=2), inside)


def test_each_face_gets_its_own_treatment_and_a_seed_repeats_a_new_face():
    first = anonymize_image(file_of(PAIR), DETECTOR)
    left, right = sorted(first.treatments, key=lambda item: item.box)
    before = np.array(opened(first.data))
    result, done = treated(PAIR, left, replace(right, action=Action.KEEP))
    assert np.array_equal(result[:, :150], before[:, :150])
    assert np.array_equal(result[:, 150:], PAIR[:, 150:])
    assert done.outcomes == (*done.faces, None)
    result, done = treated(PAIR, replace(left, seed=1), replace(right, action=Action.MOSAIC))
    assert not np.array_equal(result[:, :150], before[:, :150])
    assert [(face.cover, face.fill_reason) for face in done.faces] == [(None, None), ("mosaic", "requested")]


def test_a_kept_face_does_not_reach_the_painter_of_its_neighbour():
    (face,) = DETECTOR.find(image := scene(200, 160, (60, 50, 60)))
    other, box = image.copy(), (112, 40, 150, 120)
    other[40:120, 112:150] = 0
    treatments = (
        Treatment(target=face, action=Action.REPLACE, seed=1),
        Treatment(target=box, action=Action.KEEP),
    )
    assert np.array_equal(*(treated(item, *treatments)[0][:, :112] for item in (image, other)))


def test_without_replacing_every_face_is_covered():
    faces = anonymize_image(file_of(PAIR), DETECTOR, replace=False, cover="blur").faces
    assert [(face.is_replaced, face.cover) for face in faces] == [(False, "blur")] * 2


def test_a_weak_detection_is_suggested_and_not_treated():
    done = anonymize_image(file_of(PAIR), FaceSearch(partial(drawn_faces, confidence=0.35), name=""))
    assert (done.faces, [face.confidence for face in done.suggestions]) == ((), [0.35, 0.35])
    assert np.array_equal(opened(done.data), PAIR)


def test_a_face_in_a_drawn_box_is_aligned_if_the_detector_sees_it():
    image = read_bare(file_of(PAIR))
    found = min(find_faces(image, DETECTOR).faces, key=lambda face: face.box)
    drawn = face_in_box(image, (30, 50, 95, 125), DETECTOR)
    assert drawn.placement.origin == pytest.approx(found.placement.origin, abs=3)
    assert face_in_box(image, (120, 20, 160, 70), DETECTOR) == Face(box=(120, 20, 160, 70), placement=None)


@pytest.mark.parametrize("quarters, confidence, degrees", [(0, 0.85, 0), (2, 0.85, None), (2, 0.95, 180)])
def test_a_face_in_a_drawn_box_is_painted_upside_down_only_if_it_is_clear(quarters, confidence, degrees):
    detector = FaceSearch(partial(drawn_faces, confidence=confidence), name="")
    placement = detector.find_in_box(scene(300, 200, (40, 60, 60, quarters)), (32, 55, 92, 125)).placement
    assert (placement and round(abs(np.angle(placement.step, deg=True)), -1)) == degrees
