"""Photographs with drawn faces, and a network that finds those as YuNet finds real ones: only upright, and not too large."""

import io
import os
from functools import reduce

import cv2
import numpy as np
import pytest
from PIL import Image

from facechain.media.faces.crop_geometry_and_attributes import TEMPLATE
from facechain.media.faces.detection import FaceSearch
from support.portrait import make_portrait, picture_of

YUNET = os.environ.get("FACECHAIN_TEST_YUNET", "")
needs_yunet = pytest.mark.skipif(not YUNET, reason="FACECHAIN_TEST_YUNET does not name YuNet's file")

SKIN, HAIR = (255, 0, 255), (255, 255, 0)
BOX = np.array([13.5, 14.5, 37, 49])
"""Of a face in its aligned crop."""


def scene(width=400, height=300, *faces):
    """Return a muted image with faces, each given as left, top, height and optionally quarter turns."""
    image = cv2.resize(np.asarray(picture_of(make_portrait(200))), (width, height)) // 3 + 80
    for left, top, size, *quarters in faces:
        face = np.full((size, size * 3 // 4, 3), SKIN, np.uint8)
        face[: size // 5] = HAIR
        face = np.rot90(face, *quarters or [0])
        image[top : top + face.shape[0], left : left + face.shape[1]] = face
    return image


def drawn_faces(image, *, confidence=0.95, nose=0.0):
    """A `Network` for the faces of `scene`, from 12 to 150 pixels high. `nose` moves that landmark sideways."""
    planes = cv2.split(image)
    is_face = (reduce(np.maximum, planes) - reduce(np.minimum, planes) > 100).view(np.uint8)
    rows = []
    for left, top, width, height, _ in cv2.connectedComponentsWithStats(is_face)[2][1:]:
        green = image[top : top + height, left : left + width, 1]
        if 12 <= height <= 150 and width < height and green[: height // 5].mean() > 150:
            points = (TEMPLATE + np.outer([0, 0, 1, 0, 0], [nose, 0]) - BOX[:2]) * height / BOX[3] + (
                left,
                top,
            )
            rows.append([left - 0.5, top - 0.5, width, height, *points.ravel(), confidence])
    return np.array(rows).reshape(-1, 15)


DETECTOR = FaceSearch(drawn_faces, name="drawn faces")


def file_of(image, form="PNG", **options):
    file = io.BytesIO()
    if form == "PNG":
        options.setdefault("compress_level", 1)
    (image if isinstance(image, Image.Image) else Image.fromarray(image)).save(file, form, **options)
    return file.getvalue()


def opened(data):
    return Image.open(io.BytesIO(data))
