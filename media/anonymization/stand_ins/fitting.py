"""Fits the face of a synthetic portrait into the gap that an erased face has left in a photograph.

The portrait's face is cut out along its outline, so it keeps its own sharp jaw. The space between that
outline and the edge of the gap is filled by extending the photograph inwards. The new face gets the pose,
skin tone and lighting that were measured on the erased face (its *steering values*).
"""

from __future__ import annotations

from typing import Final

import cv2
import numpy as np

from ..alignment import Array
from ..crop_geometry_and_attributes import PADDED_SIDE, POSE, SKIN, TONE, YAW
from .outline import ANGLES, CENTRE, DARK_OFFSET, depth_in, points_of, sample, skin_zone, smoothed, towards

GAP_MARGIN: Final = 1.1
"""How far the erased area may extend beyond the mask that marks the face, in pixels of the face crop."""
FLATTENING: Final = 0.5
"""Fraction of a portrait's large-scale shading that is removed, because the photograph is lit differently."""
CONTRAST_MAX: Final = 0.3
"""Highest standard deviation of a face's log brightness. Generated portraits are often glossier than photographs."""
STRETCH_MAX: Final = 1.22
"""Largest factor by which a portrait's outline is widened to meet the hair, ears and neck of the photograph."""
_CLEARANCE: Final = np.interp(
    np.degrees(np.arcsin(np.sin(ANGLES))), (-35, -10, 15, 45, 90), (-0.5, 1.4, 2.9, 5, 2.3)
)
"""For each direction, the distance that the new face's outline keeps from the edge of the erased area.

There is none at the forehead, and it is greatest beside the jaw.
"""


def fit_face(
    face: Array, outline: Array, own: Array, wanted: Array, *, surroundings: Array, mask: Array
) -> Array:
    """Return a crop of a photograph with a portrait's face in place of the erased one.

    Both images are face crops with a margin, and have the same size.

    Args:
        face: the portrait.
        outline: the edge of the portrait's face.
        own: the attributes of the portrait's face, such as pose, skin tone and lighting.
        wanted: the same attributes of the face that is replaced.
        surroundings: the photograph. Its pixels inside the mask are not used.
        mask: marks the pixels of `surroundings` that were erased.
    """
    points, gap = points_of(len(face)), _outline_of(mask) + GAP_MARGIN
    inside_gap = depth_in(gap, points)
    background = np.log(_continued(surroundings, inside_gap) + DARK_OFFSET)

    source = _turned(_narrowed(points, outline, gap), *(wanted - own)[POSE].tolist())
    depth = np.minimum(depth_in(outline, source), inside_gap + 0.3)
    colours = np.log(sample(face, source) + np.float32(DARK_OFFSET))
    colours = _relit(_with_clean_rim(colours, depth), depth, wanted)
    upper = np.clip((42 - points.imag) / 20, 0, 1)  # 1 on the forehead and 0 along the jaw
    colours += _seam_correction(colours, background, upper * (inside_gap > -1) * (depth > 0) * (depth < 4))
    opacity = np.clip(depth / (0.45 + 2.4 * upper**2), 0, 1)[..., None]
    opacity = opacity * opacity * (3 - 2 * opacity)
    below_chin = np.clip((points.imag - 54) / 6, 0, 1) * np.clip(
        1 - np.abs(points.real - CENTRE.real) / 14, 0, 0.5
    )
    background -= (0.5 * below_chin * np.clip(1 + depth / 3, 0, 1) * np.clip(inside_gap / 2, 0, 1))[..., None]
    result = opacity * np.exp(colours) + (1 - opacity) * np.exp(background) - DARK_OFFSET
    return np.asarray(np.rint(result.clip(0, 255)), np.uint8)


def _outline_of(mask: Array) -> Array:
    steps = np.arange(0.05, 30, 0.1)
    rays = sample(mask.astype(np.float32), CENTRE + np.exp(1j * ANGLES)[:, None] * steps)
    return smoothed((rays > 0.5).sum(axis=1) * 0.1, 8)


def _continued(surroundings: Array, inside_gap: Array) -> Array:
    """Return the photograph with its erased area filled in from the pixels around that area.

    The colours at the edge are extended inwards and blurred. The fine texture just outside is mirrored
    inwards.
    """
    points, detail = points_of(len(surroundings)), len(surroundings) / PADDED_SIDE
    down, right = np.gradient(-inside_gap)
    normal = (right + 1j * down) / (np.hypot(right, down) + 1e-6)
    depth = np.maximum(inside_gap, 0)
    streaks, mirrored = (
        sample(surroundings, points + normal * depth * reach).astype(np.float32) for reach in (1, 2)
    )
    texture = np.clip(mirrored - cv2.blur(mirrored, (round(detail),) * 2), -10, 10)
    soft = cv2.GaussianBlur(streaks, (0, 0), 0.7 * detail) + texture
    return np.asarray(np.maximum(streaks + np.clip(depth / 1.5, 0, 1)[..., None] * (soft - streaks), 0))


def _narrowed(points: Array, outline: Array, gap: Array) -> Array:
    """For each output point, return the point of the portrait to sample so that its face fills the erased area.

    `outline` is the edge of the portrait's face, and `gap` is the edge of the erased area. The rim of the
    face is stretched more than the eyes, nose and mouth.
    """
    stretch = smoothed(np.minimum((gap - _CLEARANCE) / outline, STRETCH_MAX), 5)
    rim = np.minimum(np.abs(points - CENTRE) / towards(outline * stretch, points), 1) ** 4.5
    inner = float(1 + (stretch.mean() - 1) / 4)
    extra, offset = rim * (towards(stretch, points) - inner), points - CENTRE
    beyond_brows = np.clip(
        (np.abs(points.imag - 33) - 5) / 7, 0, 1
    )  # a vertical stretch would bend the eyebrows
    return np.asarray(
        CENTRE + offset.real / (inner + extra) + 1j * offset.imag / (inner + extra * beyond_brows)
    )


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


def _seam_correction(colours: Array, background: Array, seam: Array) -> Array:
    """Return the colour offset that blends the new face into the photograph's forehead.

    Only places where the photograph shows skin are matched, and not those where it shows hair.
    """
    difference = background - colours
    tint = np.linalg.norm(difference - difference.mean(axis=2, keepdims=True), axis=2)
    is_skin = np.exp(-np.square(difference.mean(axis=2) / 0.35) - np.square(tint / 0.15))
    return _local_mean(difference, seam * is_skin, 5, prior=0.02)


def _local_mean(colours: Array, weights: Array, sigma: float, prior: float = 1e-4) -> Array:
    """Return a weighted Gaussian mean around each pixel. It tends to 0 where the weights sum to less than `prior`."""
    weighted = np.dstack((colours * weights[..., None], weights)).astype(np.float32)
    small = cv2.GaussianBlur(
        cv2.resize(weighted, (PADDED_SIDE,) * 2, interpolation=cv2.INTER_AREA), (0, 0), sigma
    )
    return cv2.resize(small[..., :3] / (small[..., 3:] + prior), weights.shape)
