"""The Fréchet distance between features of real and of generated faces, as something to descend.

A batch is too small to tell a covariance, so the moments of the generated faces are running means over the last batches.
The mean counts in all directions, the covariance along the axes in which real faces vary most.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Self

import torch
from torch import Tensor

IMAGES_PER_AXIS = 4
"""Fewer leave a covariance close to singular."""
SCALE_FLOOR = 0.3
"""Share of the median deviation that is added to each, so that a feature which hardly occurs is not blown up."""
SCALE_MIN = 0.01
"""For when most features hardly occur."""
MEAN_IMAGES = 128
COVARIANCE_IMAGES = 512
"""How far back the running moments reach. A mean that lags makes the generator overshoot."""
LEAST = 1e-8


@dataclass(frozen=True, slots=True, kw_only=True)
class RealMoments:
    """The space in which features (N, D) are compared; real faces have the mean 0 there."""

    centre: Tensor
    scale: Tensor
    """(D,) each: standardise a feature."""
    axes: Tensor
    """(D, A), orthonormal."""
    damping: Tensor
    """(A,) factors along the axes; without them the few largest would be all that the generator learns."""
    deviations: Tensor
    """(A,) of real faces along the axes, after the damping."""

    @classmethod
    def of(cls, features: Tensor, *, axes_max: int) -> Self:
        """From the features of at least `IMAGES_PER_AXIS` real faces."""
        deviation, centre = torch.std_mean(features, dim=0)
        scale = (deviation + SCALE_FLOOR * deviation.median()).clamp_min(SCALE_MIN)
        _, values, directions = torch.linalg.svd((features - centre) / scale, full_matrices=False)
        count = min(axes_max, len(features) // IMAGES_PER_AXIS)
        along = (values[:count] / (len(features) - 1) ** 0.5).clamp_min(LEAST)
        damping = (along[-1] / along).sqrt()
        axes = directions[:count].T.clone()
        return cls(centre=centre, scale=scale, axes=axes, damping=damping, deviations=along * damping)

    def place(self, features: Tensor) -> Tensor:
        """Features (N, D) as points (N, D) of this space."""
        plain = (features - self.centre) / self.scale
        return plain + (plain @ self.axes * (self.damping - 1)) @ self.axes.T


@dataclass(frozen=True, slots=True, kw_only=True)
class GeneratedMoments:
    """Mean (D,) and covariance (A, A) of generated faces in the space of the real ones."""

    mean: Tensor
    covariance: Tensor

    @classmethod
    def of(cls, points: Tensor, real: RealMoments, *, around: Tensor) -> Self:
        """From points (N, D). Taken `around` one place (D,), the moments of a batch are the mean of those of its parts."""
        along = (points - around) @ real.axes
        return cls(mean=points.mean(dim=0), covariance=along.T @ along / len(points))

    def moved_to(self, newest: Self, *, images: int) -> Self:
        """The running moments after a batch of so many images."""
        return type(self)(
            mean=self.mean.lerp(newest.mean, min(1.0, images / MEAN_IMAGES)),
            covariance=self.covariance.lerp(newest.covariance, min(1.0, images / COVARIANCE_IMAGES)),
        )


class Transport:
    """The cheapest way to move one Gaussian onto another: a linear map, whose cost is their Fréchet `distance`."""

    def __init__(self, generated: GeneratedMoments, real: RealMoments) -> None:
        self._mean, self._axes = generated.mean, real.axes
        both = torch.outer(real.deviations, real.deviations).double()
        values, vectors = torch.linalg.eigh(both * generated.covariance)
        roots = values.clamp_min(LEAST).sqrt()
        self._map: Tensor = (both * (vectors / roots @ vectors.T)).float()
        spread = generated.covariance.trace() + both.trace() - 2 * roots.sum()
        self.distance: Tensor = generated.mean.square().sum() + spread.float()

    def excess(self, points: Tensor) -> Tensor:
        """Each point (N, D) less the place that it is moved to; the slope of the distance there, but for a factor."""
        along = (points - self._mean) @ self._axes
        return self._mean + (along - along @ self._map) @ self._axes.T
