"""A weak detection is covered if it may be a face."""

import numpy as np
import pytest
from PIL import Image

from facechain.media.faces.crop_geometry_and_attributes import TEMPLATE
from facechain.media.faces.detection import FaceSearch
from support.photographs import BOX

SIZE, HEIGHT = (560, 220), 120


def background(cells, size=SIZE):
    """Return random colours on a grid that is this many cells wide. Few cells look out of focus."""
    grid = np.random.default_rng(0).integers(40, 220, (cells * size[1] // size[0], cells, 3), np.uint8)
    return np.array(Image.fromarray(grid).resize(size, Image.Resampling.BICUBIC))


def row(left, top, height, confidence):
    points = (TEMPLATE - BOX[:2]) * height / BOX[3] + (left, top)
    return [left, top, 0.75 * height, height, *points.ravel(), confidence]


@pytest.mark.parametrize("left", [-30, 0, 40, SIZE[0] - 60])
def test_a_blurred_face_is_covered_among_weak_detections_in_a_soft_background(left):
    image = background(20)
    rows = np.array([row(at, 50, HEIGHT, 0.65) for at in (left, 150, 270, 390)])
    found = FaceSearch(lambda shown: rows[: None if np.array_equal(shown, image) else 0], name="").search(
        image
    )
    assert len(found.faces) == len(rows)
    assert not found.suggestions


@pytest.mark.parametrize(
    "height, has_face, is_covered", [(16, True, True), (16, False, False), (30, True, False)]
)
def test_a_tiny_weak_detection_is_covered_only_among_people(height, has_face, is_covered):
    image = background(280)
    rows = np.array([row(300, 50, height, 0.32), *[row(50, 50, 60, 0.95)] * has_face])
    found = FaceSearch(lambda shown: rows[: None if np.array_equal(shown, image) else 0], name="").search(
        image
    )
    assert (len(found.faces) - has_face, len(found.suggestions)) == (is_covered, not is_covered)
