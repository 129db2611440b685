"""The loss that makes generated portraits as varied as photographs.

A discriminator judges one image at a time, so it hardly notices when all portraits have the same hair and background.
This loss is the Fréchet distance of `frechet_loss`, on the tokens of the discriminator's vision transformer.
"""

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import Final, Self

import torch
from torch import Tensor

from facechain.gan.models.checkpoints import state_tensors
from facechain.gan.training.distributed import ProcessGroup
from facechain.gan.training.frechet_loss import GaussianTransport, GeneratedMoments, RealMoments

AXES_MAX: Final = 128
"""The covariance is matched along this many principal axes of the photographs."""


def pooled(tokens: Tensor) -> Tensor:
    """Return one vector for each image of `TokenCritic.tokens`: each stage's mean patch, and the later class tokens."""
    return torch.cat([*tokens[:, :, 1:].mean(dim=2), *tokens[1:, :, 0]], dim=1)


@dataclass(slots=True, kw_only=True)
class VarietyLoss:
    """Keeps the moments of the photographs' `pooled` vectors, and the running moments of generated portraits."""

    real: RealMoments
    generated: GeneratedMoments

    @classmethod
    def of(cls, *, real: Tensor, generated: Tensor) -> Self:
        """Start from the `pooled` vectors of some hundred photographs and portraits."""
        goal = RealMoments.of(real, axes_max=AXES_MAX)
        points = goal.place(generated)
        return cls(real=goal, generated=GeneratedMoments.of(points, goal, around=points.mean(dim=0)))

    @staticmethod
    def is_in(state: Mapping[str, object]) -> bool:
        """Return whether a training state was saved after the loss was measured."""
        return "real_moments" in state

    @classmethod
    def restored(cls, state: Mapping[str, object], device: torch.device) -> Self | None:
        """Return the loss that a training state holds, if any."""
        if not cls.is_in(state):
            return None
        real, generated = (
            {name: value.to(device) for name, value in state_tensors(state, part).items()}
            for part in ("real_moments", "generated_moments")
        )
        return cls(real=RealMoments(**real), generated=GeneratedMoments(**generated))

    def state(self) -> dict[str, object]:
        """Return the parts of a training state that `restored` reads."""
        return {"real_moments": asdict(self.real), "generated_moments": asdict(self.generated)}

    def __call__(self, vectors: Tensor, group: ProcessGroup) -> Tensor:
        """Return the mean squared distance of a batch's `pooled` vectors from their targets. Update the running moments."""
        points = self.real.place(vectors)
        with torch.no_grad():
            targets = points - GaussianTransport(self.generated, self.real).excess(points)
            newest = GeneratedMoments.of(points, self.real, around=self.generated.mean)
            group.average([newest.mean, newest.covariance])
            self.generated = self.generated.moved_to(newest, images=len(points) * group.size)
        return (points - targets).square().mean()
