"""Runs face replacement models in format 1.

Such a model paints a new face into a 64 x 64 crop of the photograph, without enlarging it. It sees the pixels
around the *mask*, the area that it replaces. It cannot paint children or faces in profile.

The weights were trained for one mask and one scaling of the face attributes that steer the painting, such as
pose and skin colour. Both are therefore defined here and never change.
"""

import io
from typing import Final

import cv2
import numpy as np

from facechain.media.faces.crop_geometry_and_attributes import (
    AGE,
    ATTRIBUTES,
    CROP,
    MALE,
    MARGIN,
    SIDE,
    SKIN,
    SMILE,
    TONE,
    VALUES,
    YAW,
    Crops,
    Floats,
    enlarged,
    mirrored,
    to_pixels,
    to_planes,
)
from facechain.media.onnx_network import PAINTER_FILE, PROBE_FILE, OnnxNetwork

BACKDROPS_FILE: Final = "backdrops.npz"
WINDOW: Final = (slice(16, 64), slice(8, 56))
"""The part of the 64 x 64 face crop, as (rows, columns), in which the network paints the new face."""
CHEEKS: Final = (slice(37, 46), slice(22, 42))
"""The part of the 64 x 64 face crop, as (rows, columns), in which skin colour and lighting are measured."""
CHIN_ROWS: Final = 2
"""Number of pixel rows by which the replaced area extends below the 64 x 64 face crop, to cover the chin."""
EMPHASIS: Final = {SMILE: 1.4, MALE: 1.6, AGE: 1.5}
"""Factors that exaggerate the smile, sex and age that the network is asked to paint, beyond its training range.

Without them, the painted faces tend to look young and neutral.
"""
NEAREST_BACKDROPS: Final = 4
CODE: Final = 32
CODE_SPREAD: Final = 0.9
"""Standard deviation of the random latent vector from which a face is painted.

It is below 1 because extreme vectors give odd faces.
"""

_Y, _X = np.mgrid[:SIDE, :SIDE]
MASK: Final = np.abs((_X - 31.5) / 19) ** 2.8 + np.abs((_Y - 43) / 22) ** 2.8 < 1
"""True for the pixels of the 64 x 64 face crop that get replaced."""
_TYPICAL, _SPREAD, _LOWEST, _HIGHEST, _STEP = np.array(
    [
        (0, 0, 0, 180, 135, 115, 0.5, 0.5, 0, 0.5),
        (2.5, 0.8, 0.1, 45, 45, 45, 0.5, 0.5, 0.5, 0.5),
        (-9, -1.6, -0.5, 0, 0, 0, 0, 0, 0, 0),
        (9, 1.6, 0.5, 255, 255, 255, 1, 1, 1, 1),
        (1, 0.8, 0.05, 5, 5, 5, 1 / 3, 1, 1, 1),
    ],
    dtype=np.float32,
)
_BACKDROP_COLUMNS: Final = [YAW, *range(len(VALUES))[SKIN], MALE]


class ModelV1:
    """A model in the older format 1 that estimates a face's attributes and paints a new face with the same ones."""

    FILES: Final = (PROBE_FILE, PAINTER_FILE, BACKDROPS_FILE)
    mask = np.pad(
        np.pad(MASK, ((0, CHIN_ROWS), (0, 0)), mode="edge"), ((MARGIN, MARGIN - CHIN_ROWS), (MARGIN, MARGIN))
    )
    paints_profiles = False

    def __init__(self, probe: bytes, painter: bytes, backdrops: bytes) -> None:
        self._probe, self._painter = OnnxNetwork(probe), OnnxNetwork(painter)
        with np.load(io.BytesIO(backdrops), allow_pickle=False) as arrays:
            self._backdrops, self._backdrop_values = arrays["images"], arrays["values"]

    def describe(self, crop: Crops, *, blind: bool) -> Floats:
        shown = without_face(crop) if blind else crop
        values = (self._estimate(shown) + mirrored(self._estimate(shown[:, ::-1]))) / 2
        if not blind:
            values[TONE] = measure_tone(crop)
        return np.asarray(np.round(np.clip(values, _LOWEST, _HIGHEST) / _STEP) * _STEP, dtype=np.float32)

    def estimate_ages(self, crop: Crops) -> Floats:
        return np.array([self._estimate(view)[AGE] for view in (crop, crop[:, ::-1])])

    def paint(self, surroundings: Crops, values: Floats, rng: np.random.Generator) -> Crops:
        values, result = values.copy(), surroundings.copy()
        for column, factor in EMPHASIS.items():
            leaning = 2 * values[column] - 1
            values[column] = (1 + factor * np.sign(leaning) * np.sqrt(np.abs(leaning))) / 2
        window = self._painter(
            **painter_inputs(surroundings[None, *CROP], values[None]),
            code=rng.normal(0, CODE_SPREAD, (1, CODE)).astype(np.float32),
        )
        result[CROP][MASK] = to_pixels(window)[0, MASK[WINDOW]]
        below, chin = result[-MARGIN:, CROP[1]], cv2.blur(result[CROP][-1:], (5, 1))
        fade = (np.linspace(0.7, 0, MARGIN) ** 2)[:, None, None] * MASK[-1, :, None]
        below[:] = np.rint(fade * chin + (1 - fade) * below)
        return result

    def backdrop(self, values: Floats, rng: np.random.Generator) -> Crops:
        differences = ((self._backdrop_values - values) / _SPREAD)[:, _BACKDROP_COLUMNS]
        chosen = rng.choice(np.linalg.norm(differences, axis=1).argsort()[:NEAREST_BACKDROPS])
        gain = (values[SKIN].mean() + 1) / (self._backdrop_values[chosen, SKIN].mean() + 1)
        return np.asarray(np.clip(enlarged(self._backdrops[chosen]) * gain, 0, 255), dtype=np.uint8)

    def _estimate(self, crop: Crops) -> Floats:
        return read_estimates(self._probe(crops=to_planes(crop[None]))[0])


def read_estimates(estimates: Floats) -> Floats:
    """Convert the output of the network that estimates face attributes, for one face or several, to attributes."""
    values: Floats = estimates * _SPREAD + _TYPICAL
    values[..., ATTRIBUTES] = (1 + np.tanh(estimates[..., ATTRIBUTES] / 2)) / 2
    return values


def measure_tone(crop: Crops) -> Floats:
    """Measure the lighting and skin colour of one face crop: the `TONE` columns of its attributes."""
    cheeks = crop[CHEEKS].astype(np.float32)
    left, right = (half.mean() for half in np.split(cheeks, 2, axis=1))
    return np.array([(right - left) / (right + left + 1), *cheeks.mean(axis=(0, 1))], dtype=np.float32)


def painter_inputs(crops: Crops, values: Floats) -> dict[str, Floats]:
    """Return what the painting network takes besides random numbers. It has no pixel of the replaced area."""
    return {
        "surroundings": to_planes(without_face(crops)[:, *WINDOW]),
        "skin": to_planes(np.rint(values[:, None, None, SKIN].clip(0, 255)).astype(np.uint8)),
        "values": (values - _TYPICAL) / _SPREAD,
    }


def without_face(crop: Crops) -> Crops:
    """Return a face crop, or several, in which the area that the model replaces is painted grey."""
    return np.where(MASK[..., None], np.uint8(128), crop)
