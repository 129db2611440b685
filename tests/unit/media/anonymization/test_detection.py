"""The search over scales, orientations and tiles, and what is filled instead of replaced."""

from functools import partial

import cv2
import numpy as np
import pytest

from facechain.media.anonymization.alignment import LANDMARKS, Placement
from facechain.media.anonymization.detection import ALIGNED, FaceSearch
from facechain.media.anonymization.detection.views import TILE
from facechain.media.pixels.limits import ImageRejected
from support.photographs import DETECTOR, drawn_faces, scene


def contains(box, x, y):
    return box[0] <= x < box[2] and box[1] <= y < box[3]


@pytest.mark.parametrize("quarters", range(4))
@pytest.mark.parametrize("size", [48, 420])
def test_a_face_is_found_once_whatever_its_size_and_orientation(size, quarters):
    (face,) = DETECTOR.find(scene(640, 560, (100, 60, size, quarters)))
    assert contains(face.box, 100, 60)
    assert face.placement.step / (size / 49) == pytest.approx((-1j) ** quarters, abs=0.06)
    assert (
        abs(face.placement.to_image(LANDMARKS).mean() - complex(100, 60) - size * (0.44 + 0.44j)) < size / 5
    )


def test_turned_faces_beside_an_upright_one_are_found():
    faces = [(20 + 90 * quarters, 100, 48, quarters) for quarters in range(4)]
    assert len(DETECTOR.find(scene(400, 300, *faces))) == 4


@pytest.mark.parametrize("degrees", [45, -45])
def test_a_face_tilted_between_two_orientations_is_found(degrees):
    def upright_only(image):
        rows = drawn_faces(image)
        return rows[rows[:, 2] < 0.85 * rows[:, 3]]

    turn = cv2.getRotationMatrix2D((200, 150), degrees, 1)
    image = cv2.warpAffine(scene(400, 300, (164, 102, 96)), turn, (400, 300))
    (face,) = FaceSearch(upright_only, name="").find(image)
    assert np.angle(face.placement.step, deg=True) == pytest.approx(-degrees, abs=5)
    assert contains(face.box, 200, 150)


def test_a_small_turned_face_is_searched_at_full_size():
    assert len(DETECTOR.find(scene(400, 300, (100, 100, 16, 1)))) == 1


@pytest.mark.parametrize("left", [TILE - 150, TILE - 30, 1_900])
def test_a_face_on_the_edge_of_a_tile_is_found_whole(left):
    (face,) = DETECTOR.find(scene(2_000, 220, (left, 50, 80)))
    assert contains(face.box, left, 50)
    assert contains(face.box, left + 59, 129)
    assert face.placement.origin.real == pytest.approx(left - 13.5 * 80 / 49, abs=2)


@pytest.mark.parametrize("options", [{"confidence": 0.55}, {"nose": 14}], ids=["doubtful", "profile"])
def test_a_face_that_cannot_be_aligned_is_reported_for_a_fill(options):
    (face,) = FaceSearch(partial(drawn_faces, **options), name="").find(scene(400, 300, (100, 60, 48)))
    assert face.placement is None
    assert contains(face.box, 98, 57)
    assert contains(face.box, 137, 110)


def test_a_weak_detection_that_the_second_check_does_not_confirm_is_no_face():
    assert (
        FaceSearch(partial(drawn_faces, confidence=0.35), name="").find(scene(400, 300, (100, 60, 48))) == []
    )


def test_a_crop_is_cut_where_its_placement_says_without_aliasing():
    image = np.zeros((600, 600), np.uint8)
    image[:, ::2] = 200
    image[290:311, 390:411] = 255
    placement = Placement(origin=300 + 50j, step=5 * np.exp(0.5j))
    crop = placement.cut(image, 64)
    rows, columns = np.nonzero(crop > 180)
    assert complex(columns.mean(), rows.mean()) == pytest.approx(
        complex(placement.to_crop(400 + 300j)), abs=0.3
    )
    assert np.ptp(crop[5:20, 5:20]) < 50


def test_aligned_crops_must_have_a_known_framing():
    assert ALIGNED.find(scene(64, 64))[0].placement == Placement(origin=0, step=1)
    eyes = ALIGNED.find(scene(178, 218))[0].placement.to_image(LANDMARKS[:2])
    assert eyes == pytest.approx([69 + 111j, 108 + 111j], abs=2.5)  # CelebA's own annotation
    with pytest.raises(ImageRejected, match="400 x 300"):
        ALIGNED.find(scene(400, 300))
