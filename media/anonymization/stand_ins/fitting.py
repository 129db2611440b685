"""Lays the face of a synthetic portrait over a painted face, which already fills the gap in a photograph.

The painted face supplies what must meet the photograph: hairline, temples and neck. The portrait's face is cut
out along its outline. It fades into painted skin, and keeps a sharp jaw against anything else. It gets the
pose, skin tone and lighting that were measured on the erased face (its *steering values*).
"""

from typing import Final

import cv2
import numpy as np

from facechain.media.faces.alignment import Array
from facechain.media.faces.crop_geometry_and_attributes import PADDED_SIDE, POSE, SKIN, TONE, YAW

from .outline import ANGLES, CENTRE, DARK_OFFSET, depth_in, points_of, sample, skin_zone, smoothed

RIM: Final = 0.9
"""How far the portrait's face stays within the mask that marks the face, in pixels of the face crop."""
FLATTENING: Final = 0.5
"""Fraction of a portrait's large-scale shading that is removed, because the photograph is lit differently."""
CONTRAST_MAX: Final = 0.3
"""Highest standard deviation of a face's log brightness. Generated portraits are often glossier than photographs."""


def fit_face(
    face: Array, outline: Array, own: Array, wanted: Array, *, surroundings: Array, mask: Array
) -> Array:
    """Return a crop of a photograph with a portrait's face over the painted one.

    Both images are face crops with a margin, and have the same size.

    Args:
        face: the portrait.
        outline: the edge of the portrait's face.
        own: the attributes of the portrait's face, such as pose, skin tone and lighting.
        wanted: the same attributes of the face that is replaced.
        surroundings: the photograph with a painted face.
        mask: marks the pixels of `surroundings` that were painted.
    """
    points, background = points_of(len(face)), np.log(surroundings + np.float32(DARK_OFFSET))
    source = _turned(points, *(wanted - own)[POSE].tolist())
    depth = np.minimum(depth_in(outline, source), depth_in(_outline_of(mask) - RIM, points))
    colours = np.log(sample(face, source) + np.float32(DARK_OFFSET))
    colours = _relit(_with_clean_rim(colours, depth), depth, wanted)
    seam = (depth > 0) * (depth < 4) * _likeness(background, colours)
    colours += _local_mean(background - colours, seam, 4, prior=0.02)
    on_skin = _local_mean(_likeness(background, colours)[..., None], np.abs(depth) < 1, 2)
    on_forehead = np.clip((42 - points.imag) / 15, 0, 1)
    opacity = np.clip(depth / (0.45 + 3 * np.maximum(on_forehead, on_skin) ** 2), 0, 1)[..., None]
    opacity = opacity * opacity * (3 - 2 * opacity)
    result = opacity * np.exp(colours) + (1 - opacity) * np.exp(background) - DARK_OFFSET
    return np.asarray(np.rint(result.clip(0, 255)), np.uint8)


def _outline_of(mask: Array) -> Array:
    steps = np.arange(0.05, 30, 0.1)
    rays = sample(mask.astype(np.float32), CENTRE + np.exp(1j * ANGLES)[:, None] * steps)
    return smoothed((rays > 0.5).sum(axis=1) * 0.1, 8)


def _turned(points: Array, yaw: float, pitch: float) -> Array:
    """For each output point, return the point to sample so that the head seems turned by a small `yaw` and `pitch`.

    The nose shifts in the direction of the turn, and the face's outline shifts the opposite way.
    """
    distance = np.abs(points - CENTRE)
    height = 0.6 * np.exp(-np.square(distance / 6)) - 0.7 * np.minimum(np.square(distance / 19), 1)
    return np.asarray(points - height * complex(yaw, pitch / 2))


def _with_clean_rim(colours: Array, depth: Array) -> Array:
    """Return a face's colours with those at its edge limited to be close to the nearby skin colour.

    This removes slivers of the portrait's hair and background.
    """
    skin = _local_mean(colours, np.clip(depth - 2, 0, 1), 2.5, prior=1e-9)
    limit = (0.22 + 0.4 * np.square(np.maximum(depth - 2, 0)))[..., None]
    return np.asarray(skin + np.clip(colours - skin, -limit, limit))


def _relit(colours: Array, depth: Array, wanted: Array) -> Array:
    """Return a face recoloured to the skin tone and sideways lighting in `wanted`, the replaced face's attributes.

    `colours` and the result are logarithms of RGB values.
    """
    points = points_of(len(colours))
    shading = _local_mean(colours, np.clip(depth, 0, 1), 3)
    across = np.clip((points.real - CENTRE.real) / 7, -2, 2)[..., None]
    colours = colours - FLATTENING * shading - (1 - FLATTENING) * (shading - shading[:, ::-1]) / 4
    colours *= min(1.0, CONTRAST_MAX / (float(colours[depth > 2, 1].std()) + 1e-6))
    colours -= 0.35 * (colours - colours.mean(axis=2, keepdims=True))  # calms coloured reflections
    colours += 0.7 * wanted[TONE][0] * across
    skin = colours[skin_zone(points + wanted[YAW] / 2)].mean(axis=0)
    colours -= skin
    is_shaded = colours.mean(axis=2) < 0  # recoloured shadows must not turn greener than the skin
    colours[..., 1] = np.where(
        is_shaded, np.minimum(colours[..., 1], colours[..., 0] + 0.02), colours[..., 1]
    )
    return np.asarray(colours + np.log(wanted[SKIN] + DARK_OFFSET))


def _likeness(one: Array, other: Array) -> Array:
    """Return for each pixel of two images in log colours how likely both show the same skin, from 0 to 1."""
    difference = one - other
    tint = np.linalg.norm(difference - difference.mean(axis=2, keepdims=True), axis=2)
    return np.asarray(np.exp(-np.square(difference.mean(axis=2) / 0.35) - np.square(tint / 0.15)))


def _local_mean(colours: Array, weights: Array, sigma: float, prior: float = 1e-4) -> Array:
    """Return a weighted Gaussian mean around each pixel. It tends to 0 where the weights sum to less than `prior`."""
    weighted = np.dstack((colours * weights[..., None], weights)).astype(np.float32)
    small = cv2.GaussianBlur(
        cv2.resize(weighted, (PADDED_SIDE,) * 2, interpolation=cv2.INTER_AREA), (0, 0), sigma
    )
    return cv2.resize(small[..., :-1] / (small[..., -1:] + prior), weights.shape)
