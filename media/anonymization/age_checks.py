"""Keeps adults from getting a child's face.

That can happen in two ways: the real face's age is underestimated, or the random numbers make a new face look
younger than was asked for. Ages are on the scale of `AGE_GROUPS`, where -1 is 3 to 9 years and 0 is 20 to 29.
The limits were chosen on the faces of FairFace's folder `train` that the built-in model did not learn from.
"""

from typing import Final

import cv2

from facechain.media.faces.alignment import Array
from facechain.media.faces.crop_geometry_and_attributes import AGE, AGE_GROUPS, CROP, PADDED_SIDE

from .painter import PaintingModel

SURE_CHILD_BELOW: Final = -0.9
"""A face is surely a child's if both it and its mirror image are estimated below this.

None of 1,814 adults was, whether sharp, small or blurred.
"""
POSSIBLE_CHILD_BELOW: Final = -0.5
"""A face may be a child's if the mean of those two estimates is below this. Above it, adults outnumber children."""
CHILDLIKE_BELOW: Final = -0.4
"""A new face looks like a child's if it or its mirror image is estimated below this."""
AGE_RAISES: Final = (0.0, 0.25, 0.5, 0.75, 1.0, 1.5)
"""What is added to the requested age in each attempt to paint a face that does not look like a child's."""


def asks_for_child(values: Array) -> bool:
    """Return whether steering values ask for the face of a child under 10."""
    return bool(values[AGE] < AGE_GROUPS[10])


def is_age_in_doubt(model: PaintingModel, crop: Array, values: Array) -> bool:
    """Return whether the real face in an aligned crop, which has the steering `values`, may be a child's or an adult's."""
    if values[AGE] >= AGE_GROUPS[20]:
        return False
    ages = model.estimate_ages(crop)
    return bool(ages.mean() < POSSIBLE_CHILD_BELOW and ages.max() >= SURE_CHILD_BELOW)


def looks_like_child(model: PaintingModel, crop: Array) -> bool:
    """Return whether a new face could be taken for a child's. `crop` has a margin, and any resolution."""
    small: Array = cv2.resize(crop, (PADDED_SIDE, PADDED_SIDE), interpolation=cv2.INTER_AREA)
    return bool(model.estimate_ages(small[CROP]).min() < CHILDLIKE_BELOW)
