"""Runs a face anonymizer model in the current file format (2), which `facechain train-anonymizer` writes.

A new face is drawn only from random numbers and ten attributes of the real face, such as pose and skin
colour. Only the last layers, which fit the face into its surroundings, see pixels of the photograph.
`model/MODEL_CARD.md` describes the networks.
"""

from typing import Final

import cv2
import numpy as np

from facechain.consensus.base.bounded_json import parse_json
from facechain.media.faces.crop_geometry_and_attributes import (
    AGE,
    CONTEXT,
    DETAIL,
    DETAILED_FACE,
    FACE,
    PADDED_MASK,
    PADDED_SIDE,
    SKIN,
    SMILE,
    TONE,
    YAW,
    Crops,
    Floats,
    enlarged,
    mirrored,
    padded,
    read_estimates,
    rounded,
    scaled,
    to_planes,
)
from facechain.media.onnx_network import PAINTER_FILE, PROBE_FILE, OnnxNetwork

from .background_fill import BRIGHTEST, DEPTH, DETAILED_FADE, SKIN_OFFSET, continued, padded_without_face
from .draw_hair_and_background import draw_backdrop
from .skin_tone import measure_tone

FORMAT_FILE: Final = "model.json"
FORMAT: Final = "facechain-anonymizer-2"
CODE: Final = 64
"""Length of the random latent vector from which a new face is drawn."""
_LIMITS: Final = np.array([2.8, 1.2, 2, 1.7, 1.7, 1.7, 1, 1, 1, 3], dtype=np.float32)
"""Each of the ten scaled face attributes is clipped to this magnitude before the network gets it.

The training data had few faces beyond these limits, so the network draws such faces harshly.
"""
_EMPHASIS: Final = np.array([1, 1, 1, 1, 1, 1, 1.6, 2.2, 2, 1.2], dtype=np.float32)
"""Factors that exaggerate smile, sex, glasses and age. Without them, the random numbers often override these values."""
_HIGHLIGHT_MAX: Final = 1.1 + (cv2.resize(DEPTH, None, fx=DETAIL, fy=DETAIL) / 9) ** 4
"""How many times brighter than the skin each painted pixel may be, unless the background near it is brighter still.

The limit is tight only at the rim, where the network overshoots and would draw a halo beside the cheek.
The skin's brightness includes `SKIN_OFFSET`, so dark skin may have stronger highlights.
"""


class ModelV2:
    """A face anonymizer model in the current file format (2). It implements `painter.PaintingModel`."""

    FILES: Final = (PROBE_FILE, PAINTER_FILE, FORMAT_FILE)
    mask = PADDED_MASK
    paints_profiles = True

    def __init__(self, probe: bytes, painter: bytes, about: bytes) -> None:
        if (found := parse_json(about)["format"]) != FORMAT:
            raise ValueError(f"its format is {found!r}, but this version reads {FORMAT!r}")
        self._probe, self._painter = OnnxNetwork(probe), OnnxNetwork(painter)

    def describe(self, crop: Crops, *, blind: bool) -> Floats:
        shown = padded_without_face(crop[None], self.mask) if blind else padded(crop[None])
        values: Floats = self._estimates(shown).mean(axis=0, keepdims=True)
        if not blind:
            values[:, TONE] = measure_tone(crop[None], values[:, YAW])
        return np.asarray(rounded(values)[0])

    def estimate_ages(self, crop: Crops) -> Floats:
        return self._estimates(padded(crop[None]))[:, AGE]

    def paint(self, surroundings: Crops, values: Floats, rng: np.random.Generator) -> Crops:
        background, skin = surroundings.copy(), values[SKIN] + SKIN_OFFSET
        background[FACE] = np.rint(continued(surroundings[None])[0])
        side = -1 if values[YAW] + rng.uniform(-0.5, 0.5) < 0 else 1  # the network's faces all look right
        relative = (background + SKIN_OFFSET) / skin - 1
        planes = self._painter(
            values=_requested(mirrored(values) if side < 0 else values)[None],
            code=rng.standard_normal((1, CODE), dtype=np.float32),
            background=np.minimum(relative[CONTEXT], BRIGHTEST)[:, ::side].transpose(2, 0, 1)[None],
        )
        # NumPy is much faster on whole colour planes than on pixels of three values.
        face, skin = np.ascontiguousarray(planes[0, :, :, ::side]), skin[:, None, None]
        if (excess := np.maximum(relative[FACE] - BRIGHTEST, 0)).any():
            # Where the network let a very bright background through, restore what was cut off above.
            excess = cv2.resize(excess, None, fx=DETAIL, fy=DETAIL).transpose(2, 0, 1)
            face += excess * np.clip(face - BRIGHTEST + 1.2, 0, 1)
        face = _without_halo(((face + 1) * skin - SKIN_OFFSET).clip(0, 255), background, float(skin.mean()))
        result = enlarged(background, PADDED_SIDE * DETAIL)
        behind = result[DETAILED_FACE].transpose(2, 0, 1)
        behind[:] = np.rint(DETAILED_FADE * face + (1 - DETAILED_FADE) * behind)
        return result

    def backdrop(self, values: Floats, rng: np.random.Generator) -> Crops:
        return draw_backdrop(values, rng)

    def _estimates(self, shown: Crops) -> Floats:
        """Return two estimates (2, 10) of the face in one padded crop. The second is made from its mirror image."""
        face = shown[:, *FACE]
        plain, flipped = (
            read_estimates(self._probe(faces=to_planes(view))) for view in (face, face[:, :, ::-1])
        )
        return np.vstack((plain, mirrored(flipped)))


def _without_halo(face: Floats, background: Crops, skin: float) -> Floats:
    """Darken the rim of a painted face (3, H, W) where it outshines both the `skin` and the background near it."""
    nearby = cv2.dilate(background.mean(axis=2, dtype=np.float32), np.ones((9, 9), np.uint8))[FACE]
    limit = np.maximum(cv2.resize(nearby, None, fx=DETAIL, fy=DETAIL), skin * _HIGHLIGHT_MAX)
    return np.asarray(face * (limit / np.maximum(face.mean(axis=0), limit)), np.float32)


def _requested(values: Floats) -> Floats:
    """Convert the steering values of one face to the painting network's input."""
    values = values.copy()
    values[SMILE] = np.sqrt(max(values[SMILE], 0))  # the probe underrates slight smiles
    return np.asarray(scaled(values).clip(-_LIMITS, _LIMITS) * _EMPHASIS, dtype=np.float32)
