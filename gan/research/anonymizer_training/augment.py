"""Augments the face crops that train the anonymizer's probe, the network that estimates pose, age and the like.

The random changes teach the probe to cope with small, misaligned and badly lit faces.
"""

from typing import cast

import cv2
import numpy as np

from facechain.gan.real_faces.datasets import Pixels
from facechain.media.faces.crop_geometry_and_attributes import MARGIN, TEMPLATE

_CENTRE = (TEMPLATE.mean(axis=0) + MARGIN).tolist()


def vary(crop: Pixels, rng: np.random.Generator, *, misalignment: float) -> Pixels:
    """Randomly shift, rotate and scale a face crop, to imitate an alignment error of about `misalignment` pixels.

    Half of the time, its brightness and colours are changed too.
    """
    angle, zoom, *shift = misalignment * rng.normal(size=4)
    matrix = cv2.getRotationMatrix2D(_CENTRE, 3 * angle, 1 + 0.04 * zoom)
    matrix[:, 2] += shift
    moved = cv2.warpAffine(crop, matrix, crop.shape[:2], borderMode=cv2.BORDER_REPLICATE)
    if rng.random() < 0.5:
        return cast("Pixels", moved)
    saturation = 0.0 if rng.random() < 0.08 else rng.uniform(0.6, 1.15)
    gain, haze = rng.uniform(0.6, 1.3) * rng.normal(1, 0.04, (3, 1)), rng.uniform(0, 0.1)
    mixing = (1 - haze) * gain * (saturation * np.eye(3) + (1 - saturation) / 3)
    return cast("Pixels", cv2.transform(moved, np.hstack([mixing, np.full((3, 1), 160 * haze)])))


def degrade(crop: Pixels, rng: np.random.Generator) -> Pixels:
    """Sometimes make a crop look small, sharpened or cut off by the edge of its photograph."""
    image, size, draw = crop, crop.shape[:2], rng.random()
    if draw < 0.2:
        side = int(rng.integers(26, 64))
        image = cast(
            "Pixels", cv2.resize(cv2.resize(image, (side, side), interpolation=cv2.INTER_AREA), size)
        )
    elif draw < 0.6:
        image = cast("Pixels", cv2.addWeighted(image, 1.8, cv2.blur(image, (3, 3)), -0.8, 0))
    if rng.random() < 0.08:
        edge, depth = np.rot90(image, int(rng.integers(4))), int(rng.integers(8, 24))
        edge[:depth] = edge[depth]
    return image
