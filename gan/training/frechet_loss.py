"""The Fréchet distance between the features of real and generated faces, as a training loss.

One batch is too small to estimate a covariance, so the generated faces' moments are running averages over
recent batches. The mean is matched in all dimensions, and the covariance only along the real faces' leading
principal axes.
"""

from dataclasses import dataclass
from typing import Self

import torch
from torch import Tensor

IMAGES_PER_AXIS = 4
"""Minimum number of images for each direction (principal axis) along which feature covariance is estimated.

With fewer, the covariance is nearly singular.
"""
SCALE_FLOOR = 0.3
"""Limits how much a nearly constant feature is amplified when features are standardised.

Each feature is divided by its standard deviation plus a constant. That constant is this fraction of the
median standard deviation of all features.
"""
SCALE_MIN = 0.01
"""Each feature is standardised by dividing by at least this, even if almost no feature varies."""
MEAN_IMAGES = 128
COVARIANCE_IMAGES = 512
"""Number of recent generated images over which the running feature covariance is averaged.

The mean's window, `MEAN_IMAGES`, is shorter, because a mean that lags makes the generator overshoot.
"""
LEAST = 1e-8


@dataclass(frozen=True, slots=True, kw_only=True)
class RealMoments:
    """The mean and covariance of the feature vectors of real faces. Generated faces are trained to match them.

    The fields also define a normalisation, which is applied to the features of both real and generated faces.
    It moves the real faces' mean to 0.
    """

    centre: Tensor
    scale: Tensor
    """The divisor of each feature, with shape (D,). Features are standardised as `(features - centre) / scale`."""
    axes: Tensor
    """The directions in which the real faces' features vary most (principal axes), as orthonormal columns.

    The shape is (D, A), for D features and A axes.
    """
    damping: Tensor
    """Scale factors (A,) for the principal axes. Without them, the few largest axes would dominate the loss."""
    deviations: Tensor
    """The standard deviation of real faces' features along each of the A principal axes, with shape (A,).

    Each value includes the axis's scale factor from `damping`.
    """

    @classmethod
    def of(cls, features: Tensor, *, axes_max: int) -> Self:
        """Compute the mean and covariance that training should match, from the features (N, D) of real faces.

        The covariance is kept along at most `axes_max` principal axes. N must be at least `IMAGES_PER_AXIS`.
        """
        deviation, centre = torch.std_mean(features, dim=0)
        scale = (deviation + SCALE_FLOOR * deviation.median()).clamp_min(SCALE_MIN)
        _, values, directions = torch.linalg.svd((features - centre) / scale, full_matrices=False)
        count = min(axes_max, len(features) // IMAGES_PER_AXIS)
        along = (values[:count] / (len(features) - 1) ** 0.5).clamp_min(LEAST)
        damping = (along[-1] / along).sqrt()
        axes = directions[:count].T.clone()
        return cls(centre=centre, scale=scale, axes=axes, damping=damping, deviations=along * damping)

    def place(self, features: Tensor) -> Tensor:
        """Normalise features (N, D) for comparison with those of real faces.

        Each feature is standardised. The directions in which real faces vary most are then scaled down, so
        that they do not dominate the loss.
        """
        plain = (features - self.centre) / self.scale
        return plain + (plain @ self.axes * (self.damping - 1)) @ self.axes.T


@dataclass(frozen=True, slots=True, kw_only=True)
class GeneratedMoments:
    """The mean (D,) and covariance (A, A) of generated faces' features, normalised like those of the real faces.

    D is the number of features. The covariance covers only the A leading principal axes of the real faces.
    """

    mean: Tensor
    covariance: Tensor

    @classmethod
    def of(cls, points: Tensor, real: RealMoments, *, around: Tensor) -> Self:
        """Compute the mean and covariance of normalised features, `points` (N, D), of generated faces.

        The covariance is taken about the given centre `around`, so that the results of several batches can be
        averaged.
        """
        along = (points - around) @ real.axes
        return cls(mean=points.mean(dim=0), covariance=along.T @ along / len(points))

    def moved_to(self, newest: Self, *, images: int) -> Self:
        """Return the running mean and covariance of generated faces' features, updated with one more batch.

        `newest` has that batch's mean and covariance, and `images` is its size.
        """
        return type(self)(
            mean=self.mean.lerp(newest.mean, min(1.0, images / MEAN_IMAGES)),
            covariance=self.covariance.lerp(newest.covariance, min(1.0, images / COVARIANCE_IMAGES)),
        )


class GaussianTransport:
    """Computes how the features of generated faces must move to be distributed like those of real faces.

    Both distributions are modelled as Gaussians. This is the optimal transport map between them, and its cost
    is the Fréchet distance, `distance`.
    """

    def __init__(self, generated: GeneratedMoments, real: RealMoments) -> None:
        self._mean, self._axes = generated.mean, real.axes
        both = torch.outer(real.deviations, real.deviations).double()
        values, vectors = torch.linalg.eigh(both * generated.covariance)
        roots = values.clamp_min(LEAST).sqrt()
        self._map: Tensor = (both * (vectors / roots @ vectors.T)).float()
        spread = generated.covariance.trace() + both.trace() - 2 * roots.sum()
        self.distance: Tensor = generated.mean.square().sum() + spread.float()

    def excess(self, points: Tensor) -> Tensor:
        """Return each generated feature vector (N, D) minus its target position.

        If all vectors moved to their targets, they would have the real faces' mean and covariance. The result
        is proportional to the gradient of the Fréchet distance with respect to each vector.
        """
        along = (points - self._mean) @ self._axes
        return self._mean + (along - along @ self._map) @ self._axes.T
