"""Draws training batches: which faces come up how often, and the tensors that the networks get."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from ...media.anonymization.blending import BRIGHTEST, FADE, SKIN_OFFSET, continued
from ...media.anonymization.face_crop import (
    AGE,
    ATTRIBUTES,
    CROP,
    FACE,
    PADDED_MASK,
    SKIN,
    TONE,
    YAW,
    Floats,
    mirrored,
    scaled,
    to_planes,
)
from ...media.anonymization.skin_tone import measure_tone, skin_likelihood
from .augment import degrade, vary
from .training_data import Examples

Chances = NDArray[np.float64]

UNLABELLED_SHARE: Final = 0.12
"""How often the probe sees a face without attributes, compared with a labelled one."""
FRONTAL_YAW: Final = 0.7
"""Faces that are turned less than this are mirrored at random. All others are made to look right."""
_INSIDE: Final = PADDED_MASK[FACE]
_FADE: Final = torch.from_numpy(FADE)


@dataclass(frozen=True, slots=True, kw_only=True)
class FaceBatch:
    """Faces for the painter. Images have the shape (N, 3, 48, 40) and colours relative to the skin."""

    indices: NDArray[np.intp]
    is_mirrored: NDArray[np.bool_]
    values: Floats
    conditions: Tensor
    skin: Tensor
    """The colour (N, 3, 1, 1) by which the pixels were divided."""
    real: Tensor
    background: Tensor
    """The surroundings continued into the mask."""
    counted: Tensor
    """1 for the pixels (N, 1, 48, 40) that are inside both the mask and the source image, else 0."""

    def blended(self, colours: Tensor, opacity: Tensor) -> Tensor:
        """Return painted faces on their backgrounds, with the real pixels wherever they do not count."""
        return self.real.lerp(self.background.lerp(colours, opacity * _FADE), self.counted)

    def detailed(self, examples: Examples) -> Tensor:
        """Return the real faces at the enlarger's size."""
        faces = np.stack([examples.detailed(int(index)) for index in self.indices])
        faces[self.is_mirrored] = faces[self.is_mirrored, :, ::-1]
        return _relative(faces, self.skin)


def as_tensor(array: Floats) -> Tensor:
    tensor = torch.from_numpy(array)
    return tensor.contiguous(memory_format=torch.channels_last) if tensor.ndim == 4 else tensor


def probe_chances(examples: Examples) -> Chances:
    """Favour children and old people, who are rare, and faces with labels."""
    is_unlabelled = np.isnan(examples.values[:, ATTRIBUTES]).all(axis=1)
    return _normalised(_age_weights(examples.values) * np.where(is_unlabelled, UNLABELLED_SHARE, 1))


def painter_chances(examples: Examples, *, sharpness_min: float = -0.8) -> Chances:
    """Favour the kind of face that should be painted: sharp, well lit, uncovered and inside its image."""
    values = examples.values
    is_turned = np.abs(values[:, YAW]) > 5
    rise = (
        (examples.sharpness - sharpness_min) / 0.6,
        (values[:, SKIN].max(axis=1) - 45) / 50,
        (examples.confidence - np.where(is_turned, 0.8, 0.88)) / 0.035,
        (examples.visible[:, _INSIDE].mean(axis=1) - 0.8) / 0.13,
        0.3 + skin_likelihood(values[:, SKIN]),
    )
    return _normalised(np.clip(rise, 0.02, 1).prod(axis=0) * _age_weights(values) * (1 + 0.5 * is_turned))


def draw_for_probe(
    examples: Examples, chances: Chances, count: int, rng: np.random.Generator, *, blind: int
) -> tuple[Tensor, Floats]:
    """Return varied faces and their steering values. The first `blind` faces are erased."""
    indices, flips = rng.choice(len(chances), count, p=chances), rng.random(count) < 0.5
    crops, values = _flipped(examples.crops[indices], flips), examples.values[indices]
    values[flips] = mirrored(values[flips])
    crops = np.stack([degrade(vary(crop, rng, misalignment=1.0), rng) for crop in crops])
    values[:, TONE] = np.nan  # it is measured where the face is visible, and estimated only where it is not
    values[:blind, TONE] = measure_tone(crops[:blind, *CROP], values[:blind, YAW])
    faces = crops[:, *FACE]
    faces[:blind] = np.rint(continued(crops[:blind]))
    return as_tensor(to_planes(faces)), values


def draw_faces(examples: Examples, chances: Chances, count: int, rng: np.random.Generator) -> FaceBatch:
    """Return faces that look straight ahead or to the right."""
    indices = rng.choice(len(chances), count, p=chances)
    values = examples.values[indices]
    flips = values[:, YAW] < rng.uniform(-FRONTAL_YAW, FRONTAL_YAW, count)
    values[flips] = mirrored(values[flips])
    crops, visible = (_flipped(array[indices], flips) for array in (examples.crops, examples.visible))
    skin = torch.from_numpy(values[:, SKIN, None, None] + SKIN_OFFSET)
    return FaceBatch(
        indices=indices,
        is_mirrored=flips,
        values=values,
        conditions=torch.from_numpy(np.column_stack([scaled(values), examples.sharpness[indices]])),
        skin=skin,
        real=_relative(crops[:, *FACE], skin),
        background=_relative(continued(crops), skin),
        counted=torch.from_numpy(visible & _INSIDE)[:, None].float(),
    )


def _flipped(images: NDArray[np.generic], flips: NDArray[np.bool_]) -> NDArray[np.uint8]:
    images[flips] = images[flips, :, ::-1]
    return np.asarray(images)


def _relative(images: NDArray[np.generic], skin: Tensor) -> Tensor:
    planes = torch.from_numpy(images.astype(np.float32)).permute(0, 3, 1, 2)
    return ((planes + SKIN_OFFSET) / skin - 1).clamp(max=BRIGHTEST)


def _age_weights(values: Floats) -> Chances:
    return np.asarray(1 + 0.6 * (np.abs(values[:, AGE]) > 0.7) + 1.4 * (np.abs(values[:, AGE]) > 1.2))


def _normalised(weights: NDArray[np.generic]) -> Chances:
    exact = weights.astype(np.float64)
    return np.asarray(exact / exact.sum())
