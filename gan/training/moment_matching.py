"""Train the generator to match the mean and covariance of real faces' features instead of fooling the discriminator.

A discriminator scores one face at a time, so it does not notice when the generated faces lack diversity. The
covariance over many faces reveals that. The discriminator is still trained, for evaluation, but the generator
gets no gradient from it.

The features come from two frozen networks, called teachers: an ImageNet classifier and a face recogniser.
With the classifier alone, the generator exaggerates eyes and brows.
"""

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, asdict, dataclass

import torch
from torch import Tensor, nn

from facechain.gan.base.device import Device
from facechain.gan.base.errors import DatasetError
from facechain.gan.models.checkpoints import state_tensors
from facechain.gan.models.config import TrainingConfig
from facechain.gan.models.efficientnet import PooledFeatures
from facechain.gan.models.face_embedding import FaceEmbedding
from facechain.gan.real_faces.datasets import HALF_RANGE, Pixels

from .distributed import ALONE, ProcessGroup
from .frechet_loss import (
    COVARIANCE_IMAGES,
    IMAGES_PER_AXIS,
    LEAST,
    GaussianTransport,
    GeneratedMoments,
    RealMoments,
)
from .step import Draws, Trainer, derive

REAL_IMAGES = 3_000
"""Number of random training faces used to compute the feature mean and covariance that the generator must match."""
IMAGES_AT_ONCE = {"cpu": 2, "cuda": 32}
"""Number of upscaled images per forward pass, by device. A CPU's cache holds the activations of only a few."""


@dataclass(frozen=True, slots=True)
class Teacher:
    """A frozen, pretrained network that computes the features by which generated and real faces are compared."""

    network: nn.Module
    _: KW_ONLY
    axes_max: int
    share: float
    """How much this network counts in the generator's gradient, relative to the other feature networks.

    Each network's gradient is normalised first, because their scales differ.
    """
    cpu_images: int = IMAGES_AT_ONCE["cpu"]
    """Number of images per forward pass on a CPU."""

    def parts(self, images: Tensor) -> Sequence[Tensor]:
        """Split images into chunks for one forward pass each."""
        kind = images.device.type
        return torch.split(images, self.cpu_images if kind == "cpu" else IMAGES_AT_ONCE[kind])

    def features(self, images: Tensor) -> Tensor:
        """Return the features (N, D) of any number of images."""
        return torch.cat([self.network(part) for part in self.parts(images)])


class MatchingTrainer(Trainer):
    """Trains the generator so that its faces' features have the same mean and covariance as those of real faces.

    Frozen, pretrained networks compute the features. For each network, the Fréchet distance between real and
    generated features is divided by the number of features. The sum is reported as the generator's loss,
    `g_loss`.
    """

    def __init__(
        self,
        config: TrainingConfig,
        images: Pixels,
        device: Device,
        *,
        group: ProcessGroup = ALONE,
        compiled: bool = False,
    ) -> None:
        super().__init__(config, images, device, group=group, compiled=compiled)
        if len(images) < IMAGES_PER_AXIS:
            raise DatasetError(
                f"too few faces for moment matching: found {len(images)}, but {IMAGES_PER_AXIS} are needed"
            )
        self._teachers = self._open_teachers()
        self._moments: dict[str, tuple[RealMoments, GeneratedMoments]] = {}

    def _open_teachers(self) -> dict[str, Teacher]:
        """Load the two frozen networks that compute image features: EfficientNet and dlib's face recogniser.

        The recogniser is given whole images, not cropped to the face. The generator that ships with facechain
        was trained that way too.
        """
        where = self.device.torch_device
        return {
            "patterns": Teacher(PooledFeatures(self.config.matching_side).to(where), axes_max=128, share=1.0),
            "persons": Teacher(FaceEmbedding().to(where), axes_max=48, share=0.3),
        }

    def _update_both(self, real: Tensor, fake: Tensor, draws: Draws) -> None:
        self._update_discriminator(real, fake.detach(), draws)
        self._update_generator(real, fake)

    def _update_generator(self, real: Tensor, fake: Tensor) -> None:
        if not self._moments:
            self._measure()
        gradient = sum(self._teacher_gradient(name, fake.detach()) for name in self._teachers)
        self._step_generator(fake, torch.div(gradient, len(fake)))

    def _teacher_gradient(self, name: str, fake: Tensor) -> Tensor:
        """Return the gradient, with respect to the images `fake`, of the loss in the feature network `name`.

        This also updates the running mean and covariance of that network's features.
        """
        teacher, (goal, running) = self._teachers[name], self._moments[name]
        transport = GaussianTransport(running, goal)
        gradients, seen = [], []
        for part in teacher.parts(fake):
            points = goal.place(teacher.network(part.requires_grad_()))
            seen.append(points.detach())
            gradients.append(torch.autograd.grad(points, part, transport.excess(seen[-1]))[0])
        gradient = torch.cat(gradients)
        power = gradient.square().mean()
        newest = GeneratedMoments.of(torch.cat(seen), goal, around=running.mean)
        self.group.average([newest.mean, newest.covariance, power])
        self._moments[name] = goal, running.moved_to(newest, images=self.config.batch)
        self._sums["g_loss"] += transport.distance / len(running.mean)
        return gradient * teacher.share / power.sqrt().clamp_min(LEAST)

    @torch.no_grad()
    def _measure(self) -> None:
        """Compute the mean and covariance of features for real faces (the training target) and for generated ones.

        This runs once, before the generator's first update.
        """
        draw = torch.Generator().manual_seed(derive(self.config.seed, "matching", 0))
        where = self.device.torch_device
        chosen = torch.randperm(len(self._images), generator=draw)[:REAL_IMAGES]
        real = self._images[chosen.to(where)] / HALF_RANGE - 1.0
        if self.config.flip:
            real[::2] = real[::2].flip(3)
        fake = self._generate_sample(min(COVARIANCE_IMAGES, len(real)), draw)
        for name, teacher in self._teachers.items():
            goal = RealMoments.of(teacher.features(real), axes_max=teacher.axes_max)
            self._set_goal(name, goal, fake)

    def _generate_sample(self, count: int, draw: torch.Generator) -> Tensor:
        latents = torch.randn(count, self.config.generator.latent_dimension, generator=draw)
        parts = torch.split(latents.to(self.device.torch_device), self.config.batch)
        return torch.cat([self.generator(part) for part in parts])

    def _set_goal(self, name: str, goal: RealMoments, fake: Tensor) -> None:
        """Set the feature statistics to match in the network `name`, and measure those of the images `fake`."""
        points = goal.place(self._teachers[name].features(fake))
        self._moments[name] = goal, GeneratedMoments.of(points, goal, around=points.mean(dim=0))

    def state(self) -> dict[str, object]:
        """Return the state needed to resume training, including the features' means and covariances once computed."""
        state = super().state()
        for name, (goal, running) in self._moments.items():
            state |= {f"real_{name}": asdict(goal), f"generated_{name}": asdict(running)}
        return state

    def restore(self, state: Mapping[str, object]) -> None:
        """Resume from a saved training state, reusing its feature means and covariances."""
        super().restore(state)
        for name in self._teachers:
            if f"real_{name}" in state:
                goal = RealMoments(**self._saved_tensors(state, f"real_{name}"))
                running = GeneratedMoments(**self._saved_tensors(state, f"generated_{name}"))
                self._moments[name] = goal, running

    def _saved_tensors(self, state: Mapping[str, object], part: str) -> dict[str, Tensor]:
        return {
            name: value.to(self.device.torch_device) for name, value in state_tensors(state, part).items()
        }
