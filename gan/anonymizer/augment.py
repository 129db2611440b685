"""Random changes that make studio portraits look like crops of everyday photographs."""

from __future__ import annotations

from typing import cast

import cv2
import numpy as np

from ...media.anonymization.face_crop import SIDE, TEMPLATE
from ..data.datasets import Pixels

_RAMP = np.linspace(-1, 1, SIDE, dtype=np.float32)


def vary(crop: Pixels, rng: np.random.Generator, *, misalignment: float) -> Pixels:
    """The crop as if its landmarks were off by about `misalignment` pixels and, half of the time, in other light."""
    angle, zoom, *shift = misalignment * rng.normal(size=4)
    matrix = cv2.getRotationMatrix2D(TEMPLATE.mean(axis=0).tolist(), 3 * angle, 1 + 0.04 * zoom)
    matrix[:, 2] += shift
    moved = cv2.warpAffine(crop, matrix, (SIDE, SIDE), flags=cv2.INTER_CUBIC, borderMode=cv2.BORDER_REPLICATE)
    if rng.random() < 0.5:
        return cast("Pixels", moved)
    image = moved.astype(np.float32)
    grey = (image[..., :1] + image[..., 1:2] + image[..., 2:]) / 3
    saturation = 0.0 if rng.random() < 0.06 else rng.uniform(0.6, 1.15)
    image[:] = grey + saturation * (image - grey)
    across, down = rng.normal(0, 0.15, 2).tolist()
    gain = rng.uniform(0.5, 1.1) * rng.normal(1, 0.04, 3).astype(np.float32)
    image *= (1 + across * _RAMP[None, :, None] + down * _RAMP[:, None, None]) * gain
    haze = rng.uniform(0, 0.1)
    return cast("Pixels", np.clip(image * (1 - haze) + 160 * haze + 0.5, 0, 255).astype(np.uint8))


def degrade(crop: Pixels, rng: np.random.Generator) -> Pixels:
    """The crop as if it were small, noisy, compressed or at the edge of its photograph; each happens only sometimes."""
    image = crop
    if rng.random() < 0.4:
        side = int(rng.integers(20, 56))
        image = cast("Pixels", cv2.resize(image, (side, side), interpolation=cv2.INTER_AREA))
    if rng.random() < 0.15:
        noise = rng.uniform(2, 8) * rng.standard_normal(image.shape, dtype=np.float32)
        image = np.clip(image + noise, 0, 255).astype(np.uint8)
    if rng.random() < 0.3:
        encoded = cv2.imencode(".jpg", image, (cv2.IMWRITE_JPEG_QUALITY, int(rng.integers(40, 95))))[1]
        image = cast("Pixels", cv2.imdecode(encoded, cv2.IMREAD_COLOR))
    image = cast("Pixels", cv2.resize(image, (SIDE, SIDE), interpolation=cv2.INTER_LINEAR))
    if rng.random() < 0.08:
        edge, depth = np.rot90(image, int(rng.integers(4))), int(rng.integers(4, 18))
        edge[:depth] = edge[depth]
    return image
