"""Builds the anonymiser's face generator for export, from its two trained networks.

The painter network draws a small face, and the enlarger network scales it up. The painter's inputs include
face attributes such as age ("steering values") and a latent code. The exported network computes that code
from standard normal random numbers.

The codes of real faces are only roughly standard normal, and codes outside their range give odd faces. So a
Gaussian is fitted to them, with a mean that depends on the attributes (Ghosh et al. 2020). No single face's
code is kept.
"""

from __future__ import annotations

import copy
from typing import Final, cast

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional

from .batches import draw_faces, painter_chances
from .training import Training
from .training_data import Examples

FITTED_FACES: Final = 8192
CODE_SPREAD: Final = 0.7
"""The spread of the generator's random latent codes, relative to the spread of real faces' codes.

It is below 1 because unlikely codes give odd faces.
"""
SHARPNESS: Final = 0.3
"""The sharpness that the exported generator is asked to give every face, on a scale from -1 to 1."""


class FaceSampler(nn.Module):
    """The exported network that generates faces (N, 3, 144, 120) for the anonymiser.

    Its inputs are scaled face attributes such as age ("steering values"), random numbers and a background.
    The output is in the anonymiser's relative colours, not in 8-bit RGB.
    """

    @torch.no_grad()
    def __init__(self, training: Training, examples: Examples) -> None:
        super().__init__()
        plan, rng = training.plan, np.random.default_rng([training.plan.seed, training.done])
        has_started = training.done > plan.probe_steps + plan.painter_steps
        self.painter, self.enlarger = copy.deepcopy(training.enlarging.networks(has_started=has_started))
        chances, parts = painter_chances(examples, sharpness_min=-0.2), []
        for _ in range(0, min(FITTED_FACES, len(examples.crops)), 64):
            batch = draw_faces(examples, chances, 64, rng)
            parts.append((batch.conditions, *training.painting.encode(batch)))
        conditions, means, log_variances = map(torch.cat, zip(*parts, strict=True))
        known = functional.pad(conditions, (0, 1), value=1)
        fit = torch.linalg.solve(known.T @ known + torch.eye(known.shape[1]), known.T @ means)
        covariance = (means - known @ fit).T.cov() + log_variances.exp().mean(dim=0).diag()
        self.centre, self.mixing = (
            _linear(fit[:-1].T, fit[-1]),
            _linear(CODE_SPREAD * torch.linalg.cholesky(covariance)),
        )
        count = conditions.shape[1]
        self.with_sharpness = _linear(torch.eye(count)[:, :-1], SHARPNESS * torch.eye(count)[-1])
        self.eval().requires_grad_(requires_grad=False)

    def forward(self, values: Tensor, code: Tensor, background: Tensor) -> Tensor:
        conditions = self.with_sharpness(values)
        face = self.painter(conditions, self.centre(conditions) + self.mixing(code))
        return cast("Tensor", self.enlarger(background, *face))


def _linear(weight: Tensor, bias: Tensor | None = None) -> nn.Linear:
    layer = nn.Linear(1, 1)
    layer.weight = nn.Parameter(weight.contiguous())
    layer.bias = nn.Parameter(torch.zeros(len(weight)) if bias is None else bias.clone())
    return layer
