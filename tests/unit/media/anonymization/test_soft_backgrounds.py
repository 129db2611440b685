"""Weak detections in an out-of-focus background are only suggested. Whatever may be a face stays covered."""

import numpy as np
import pytest
from PIL import Image

from facechain.media.anonymization.crop_geometry_and_attributes import TEMPLATE
from facechain.media.anonymization.detection import FaceSearch
from support.photographs import BOX

SIZE, HEIGHT = (560, 220), 120
LEFTS = (0, 140, 280, 420)


def background(cells, size=SIZE):
    """Return random colours on a grid that is this many cells wide. Few cells look out of focus."""
    grid = np.random.default_rng(0).integers(40, 220, (cells * size[1] // size[0], cells, 3), np.uint8)
    return np.array(Image.fromarray(grid).resize(size, Image.Resampling.BICUBIC))


def row(left, top, height, confidence):
    points = (TEMPLATE - BOX[:2]) * height / BOX[3] + (left, top)
    return [left, top, 0.75 * height, height, *points.ravel(), confidence]


def sees_patches(image, lefts, again=0):
    """Return a network that sees patches in `image`, and with the confidence `again` in the largest second look."""

    def network(shown):
        if np.array_equal(shown, image):
            return np.array([row(left, 50, HEIGHT, 0.65) for left in lefts])
        return np.array([row(66, 56, 80, again)] if again and shown.shape[:2] == (192, 192) else []).reshape(
            -1, 15
        )

    return network


@pytest.mark.parametrize(
    "cells, lefts, again, sensitivity, is_covered",
    [
        (20, LEFTS, 0, "normal", False),
        (20, LEFTS, 0, "high", True),
        (20, LEFTS, 0.7, "normal", True),
        (20, LEFTS[:2], 0, "normal", True),
        (280, LEFTS, 0, "normal", True),
    ],
    ids=["background", "high sensitivity", "found again", "too few", "sharp"],
)
def test_only_several_soft_detections_that_are_not_found_again_stay_uncovered(
    cells, lefts, again, sensitivity, is_covered
):
    image = background(cells)
    found = FaceSearch(sees_patches(image, lefts, again), name="", sensitivity=sensitivity).search(image)
    assert (len(found.faces), len(found.suggestions)) == ((len(lefts), 0) if is_covered else (0, len(lefts)))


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
