"""Builds the training batches for the face anonymizer.

This module decides how often each training face is sampled, and converts the sampled faces to tensors.
`training_steps` describes the networks that are trained on them: the probe, the painter and the enlarger.

The probe's faces are changed at random, which teaches it to cope with small, misaligned and badly lit faces.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, cast

import cv2
import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from facechain.gan.real_faces.datasets import Pixels
from facechain.media.anonymization.background_fill import BRIGHTEST, FADE, SKIN_OFFSET, continued, filler
from facechain.media.anonymization.skin_tone import measure_tone, skin_likelihood
from facechain.media.faces.crop_geometry_and_attributes import (
    AGE,
    ATTRIBUTES,
    CONTEXT,
    CROP,
    FACE,
    MARGIN,
    PADDED_MASK,
    SKIN,
    TEMPLATE,
    TONE,
    YAW,
    Floats,
    mirrored,
    scaled,
    to_planes,
)

from .networks import face_box
from .training_data import Examples

Chances = NDArray[np.float64]

UNLABELLED_SHARE: Final = 0.12
"""Sampling weight of a face that has no labels such as age or smile; a labelled face has the weight 1.

It applies when training the probe, the network that estimates such attributes.
"""
FRONTAL_YAW: Final = 0.7
"""Head turn (yaw) below which a face counts as frontal. A full profile has a yaw of about 10.

