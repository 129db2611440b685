"""Decides how far, and in which directions, the anonymiser's new faces differ from the typical face.

The prior draws latent vectors like those of real photographs. Those far from the typical vector give grotesque
faces, and those near it give bland ones, which hide a person less well. So every vector is moved to the median
distance.

Some directions change many pixels but not the person: they add shadows, strands of hair or a lopsided mouth,
which clash with the photograph. In a run with `--perceptual`, a face recogniser finds these directions, and
they are damped.
"""

from typing import Final, cast

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional

from facechain.gan.models.face_embedding import FaceEmbedding
from facechain.media.anonymization.model_v2 import CODE
from facechain.media.faces.crop_geometry_and_attributes import DETAIL

from .batches import draw_faces, prior_chances
from .latent_prior import CodePrior, random_codes
from .losses import as_seen
from .networks import Enlarger, Painter, face_box, with_margin
from .training_data import Examples

GAIN_MAX: Final = 1.4
"""Largest factor for a direction that changes the person. More gives caricatures."""
VARIED_FACES: Final = 32
"""The largest number of faces on which the effect of each direction is measured."""
_DRAWN_FACES: Final = 512
_STEP: Final = 0.5
_BROWS_TO_CHIN: Final = (slice(39, 174), slice(18, 153))


class LatentSpread(nn.Module):
    """Draws latent vectors from a prior, and moves them to a fixed distance from the typical vector."""

    gains: Tensor
    distance: Tensor

    def __init__(self, prior: CodePrior) -> None:
        super().__init__()
        self.prior = prior
        self.register_buffer("gains", torch.eye(CODE))
        self.register_buffer("distance", torch.tensor(CODE**0.5))

    def _draw(self, conditions: Tensor, noise: Tensor) -> tuple[Tensor, Tensor]:
        """Return the typical vectors for these attributes, and the offsets from them that `noise` stands for."""
        typical, drawn = self.prior(torch.cat([conditions] * 2), torch.cat([0 * noise, noise])).chunk(2)
        return typical, (drawn - typical) @ self.gains

    def forward(self, conditions: Tensor, noise: Tensor) -> Tensor:
        typical, offsets = self._draw(conditions, noise)
        return typical + self.distance * functional.normalize(offsets)

    @torch.no_grad()
    def fit_gains(
        self, painter: Painter, enlarger: Enlarger, examples: Examples, rng: np.random.Generator
    ) -> None:
        """Damp the directions that change a face's pixels more than its embedding in dlib's recogniser."""
        recognizer, chances, people, pixels = FaceEmbedding(), prior_chances(examples), [], []
        steps = _STEP * torch.cat([torch.zeros(1, CODE), torch.eye(CODE)])
        for _ in range(min(VARIED_FACES, 1 + len(chances) // 100)):
            face = draw_faces(examples, chances, 1, rng)
            codes, real = self.prior(face.conditions, random_codes(1, rng)) + steps, face.detailed(examples)
            small = painter(face.conditions.expand(len(codes), -1), codes)
            painted, _ = enlarger(face.context.expand(len(codes), -1, -1, -1), *small)
            images = as_seen(real + with_margin(painted - face_box(real, DETAIL), DETAIL), face.skin)
            people.append(recognizer(images[..., *_BROWS_TO_CHIN]))
            pixels.append(functional.avg_pool2d(painted, 2 * DETAIL).flatten(1))
        results = (torch.cat(parts, 1) for parts in (people, pixels))
        self.gains = direction_gains(*(rows[1:] - rows[0] for rows in results))

    @torch.no_grad()
    def fit_distance(self, examples: Examples, rng: np.random.Generator) -> None:
        """Set the distance to the median of the prior's offsets. Call this after `fit_gains`."""
        count = min(_DRAWN_FACES, len(examples.crops))
        conditions = draw_faces(examples, prior_chances(examples), count, rng).conditions
        self.distance = self._draw(conditions, random_codes(count, rng))[1].norm(dim=1).median()


def direction_gains(wanted: Tensor, unwanted: Tensor) -> Tensor:
    """Return a symmetric matrix that stretches directions with wanted effects, and shrinks those with unwanted ones.

    Row i of each argument is the effect of a step along axis i. `ratio` below is the matrix that would make
    the unwanted effect of every direction as strong as its wanted effect is now.
    """
    good, bad = map(_sensitivity, (wanted, unwanted))
    root, inverse_root = _power(bad, 0.5), _power(bad, -0.5)
    ratio = inverse_root @ _power(root @ good @ root, 0.5) @ inverse_root
    return _power(ratio, 1.5, at_most=GAIN_MAX)


def _sensitivity(effects: Tensor) -> Tensor:
    """Return the effects' normalised Gram matrix. Its floor keeps the gain of a direction without effect at 1."""
    gram = effects @ effects.T
    return gram / (gram.diagonal().mean() + 1e-20) + 0.1 * torch.eye(len(gram))


def _power(matrix: Tensor, exponent: float, *, at_most: float = torch.inf) -> Tensor:
    values, vectors = torch.linalg.eigh(matrix)
    return cast("Tensor", vectors * (values**exponent).clamp(max=at_most) @ vectors.T)
