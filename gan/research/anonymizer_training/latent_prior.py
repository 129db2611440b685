"""Models the distribution of real faces' latent vectors, so that the anonymiser can draw plausible new ones.

The latent vectors of a variational autoencoder are only roughly standard normal, and vectors outside their
range give odd faces, such as a mouth mixed with a microphone. So a small network learns to move random numbers
to where the vectors of real faces with the wanted pose, age and so on lie (flow matching, Lipman et al. 2023).

The prior draws latent vectors like those of real photographs. Those far from the typical vector give grotesque
faces, and those near it give bland ones, which hide a person less well. So every vector is moved to the median
distance.

Some directions change many pixels but not the person: they add shadows, strands of hair or a lopsided mouth, which
clash with the photograph. In a run with `--perceptual`, a face recogniser finds these directions, and they are
damped.
"""

from collections.abc import Callable
from typing import Final, cast

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional

from facechain.gan.models.face_embedding import FaceEmbedding
from facechain.media.anonymization.model_v2 import CODE
from facechain.media.faces.crop_geometry_and_attributes import DETAIL

from .batches import FaceBatch, draw_faces, prior_chances
from .losses import as_seen
from .networks import CONDITIONS, Enlarger, Painter, face_box, with_margin
from .training_data import Examples

FITTED_FACES: Final = 32_768
"""The largest number of faces that are drawn from the data set, with repetition, to fit the prior."""
FITTING_STEPS: Final = 4000
FITTING_BATCH: Final = 256
FACES_PER_STEP: Final = 9
"""A small data set gets fewer steps. Seeing its faces more often, the prior would learn them by heart and repaint them."""
SOLVER_STEPS: Final = 4
_WIDTH: Final = 256
_RATE: Final = 3e-3

GAIN_MAX: Final = 1.4
"""Largest factor for a direction that changes the person. More gives caricatures."""
VARIED_FACES: Final = 32
"""The largest number of faces on which the effect of each direction is measured."""
_DRAWN_FACES: Final = 512
_STEP: Final = 0.5
_BROWS_TO_CHIN: Final = (slice(39, 174), slice(18, 153))


def random_codes(count: int, rng: np.random.Generator) -> Tensor:
    return torch.from_numpy(rng.standard_normal((count, CODE), dtype=np.float32))


def fitting_steps(faces: int) -> int:
    """Return for how many steps the prior is fitted to a data set of this size."""
    return min(FITTING_STEPS, faces // FACES_PER_STEP)


class CodePrior(nn.Module):
    """Turns standard normal random numbers into latent vectors like those of real faces with the given attributes.

    Before it is fitted, it leaves the numbers almost as they are.
    """

    def __init__(self) -> None:
        super().__init__()
        self.start = nn.Linear(CONDITIONS + CODE + 1, _WIDTH)
        self.blocks = nn.ModuleList(
            nn.Sequential(nn.Linear(_WIDTH, _WIDTH), nn.SiLU(), nn.Linear(_WIDTH, _WIDTH)) for _ in range(2)
        )
        self.finish = nn.Linear(_WIDTH, CODE)
        for parameter in self.finish.parameters():
            nn.init.zeros_(parameter)

    def velocity(self, conditions: Tensor, code: Tensor, time: Tensor) -> Tensor:
        """Return how `code` moves at the `time` (N or 1, 1), which runs from 0 for noise to 1 for a face's vector.

        The network only corrects the velocity that would be right if real vectors were standard normal.
        """
        state = self.start(torch.cat([conditions, code, (4 * time - 2).expand_as(code[:, :1])], 1))
        for block in self.blocks:
            state = state + block(state)
        return cast("Tensor", self.finish(state) + code * ((2 * time - 1) / (time**2 + (1 - time) ** 2)))

    def forward(self, conditions: Tensor, noise: Tensor) -> Tensor:
        """Follow the velocity from noise to latent vectors, with the midpoint method."""
        code, length = noise, 1 / SOLVER_STEPS
        for step in range(SOLVER_STEPS):
            time = torch.full((1, 1), step * length)
            middle = code + length / 2 * self.velocity(conditions, code, time)
            code = code + length * self.velocity(conditions, middle, time + length / 2)
        return code

    def fit(
        self,
        encode: Callable[[FaceBatch], tuple[Tensor, Tensor]],
        examples: Examples,
        rng: np.random.Generator,
        steps: int,
    ) -> None:
        """Fit the prior to a sample of `examples`. `encode` returns the means and log variances of their vectors."""
        chances, parts = prior_chances(examples), []
        with torch.no_grad():
            for _ in range(0, min(FITTED_FACES, len(examples.crops)), 64):
                batch = draw_faces(examples, chances, 64, rng)
                parts.append((batch.conditions, *encode(batch)))
        conditions, means, log_variances = map(torch.cat, zip(*parts, strict=True))
        deviations = (log_variances / 2).exp() / 2  # half of the encoder's own noise gives cleaner faces
        optimizer = torch.optim.AdamW(self.parameters(), weight_decay=0.1, fused=True)
        for step in range(steps):
            chosen = torch.from_numpy(rng.integers(len(means), size=FITTING_BATCH))
            noise, blur = torch.from_numpy(rng.standard_normal((2, FITTING_BATCH, CODE), dtype=np.float32))
            time = torch.from_numpy(rng.random((FITTING_BATCH, 1), dtype=np.float32))
            real = means[chosen] + deviations[chosen] * blur
            velocity = self.velocity(conditions[chosen], noise.lerp(real, time), time)
            torch.autograd.backward(functional.mse_loss(velocity, real - noise))
            optimizer.param_groups[0]["lr"] = _RATE * min((step + 1) / 100, 1 - step / steps)
            optimizer.step()
            optimizer.zero_grad()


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