Frontal faces are mirrored at random. All others are mirrored if necessary, so that they look to the right.
"""
_BESIDE_JAW: Final = (slice(52, 60), (slice(17, 20), slice(56, 59)))
_ABOVE_BROWS: Final = (slice(29, 33), (slice(28, 34), slice(34, 42), slice(42, 48)))
_INSIDE: Final = PADDED_MASK[FACE]
_FADE: Final = torch.from_numpy(FADE)

_CENTRE = (TEMPLATE.mean(axis=0) + MARGIN).tolist()


@dataclass(frozen=True, slots=True, kw_only=True)
class FaceBatch:
    """A batch of real faces for training the painter, the network that draws replacement faces.

    Images have the shape (N, 3, 48, 40). Each pixel is stored relative to its face's skin colour, as `pixel /
    skin - 1`, after `SKIN_OFFSET` is added to both.
    """

    indices: NDArray[np.intp]
    is_mirrored: NDArray[np.bool_]
    values: Floats
    conditions: Tensor
    skin: Tensor
    """Each face's skin colour plus `SKIN_OFFSET`, shaped (N, 3, 1, 1). The face's pixels were divided by it."""
    real: Tensor
    context: Tensor
    """The images with their surroundings (N, 3, 64, 56). Each face is erased, and filled in from the pixels around it."""
    shown: Tensor
    """Marks the pixels of `context` that a discriminator may see, as 1 or 0 in the shape (N, 1, 64, 56)."""
    counted: Tensor
    """Marks the pixels that training compares with the real face, as 1 or 0 in the shape (N, 1, 48, 40).

    A pixel counts if it is in the region that gets replaced, and not beyond the edge of the source
    photograph.
    """

    def blended(self, colours: Tensor, opacity: Tensor) -> Tensor:
        """Blend painted faces onto the erased images, and return the result. Where `counted` is 0, keep the real pixels."""
        return self.real.lerp(face_box(self.context).lerp(colours, opacity * _FADE), self.counted)

    def detailed(self, examples: Examples) -> Tensor:
        """Return this batch's real faces and their surroundings in high resolution, as targets for the network that enlarges faces."""
        faces = np.stack([examples.detailed(int(index)) for index in self.indices])
        faces[self.is_mirrored] = faces[self.is_mirrored, :, ::-1]
        return _relative(faces, self.skin)


def as_tensor(array: Floats) -> Tensor:
    tensor = torch.from_numpy(array)
    return tensor.contiguous(memory_format=torch.channels_last) if tensor.ndim == 4 else tensor


def probe_chances(examples: Examples) -> Chances:
    """Return the probability of sampling each face when training the probe, which estimates face attributes.

    Children and old people are favoured because they are rare. Faces with labels are favoured too.
    """
    is_unlabelled = np.isnan(examples.values[:, ATTRIBUTES]).all(axis=1)
    return _normalised(_age_weights(examples.values) * np.where(is_unlabelled, UNLABELLED_SHARE, 1))


def painter_chances(examples: Examples, *, sharpness_min: float = -0.8) -> Chances:
    """Return the probability of sampling each face when training the painter, which draws new faces.

    Faces worth imitating are favoured: sharp, well lit, uncovered, and not cut off by the photograph's edge.
    So are rare kinds: children, old people, turned heads, and faces against a light background.
    """
    values = examples.values
    is_turned = np.abs(values[:, YAW]) > 5
    rise = (
        (examples.sharpness - sharpness_min) / 0.6,
        (values[:, SKIN].max(axis=1) - 45) / 50,
        (examples.confidence - np.where(is_turned, 0.8, 0.88)) / 0.035,
        (examples.visible[:, _INSIDE].mean(axis=1) - 0.8) / 0.13,
        0.3 + skin_likelihood(values[:, SKIN]),
    )
    light_sides = np.clip(2 * _brightness(examples, *_BESIDE_JAW) - 1.6, 0, 1).sum(axis=1)
    rarity = _age_weights(values) * (1 + 0.5 * is_turned) * (1 + light_sides)
    return _normalised(np.clip(rise, 0.02, 1).prod(axis=0) * rarity)


def prior_chances(examples: Examples) -> Chances:
    """Return the probability of sampling each face when fitting the prior, which decides what new faces look like.

    Faces with hair or a hat down to the brows are avoided. Such a fringe would float on a bare forehead.
    """
    forehead = _brightness(examples, *_ABOVE_BROWS).min(axis=1)
    bare = np.clip((forehead - 0.55) / 0.2, 0.01, 1)
    return _normalised(painter_chances(examples, sharpness_min=-0.3) * bare)


def draw_for_probe(
    examples: Examples, chances: Chances, count: int, rng: np.random.Generator, *, blind: int
) -> tuple[Tensor, Floats]:
    """Sample `count` randomly distorted faces, and return them with their true pose and attributes.

    These train the probe, the network that estimates such values. The first `blind` faces are erased, so that
    the probe also learns to guess from the surroundings alone.
    """
    indices, flips = rng.choice(len(chances), count, p=chances), rng.random(count) < 0.5
    crops, values = _flipped(examples.crops[indices], flips), examples.values[indices]
    values[flips] = mirrored(values[flips])
    crops = np.stack([degrade(vary(crop, rng, misalignment=1.0), rng) for crop in crops])
    values[:, TONE] = np.nan  # it is measured where the face is visible, and estimated only where it is not
    values[:blind, TONE] = measure_tone(crops[:blind, *CROP], values[:blind, YAW])
    faces = crops[:, *FACE]
    faces[:blind] = np.rint(continued(crops[:blind]))
    return as_tensor(to_planes(faces)), values


def draw_faces(
    examples: Examples, chances: Chances, count: int, rng: np.random.Generator, *, cut_off_share: float = 0
) -> FaceBatch:
    """Sample a batch of `count` faces, with the probabilities `chances`.

    Faces that look to the left are mirrored, because the networks draw only faces that look ahead or right.

    FairFace's photographs end close to the face. Repeating their edge pixels imitates the surroundings that
    most photographs have. With the probability `cut_off_share`, a face gets only what the anonymiser would
    find in its photograph as it is.
    """
    indices = rng.choice(len(chances), count, p=chances)
    values = examples.values[indices]
    flips = values[:, YAW] < rng.uniform(-FRONTAL_YAW, FRONTAL_YAW, count)
    values[flips] = mirrored(values[flips])
    crops, visible = (_flipped(array[indices], flips) for array in (examples.crops, examples.visible))
    skin = torch.from_numpy(values[:, SKIN, None, None] + SKIN_OFFSET)
    surroundings, shown = crops.copy(), np.ones(crops.shape[:3], np.float32)
    for at in np.flatnonzero(rng.random(count) < cut_off_share):
        inside, kept = (mask[:, :: -1 if flips[at] else 1] for mask in examples.extent(int(indices[at])))
        share = kept.astype(np.float32)
        surroundings[at], shown[at] = filler(crops[at] * share[..., None], share)(values[at, SKIN]), inside
    erased = surroundings.astype(np.float32)
    erased[:, *FACE] = continued(surroundings)
    return FaceBatch(
        indices=indices,
        is_mirrored=flips,
        values=values,
        conditions=torch.from_numpy(np.column_stack([scaled(values), examples.sharpness[indices]])),
        skin=skin,
        real=_relative(crops[:, *FACE], skin),
        context=_relative(erased[:, *CONTEXT], skin),
        shown=torch.from_numpy(shown[:, None, *CONTEXT]),
        counted=torch.from_numpy(visible & _INSIDE)[:, None].float(),
    )


def _flipped(images: NDArray[np.generic], flips: NDArray[np.bool_]) -> NDArray[np.uint8]:
    images[flips] = images[flips, :, ::-1]
    return np.asarray(images)


def _relative(images: NDArray[np.generic], skin: Tensor) -> Tensor:
    planes = torch.from_numpy(images.astype(np.float32)).permute(0, 3, 1, 2)
    return ((planes + SKIN_OFFSET) / skin - 1).clamp(max=BRIGHTEST)


def _brightness(examples: Examples, rows: slice, columns: Sequence[slice]) -> Floats:
    """Return the brightness (N, len(columns)) of some rectangles of each padded crop, relative to the face's skin."""
    areas = np.column_stack([examples.crops[:, rows, part].mean(axis=(1, 2, 3)) for part in columns])
    skin = examples.values[:, SKIN].mean(axis=1, keepdims=True) + SKIN_OFFSET
    return np.asarray(areas / skin, np.float32)


def _age_weights(values: Floats) -> Chances:
    return np.asarray(1 + 0.6 * (np.abs(values[:, AGE]) > 0.7) + 1.4 * (np.abs(values[:, AGE]) > 1.2))


def _normalised(weights: NDArray[np.generic]) -> Chances:
    exact = weights.astype(np.float64)
    return np.asarray(exact / exact.sum())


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
