"""Adapt a trained generator to other faces, which are read once and reduced to sums of their features.

This follows DP-MEPF (Harder et al. 2023, arXiv 2205.12900). Every image is turned into feature vectors of
bounded length. Their scaling is calibrated only on images from the initial generator. The generator then
learns to match the mean and covariance of the real faces' vectors, as in `moment_matching`. The real faces
affect training only through bounded sums, so `dp.private_fine_tuning` can make the run differentially private by
adding noise to those sums once.

dlib's face embedding is not used here: it was trained on faces from the web, which may include the people to
protect.
"""

import math
from collections.abc import Mapping
from dataclasses import asdict
from typing import Final

import torch
from torch import Tensor, nn

from facechain.gan.models.efficientnet import PooledFeatures
from facechain.gan.real_faces.datasets import HALF_RANGE

from .frechet_loss import COVARIANCE_IMAGES, IMAGES_PER_AXIS, LEAST, RealMoments
from .moment_matching import MatchingTrainer, Teacher
from .step import Draws, derive

AXES: Final = 128
TEACHER: Final = "patterns"
SENSITIVITY: Final = math.sqrt(3)
"""The most that one image or person can change the summed features of the real faces, as a Euclidean norm.

The privacy noise is scaled to this value. It is √3 because an image or person contributes three terms of norm
at most 1: two vectors and one outer product.
"""
IMAGES_AT_ONCE: Final = 16
LEAST_VARIANCE_SHARE: Final = 1e-3
"""Lower bound for the estimated variance of image features, as a fraction of their mean variance.

The noise that is added for differential privacy could otherwise make an estimate negative.
"""


class _BoundedFeatures(nn.Module):
    """Computes image features of limited length, so that no single face can change their sum by much.

    The output joins two vectors: the features, and their leading principal components. Each is shrunk to a
    norm below 1. A covariance is estimated only for the components. Shrinking them separately keeps that
    covariance well above the noise that is added for differential privacy.

    Unlike clipping, the shrinking is invertible. It is applied to real and generated images alike, so it does
    not bias training.
    """

    space: RealMoments
    radii: Tensor
    """The typical norm of an image's feature vector, and the typical norm of its principal components.

    They set the scale at which each of these two vectors is shrunk to a norm below 1.
    """

    def __init__(self, network: nn.Module) -> None:
        super().__init__()
        self.network = network

    def fit(self, generated: Tensor) -> None:
        """Calibrate the scaling of image features on `generated`, a sample of images from the initial generator.

        The scaling reveals nothing about the real faces, because none is used. It consists of the features'
        standardisation, principal axes and typical lengths.
        """
        features = torch.cat([self.network(part) for part in torch.split(generated, IMAGES_AT_ONCE)])
        self.space = RealMoments.of(features, axes_max=AXES)
        lengths = [part.square().sum(dim=1).mean().sqrt() for part in self._vectors(features)]
        self.radii = torch.stack(lengths).clamp_min(LEAST)

    def _vectors(self, features: Tensor) -> tuple[Tensor, Tensor]:
        points = self.space.place(features)
        return points, points @ self.space.axes

    def forward(self, images: Tensor) -> Tensor:
        vectors = zip(self._vectors(self.network(images)), self.radii, strict=True)
        return torch.cat([part / torch.hypot(_lengths(part), radius) for part, radius in vectors], dim=1)


