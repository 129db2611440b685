"""Models the distribution of real faces' latent vectors, so that the anonymiser can draw plausible new ones.

The latent vectors of a variational autoencoder are only roughly standard normal, and vectors outside their
range give odd faces, such as a mouth mixed with a microphone. So a small network learns to move random numbers
to where the vectors of real faces with the wanted pose, age and so on lie (flow matching, Lipman et al. 2023).
"""

from collections.abc import Callable
from typing import Final, cast

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional

from facechain.media.anonymization.model_v2 import CODE

from .batches import FaceBatch, draw_faces, prior_chances
from .networks import CONDITIONS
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
