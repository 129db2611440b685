"""Measures what is needed to choose and label a photograph for training: its quality, and the attributes of its face.

The face detector finds the face. The anonymiser's probe then estimates pose, smile, glasses, sex and age, and the
anonymiser's measure of the skin gives its colour. All these labels are model-labelled.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import cv2
import numpy as np
from numpy.typing import NDArray

from facechain.gan.real_faces.datasets import Pixels
from facechain.gan.real_faces.fairface import Network, fills_image, find_landmarks
from facechain.media.anonymization.painter import SHIPPED_MODEL
from facechain.media.anonymization.skin_tone import measure_tone
from facechain.media.faces.alignment import Placement
from facechain.media.faces.crop_geometry_and_attributes import (
    CROP,
    FACE,
    MARGIN,
    PADDED_SIDE,
    SKIN,
    TONE,
    VALUES,
    YAW,
    Floats,
    mirrored,
    read_estimates,
    to_planes,
)
from facechain.media.onnx_network import PROBE_FILE, OnnxNetwork, read_model_file

SKIN_LIGHTNESS: Final = (31.0, 10.0)
"""The CIELAB lightness of the darkest skin tone, and the step from each tone to the next."""
_INNER_FACE: Final = (slice(27, 56), slice(17, 47))
"""The rows and columns of an aligned crop from the brows to the lower lip."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Measurements:
    """One row for each of N square images. A row is zero if the detector found no face in its image."""

    confidence: Floats
    """The detector's confidence. It is lower for a face that is covered, dark or turned away."""
    placement: NDArray[np.complex128]
    """Origin and step (N, 2) of the face's aligned crop, as in `Placement`, in shares of the image's side."""
    values: Floats
    """The anonymiser's ten attributes (N, 10), not rounded."""
    sharpness: Floats
    """The strength of the inner face's fine edges, relative to its contrast."""
    highlights: Floats
    """The level, up to 255, that the brightest pixels of the image reach. Unlike the mean, it depends little on the skin."""
    colour: Floats
    """The mean difference between neighbouring colour channels, relative to the mean level. It is 0 without colour."""

    @property
    def lightness(self) -> Floats:
        """The CIELAB lightness of the skin, from 0 to 100."""
        return skin_lightness(self.values[:, SKIN])


def skin_lightness(colours: Floats) -> Floats:
    """Return the CIELAB lightness of RGB colours (N, 3) with values up to 255."""
    skin = np.ascontiguousarray(colours[None] / 255, dtype=np.float32)
    return np.asarray(cv2.cvtColor(skin, cv2.COLOR_RGB2Lab)[0, :, 0], dtype=np.float32)


def measure_faces(
    images: Pixels, detector: Network, on_images: Callable[[int], object] = lambda _: None
) -> Measurements:
    """Measure square images (N, R, R, 3) that each show one face from close up."""
    probe = OnnxNetwork(read_model_file(SHIPPED_MODEL / PROBE_FILE))
    confidence, sharpness, highlights, colour = np.zeros((4, len(images)), np.float32)
    placements = np.zeros((len(images), 2), np.complex128)
    values = np.zeros((len(images), len(VALUES)), np.float32)
    for row, image in enumerate(images):
        on_images(1)
        found = find_landmarks(image, detector)
        if found is None or not fills_image(placement := Placement.fit(found[0]), image):
            continue
        confidence[row], placements[row] = found[1], np.divide((placement.origin, placement.step), len(image))
        values[row] = _attributes(placement.padded(MARGIN).cut(image, PADDED_SIDE)[None], probe)
        sharpness[row] = _sharpness(placement.enlarged(2).cut(image, 128))
        small = cv2.resize(image, (32, 32), interpolation=cv2.INTER_AREA).astype(np.float32)
        highlights[row] = np.quantile(small.max(axis=2), 0.99)
        colour[row] = np.abs(np.diff(small, axis=2)).mean() / (small.mean() + 1)
    return Measurements(
        confidence=confidence,
        placement=placements,
        values=values,
        sharpness=sharpness,
        highlights=highlights,
        colour=colour,
    )


def _attributes(crop: Pixels, probe: OnnxNetwork) -> Floats:
    """Return the ten attributes of one padded crop (1, H, W, 3), as the mean over it and its mirror image."""
    face = crop[:, *FACE]
    plain, flipped = (read_estimates(probe(faces=to_planes(view))) for view in (face, face[:, :, ::-1]))
    values: Floats = np.mean([plain, mirrored(flipped)], axis=0)
    values[:, TONE] = measure_tone(crop[:, *CROP], values[:, YAW])
    return np.asarray(values[0])


def _sharpness(crop: Pixels) -> float:
    """Return the sharpness of an aligned crop of 128 pixels. Noise is subtracted, so that it does not count as detail."""
    rows, columns = (slice(2 * part.start, 2 * part.stop) for part in _INNER_FACE)
    grey = cv2.cvtColor(crop, cv2.COLOR_RGB2GRAY)[rows, columns]
    typical, strong = np.quantile(np.abs(cv2.Laplacian(grey, cv2.CV_32F)), [0.5, 0.96])
    return float((strong - 2 * typical) / (grey.std() + 10))
