"""Derives the code of each training face, from which the generator learns to redraw it.

The parts of a code are found in turn. Each consists of the principal components of what the earlier parts do not
explain, so that no part says again what another says:

1. The attributes are the face's labels.
2. Six numbers of the scene give the light's side, the pitch, and where the face lies in its image.
3. The person is dlib's embedding of the face, and then the shapes of the face and its hairline.
4. The rest of the scene is what remains of the small image: background, outer hair and the colour of the light.

The same data gives the same codes up to rounding, so training can continue from a generator's file on another machine.
"""

from dataclasses import dataclass
from typing import Final

import cv2
import numpy as np
from numpy.typing import NDArray

from facechain.gan.real_faces.datasets import Pixels
from facechain.media.faces.crop_geometry_and_attributes import Floats
from facechain.media.portraits.codes import PERSON, REQUESTED, SCENE
from facechain.media.portraits.options import ATTRIBUTES

Matrix = NDArray[np.float64]

EMBEDDING_NUMBERS: Final = 56
"""How many numbers of the person come from dlib's embedding. They hold more than nine tenths of its variance."""
CODE_MAX: Final = 4.0
_SHAPE_SIDE: Final = 48
_SCENE_SIDE: Final = 16
_YAW: Final = list(ATTRIBUTES).index("yaw")
_RIDGE: Final = 1e-6


@dataclass(frozen=True, slots=True, kw_only=True)
class FaceCodes:
    """The codes of N faces, and what they say about the faces' embeddings."""

    codes: Floats
    """The codes (2 N, DIMENSION) of the faces, followed by those of their mirror images."""
    to_embedding: Floats
    """The matrix that maps the `predictors` of a code to the embedding that its face should have."""

    def embeddings(self, codes: Floats) -> Floats:
        """Return the embedding that dlib should find in the image of each code, also for a new person."""
        return np.asarray(predictors(codes) @ self.to_embedding, dtype=np.float32)


def derive_codes(images: Pixels, *, attributes: Floats, geometry: Floats, embeddings: Floats) -> FaceCodes:
    """Return the codes of `images`. The other arguments are their rows of `labels.PortraitLabels`."""
    turned = attributes * np.where(np.arange(len(ATTRIBUTES)) == _YAW, -1, 1)
    requested = np.concatenate([attributes, turned])
    known = _expanded(requested)

    def explain(rows: NDArray[np.floating], count: int) -> Matrix:
        nonlocal known
        found = _components(rows - known @ _regression(known, rows), count)
        known = np.hstack([known, found])
        return found

    geometry = geometry / (geometry.std(axis=0) + _RIDGE)
    placed = explain(np.concatenate([geometry, geometry * (-1, -1, -1, 1, 1, 1)]), geometry.shape[1])
    both = np.tile(embeddings, (2, 1))
    identity = explain(both, EMBEDDING_NUMBERS)
    shapes = explain(
        np.tile(np.stack([_shapes(image) for image in images]), (2, 1)), PERSON.stop - EMBEDDING_NUMBERS
    )
    small = np.stack([_surroundings(image) for image in images])
    rest = explain(
        np.concatenate([small, small[:, :, ::-1]]).reshape(len(known), -1),
        SCENE.stop - SCENE.start - placed.shape[1],
    )
    drawn = np.hstack([identity, shapes, placed, rest]).clip(-CODE_MAX, CODE_MAX)
    codes = np.hstack([drawn, requested]).astype(np.float32)
    return FaceCodes(codes=codes, to_embedding=_regression(predictors(codes), both).astype(np.float32))


def predictors(codes: Floats) -> Matrix:
    """Return the values of each code that may influence its embedding: its person and attributes, but not its scene."""
    return np.hstack([codes[:, PERSON], _expanded(codes[:, REQUESTED])])


def _expanded(attributes: NDArray[np.floating]) -> Matrix:
    """Return the attributes with terms for what they change unevenly, and a column of ones."""
    age, sex, skin = (attributes[:, [column]] for column in range(3))
    older = (age - np.arange(len(ATTRIBUTES["age"]) - 1)).clip(0, 1)
    uneven = [older, older * sex, skin**2, attributes[:, [_YAW]] ** 2]
    return np.hstack([attributes[:, 1:], *uneven, np.ones_like(age)], dtype=np.float64)


def _regression(known: Matrix, rows: NDArray[np.floating]) -> Matrix:
    ridge = _RIDGE * len(known) * np.eye(known.shape[1])
    return np.asarray(np.linalg.solve(known.T @ known + ridge, known.T @ rows), dtype=np.float64)


def _components(rows: Matrix, count: int) -> Matrix:
    """Return the first principal components of centred rows, with variance 1. One that does not vary is about 0."""
    variances, axes = np.linalg.eigh(rows.T @ rows / len(rows))
    variances, axes = variances[: -count - 1 : -1], axes[:, : -count - 1 : -1]
    signs = np.sign(np.cos(np.arange(len(axes)) ** 2) @ axes)  # each library chooses its own otherwise
    return np.asarray(rows @ (axes * signs / np.sqrt(variances.clip(0) + _RIDGE)), dtype=np.float64)


def _oval(side: int, *, middle: float, height: float, width: float) -> Matrix:
    """Return weights (side, side) that fall from 1 inside an oval to 0 outside. Lengths are shares of the side."""
    down, across = (np.mgrid[:side, :side] + 0.5) / side
    return np.asarray(np.exp(-((((down - middle) / height) ** 2 + ((across - 0.5) / width) ** 2) ** 3)))


_HEAD: Final = _oval(_SHAPE_SIDE, middle=0.45, height=0.55, width=0.36)
_AROUND: Final = (1 - 0.4 * _oval(_SCENE_SIDE, middle=0.5, height=0.4, width=0.3))[:, :, None]


def _shapes(image: Pixels) -> Floats:
    """Return the outlines in the left half of a head, averaged with the right half and without broad shading."""
    small = cv2.resize(
        cv2.cvtColor(image, cv2.COLOR_RGB2GRAY), (_SHAPE_SIDE,) * 2, interpolation=cv2.INTER_AREA
    )
    levels = np.log(small.astype(np.float32) + 25)
    levels += levels[:, ::-1]
    outlines = (levels - 0.9 * cv2.GaussianBlur(levels, (0, 0), 4) - 0.1 * levels.mean()) * _HEAD
    return np.asarray(outlines[:, : _SHAPE_SIDE // 2].ravel(), dtype=np.float32)


def _surroundings(image: Pixels) -> Floats:
    """Return a small copy of an image, in which colours count more than brightness, and the face less than the rest."""
    small = np.sqrt(cv2.resize(image, (_SCENE_SIDE,) * 2, interpolation=cv2.INTER_AREA) / 255)
    return np.asarray((small - 0.55 * small.mean(axis=2, keepdims=True)) * _AROUND, dtype=np.float32)


def random_codes(count: int, rng: np.random.Generator) -> Floats:
    """Return the codes of new people, with every value of an attribute equally likely."""
    requested = [rng.choice(list(values.values()), count) for values in ATTRIBUTES.values()]
    return np.column_stack([rng.standard_normal((count, REQUESTED.start)), *requested]).astype(np.float32)