class AdaptingTrainer(MatchingTrainer):
    """Trains a generator to match feature statistics that are computed once from the real faces.

    After that no real image is read. The discriminator stays untrained. This trainer is used if
    `config.adapt` is set.
    """

    def _open_teachers(self) -> dict[str, Teacher]:
        self._features = _BoundedFeatures(PooledFeatures(self.config.matching_side)).to(
            self.device.torch_device
        )
        return {TEACHER: Teacher(self._features, axes_max=AXES, share=1.0, cpu_images=IMAGES_AT_ONCE)}

    def run_step(self) -> None:
        """Update the generator once. The first step reads the real images."""
        if self.config.grey and self.step == 0:
            _make_grey(self.generator)
            _make_grey(self.average.module)
        super().run_step()

    def _draw_real(self, draw: torch.Generator) -> Draws:
        return {}

    def _real_batch(self, draws: Draws) -> Tensor:
        return torch.empty(0)

    def _update_discriminator(self, real: Tensor, fake: Tensor, draws: Draws) -> None:
        """Skip the discriminator's update, which would need real images."""

    def _update_generator(self, real: Tensor, fake: Tensor) -> None:
        super()._update_generator(real, fake)
        if self.config.grey:
            _make_grey(self.generator)

    def _weights(self) -> tuple[Tensor, int]:
        """Return how much each real image counts when features are summed, and the number of contributors to the sum.

        Here every image is a contributor with weight 1. In the differentially private subclass a contributor
        may be a person, whose images share a weight of 1.
        """
        return torch.ones(len(self._images), dtype=torch.float64), len(self._images)

    def _release(self, sums: Tensor) -> Tensor:
        """A hook through which the real faces' summed features pass before training may use them.

        This version returns them unchanged. The differentially private subclass adds noise.
        """
        return sums

    @torch.no_grad()
    def _measure(self) -> None:
        config = self.config
        draw = torch.Generator().manual_seed(derive(config.seed, "matching", 0))
        fake = self._generate_sample(max(IMAGES_PER_AXIS, min(COVARIANCE_IMAGES, config.total_images)), draw)
        self._features.fit(fake)
        weights, records = self._weights()
        goal = _goal(self._release(self._sum(weights)) / records, self._features.space.axes)
        self._set_goal(TEACHER, goal, fake)

    def _sum(self, weights: Tensor) -> Tensor:
        """Reduce all real images to the sums from which their features' mean and covariance are estimated.

        The result joins three sums in one vector: of the features, of their leading principal components, and
        of those components' outer products. `weights` says how much each image counts.
        """
        dimension, count = self._features.space.axes.shape
        total = weights.new_zeros(dimension + count + count**2)
        for images, weight in zip(
            torch.split(self._images, IMAGES_AT_ONCE), torch.split(weights, IMAGES_AT_ONCE), strict=True
        ):
            vectors = (
                self._features(images / HALF_RANGE - 1.0).cpu().double().split([dimension, count], dim=1)
            )
            # Rounding in float32 must not break the bound.
            points, along = (part / _lengths(part).clamp_min(1.0) for part in vectors)
            total += torch.cat([weight @ points, weight @ along, (along.T * weight @ along).flatten()])
        return total

    def state(self) -> dict[str, object]:
        """Return the state that is needed to resume training, including how features are scaled.

        That scaling was calibrated on the initial generator, so it cannot be computed again later.
        """
        state = super().state()
        if self._moments:
            state["space"] = {**asdict(self._features.space), "radii": self._features.radii}
        return state

    def restore(self, state: Mapping[str, object]) -> None:
        """Resume from a saved training state without reading the real images again."""
        super().restore(state)
        if self._moments:
            fields = self._saved_tensors(state, "space")
            self._features.radii = fields.pop("radii")
            self._features.space = RealMoments(**fields)


@torch.no_grad()
def _make_grey(generator: nn.Module) -> None:
    """Make the generator draw greyscale images, by averaging its last layer's weights over the colour channels."""
    last = [layer for layer in generator.modules() if isinstance(layer, nn.Conv2d | nn.ConvTranspose2d)][-1]
    last.weight.copy_(last.weight.mean(dim=1 if last.transposed else 0, keepdim=True))
    if last.bias is not None:
        last.bias.copy_(last.bias.mean())


def _lengths(vectors: Tensor) -> Tensor:
    lengths: Tensor = torch.linalg.vector_norm(vectors, dim=1, keepdim=True)
    return lengths


def _goal(means: Tensor, axes: Tensor) -> RealMoments:
    """Convert averaged feature sums of the real faces into the mean and covariance that training should match.

    `means` has the layout that `_sum` returns. `axes` has the features' principal axes as columns.
    """
    dimension, count = axes.shape
    mean, second = means[: dimension + count], means[dimension + count :].view(count, count)
    along = mean[dimension:]
    variances, directions = torch.linalg.eigh((second + second.T) / 2 - torch.outer(along, along))
    variances = variances.clamp_min(LEAST_VARIANCE_SHARE * variances.abs().mean())
    scale = dimension**-0.5  # makes a coordinate about 1, which the limits in `frechet_loss` assume
    return RealMoments(
        centre=mean.to(axes),
        scale=axes.new_full((len(mean),), scale),
        axes=torch.cat([torch.zeros_like(axes), directions.to(axes)]),
        damping=axes.new_ones(count),
        deviations=(variances.sqrt() / scale).to(axes),
    )
