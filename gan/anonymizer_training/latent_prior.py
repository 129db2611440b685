"""Models the distribution of real faces' latent vectors, so that the anonymiser can draw plausible new ones.

The latent vectors of a variational autoencoder are only roughly standard normal, and vectors outside their
range give odd faces. So a Gaussian is fitted to them, with a mean that depends on the face's attributes, such
as pose and age (Ghosh et al. 2020). No single face's vector is kept.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, cast

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional

from ...media.anonymization.model_v2 import CODE
from .batches import FaceBatch, draw_faces, painter_chances
from .networks import CONDITIONS
from .training_data import Examples

FITTED_FACES: Final = 8192
CODE_SPREAD: Final = 0.85
"""The spread of the generator's random latent vectors, relative to the spread of those of real faces.

It is below 1 because unlikely vectors give odd faces.
"""


class CodePrior(nn.Module):
    """Turns standard normal random numbers into latent vectors like those of real faces with the given attributes."""

    def __init__(self) -> None:
        super().__init__()
        self.centre, self.mixing = nn.Linear(CONDITIONS, CODE), nn.Linear(CODE, CODE)
        self.requires_grad_(requires_grad=False)

    @torch.no_grad()
    def fit(
        self,
        encode: Callable[[FaceBatch], tuple[Tensor, Tensor]],
        examples: Examples,
        rng: np.random.Generator,
    ) -> None:
        """Fit the distribution to a sample of `examples`. `encode` returns the means and log variances of their vectors."""
        chances, parts = painter_chances(examples, sharpness_min=-0.2), []
        for _ in range(0, min(FITTED_FACES, len(examples.crops)), 64):
            batch = draw_faces(examples, chances, 64, rng)
            parts.append((batch.conditions, *encode(batch)))
        conditions, means, log_variances = map(torch.cat, zip(*parts, strict=True))
        known = functional.pad(conditions, (0, 1), value=1)
        fit = torch.linalg.solve(known.T @ known + torch.eye(known.shape[1]), known.T @ means)
        covariance = (means - known @ fit).T.cov() + log_variances.exp().mean(dim=0).diag()
        self.centre.load_state_dict({"weight": fit[:-1].T, "bias": fit[-1]})
        self.mixing.load_state_dict(
            {"weight": CODE_SPREAD * torch.linalg.cholesky(covariance), "bias": torch.zeros(CODE)}
        )

    def forward(self, conditions: Tensor, noise: Tensor) -> Tensor:
        return cast("Tensor", self.centre(conditions) + self.mixing(noise))
