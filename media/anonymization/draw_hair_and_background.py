"""Draws hair, ears, neck, shoulders and background for a face that has no photograph around it.

`k_anonymous` needs these backdrops, because each face that it releases stands for a whole group of people.
They are drawn from shapes and noise, so no data set's licence applies to them.
"""

from typing import Final

import cv2
import numpy as np

from facechain.media.faces.crop_geometry_and_attributes import AGE, MALE, SIDE, SKIN, YAW, Crops, Floats

HAIR_COLOURS: Final = np.array([(24, 21, 21), (44, 32, 27), (72, 51, 38), (112, 84, 58)])
"""RGB hair colours from black to light brown. The lighter the skin, the more of the lighter ones may be chosen."""
GREY_HAIR: Final = np.array((150, 146, 142))
_Y, _X = np.ogrid[:SIDE, :SIDE]


def draw_backdrop(values: Floats, rng: np.random.Generator) -> Crops:
    """Return an image (SIDE, SIDE, 3) of a head without a face, into which a face can then be painted.

    `values` are the attributes of that face. The head matches their skin colour, age, sex and pose.
    """
    skin, age, middle = values[SKIN], values[AGE], 31.5 - 0.6 * values[YAW]
    hair = HAIR_COLOURS[rng.integers(1 + min(3, int(skin.clip(0).mean()) // 45))] * rng.uniform(0.85, 1.15)
    hair = hair + (GREY_HAIR - hair) * np.clip((age - 0.6) * rng.uniform(0.4, 1.2), 0, 1)
    strands = _noise(rng, across=0.6, down=4) * 0.22 + _noise(rng, across=4, down=4) * 0.1
    hair = hair * (1 + strands + 0.35 * _oval(middle - 5, 9, 12, 5, soft=6))
    is_long, is_child = rng.random() > 0.1 + 0.85 * values[MALE], age < -0.7
    width, parting = rng.uniform(18.5, 20.5), rng.uniform(-4, 4)
    shading = 1 - 0.3 * np.square((_X - middle) / 17).clip(0, 1.2)[..., None]

    image = rng.uniform(120, 215) * rng.normal(1, 0.04, 3) * (1 + 0.05 * _noise(rng, across=12, down=12))
    layers = [
        (_oval(middle, 46, width + 3.5, 36) * is_long, 0.8 * hair),
        (_oval(middle, 76, 34, 14), rng.uniform(30, 150) * rng.normal(1, 0.15, 3)),
        (_oval(middle, 58, 10 if is_child else 11 + 1.5 * values[MALE], 14), 0.68 * skin * shading),
        (_oval(middle, 25, width, rng.uniform(19.5, 23)), hair),
        *((_oval(middle + side * 17.5, 39, 2.4, 5.5) * (not is_long), 0.72 * skin) for side in (-1, 1)),
        (
            _oval(31.5 + parting / 4 - 0.3 * values[YAW], 37, 16.5, rng.uniform(22, 24), soft=2.5),
            skin * shading,
        ),
    ]
    for opacity, colour in layers:
        image = image + opacity * (colour - image)
    return np.asarray(np.clip(image, 0, 255), dtype=np.uint8)


def _oval(x: float, y: float, across: float, down: float, *, soft: float = 1.5) -> Floats:
    """Return the opacity (SIDE, SIDE, 1) of an oval with the given centre and half axes, and a rim of `soft` pixels."""
    radius = (np.abs((_X - x) / across) ** 2.3 + np.abs((_Y - y) / down) ** 2.3) ** (1 / 2.3)
    return np.asarray(
        np.clip(0.5 + (1 - radius) * min(across, down) / soft, 0, 1)[..., None], dtype=np.float32
    )


def _noise(rng: np.random.Generator, *, across: float, down: float) -> Floats:
    noise = cv2.GaussianBlur(rng.standard_normal((SIDE, SIDE)), (0, 0), sigmaX=across, sigmaY=down)
    return np.asarray(((noise - noise.mean()) / noise.std())[..., None], dtype=np.float32)
