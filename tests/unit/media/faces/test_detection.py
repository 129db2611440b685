"""The search over scales, orientations and tiles, and what is filled instead of replaced."""

from functools import partial

import cv2
import numpy as np
import pytest
from PIL import Image

from facechain.media.anonymization import anonymize_image
from facechain.media.faces.alignment import LANDMARKS, Placement
from facechain.media.faces.crop_geometry_and_attributes import TEMPLATE
from facechain.media.faces.detection import ALIGNED, FaceSearch
from facechain.media.faces.detection.candidates import FaceCandidate
from facechain.media.faces.detection.scaled_and_rotated_copies import TILE
from facechain.media.pixels.limits import ImageRejected
from support.photographs import BOX, DETECTOR, drawn_faces, file_of, scene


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


def painted(colour, roughness):
    """Return an image with a patch of this colour on grass."""
    image = np.full((300, 400, 3), (60, 140, 50), np.uint8)
    image[60:180, 100:190] = np.random.default_rng(0).normal(1, roughness, (120, 90, 1)).clip(0, 1.2) * colour
    return image


def sees_patch(confidence):
    """Return a network that finds the patch of `painted` in the whole image, and nothing in any copy or crop."""
    row = [100, 60, 90, 120, *((TEMPLATE - BOX[:2]) * 120 / BOX[3] + (100, 60)).ravel(), confidence]
    return lambda image: np.array(
        [row] * int(image.shape[:2] == (300, 400) and image[70, 110, 1] != 140)
    ).reshape(-1, 15)


FUR = painted((150, 100, 60), 0.4)
DARK_IN_GREEN_LIGHT = np.where(np.arange(400)[:, None] < 140, painted((50, 50, 38), 0), FUR)


@pytest.mark.parametrize(
    "image, confidence, sensitivity, outcome",
    [
        (FUR, 0.7, "normal", "covered"),
        (painted((40, 170, 180), 0.4), 0.7, "normal", "covered"),
        (painted((40, 170, 180), 0), 0.7, "normal", "covered"),
        (FUR, 0.7, "high", "covered"),
        (FUR, 0.89, "normal", "covered"),
        (FUR, 0.92, "normal", "replaced"),
        (np.repeat(FUR[..., 1:2], 3, axis=2), 0.7, "normal", "covered"),
        (painted((210, 170, 150), 0), 0.7, "normal", "covered"),
        (painted((60, 38, 28), 0), 0.7, "normal", "covered"),
        (DARK_IN_GREEN_LIGHT, 0.7, "normal", "covered"),
        (painted((60, 38, 28), 0), 0.89, "normal", "replaced"),
    ],
    ids=[
        "fur",
        "lizard",
        "blue mask",
        "sensitive",
        "likely",
        "clear",
        "black and white",
        "light skin",
        "dark skin",
        "green light",
        "likely skin",
    ],
)
def test_a_doubtful_detection_without_smooth_skin_is_covered_and_gets_no_face(
    image, confidence, sensitivity, outcome
):
    found = FaceSearch(sees_patch(confidence), name="", sensitivity=sensitivity).search(image)
    outcomes = ["replaced" if face.placement else "covered" for face in found.faces]
    assert outcomes + ["suggested"] * len(found.suggestions) == [outcome]


@pytest.mark.parametrize(
    "confidence, is_symmetric, is_painted",
    [(0.75, True, False), (0.82, False, False), (0.82, True, True), (0.86, False, True)],
)
def test_a_weakly_confirmed_face_is_painted_only_if_its_mirror_image_is_a_face_too(
    confidence, is_symmetric, is_painted
):
    def network(image):
        half = image.shape[1] // 2
        is_mirrored = image[:, :half, 2].min() > image[:, half:, 2].min() + 20 and len(image) == 96
        return drawn_faces(image, confidence=confidence)[: None if is_symmetric or not is_mirrored else 0]

    image = scene(200, 150, (100, 60, 36))
    image[60:67, 114:127, 2] = 100
    (face,) = FaceSearch(network, name="").find(image)
    assert (face.placement is not None, face.is_doubtful) == (is_painted, not is_painted)


@pytest.mark.parametrize(
    "confidence, has_clear_face, covered", [(0.55, True, 0), (0.55, False, 1), (0.65, True, 1)]
)
def test_a_large_faint_detection_beside_a_clear_face_is_only_suggested(confidence, has_clear_face, covered):
    def network(image):
        rows = sees_patch(confidence)(image)
        clear = rows * ([0.5] * 14 + [0]) + [220, 90, 0, 0, *[220, 90] * 5, 0.95]
        return np.vstack((rows, clear)) if has_clear_face else rows

    found = FaceSearch(network, name="").search(painted((210, 170, 150), 0))
    assert (sum(face.is_doubtful for face in found.faces), len(found.suggestions)) == (covered, 1 - covered)


def test_high_sensitivity_finds_tiny_and_weak_faces():
    for network, size in ((drawn_faces, 9), (partial(drawn_faces, confidence=0.42), 48)):
        image = scene(200, 150, (100, 60, size))
        assert FaceSearch(network, name="").find(image) == []
        (face,) = FaceSearch(network, name="", sensitivity="high").find(image)
        assert contains(face.box, 100, 60)


def test_a_crowd_is_searched_without_comparing_every_pair_of_faces(monkeypatch):
    comparisons, is_same = [], FaceCandidate.is_same
    monkeypatch.setattr(FaceCandidate, "is_same", lambda *pair: comparisons.append(1) or is_same(*pair))
    crowd = [(10 + 22 * column, 10 + 22 * row, 16) for column in range(20) for row in range(20)]
    assert len(DETECTOR.find(scene(460, 460, *crowd))) == 400
    assert len(comparisons) < 400 * 40


def portrait_crop(left, top, side):
    """Return a square of a real portrait. (90, 15, 345) has CelebA's framing."""
    from matplotlib import cbook

    with cbook.get_sample_data("grace_hopper.jpg") as file:
        return np.asarray(Image.open(file).crop((left, top, left + side, top + side)).resize((128, 128)))


@pytest.mark.parametrize(
    "square, fits",
    [
        ((90, 15, 345), True),
        ((170, 130, 190), False),
        ((90, 80, 345), False),
        ((20, 15, 345), False),
        ((0, 0, 512), False),
    ],
    ids=["aligned", "tight", "too high", "to one side", "wide"],
)
def test_an_aligned_crop_with_another_framing_is_warned_of(square, fits):
    done = anonymize_image(file_of(portrait_crop(*square)), ALIGNED)
    assert (len(done.faces), len(done.warnings)) == (1, 0 if fits else 1)
