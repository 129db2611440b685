"""Train the discriminator with differential privacy (DP-SGD). The generator learns only from the discriminator.

A record is the protected unit: an image, or a person represented by one of their images. Each step samples
every record with the same probability, clips each one's gradient, sums them and adds Gaussian noise. It then
adds the gradient on generated images, which uses no record. Scores of real images are never written anywhere.

The accountant assumes that one more record changes this sum by at most the clipping norm. So every random
choice about a real image is derived from the run's secret key and its record, and the step's public random
numbers never depend on the sample.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor
from torch.nn import functional

from facechain.consensus.audit.privacy_claims import (
    BY_POSITION,
    COUNTS,
    DRAWS,
    NOT_COVERED,
    PER_RECORD,
    PRIVATE_CHOICES,
)
from facechain.gan.base.device import Device, full_precision
from facechain.gan.base.errors import CheckpointError, ConfigError, PrivacyError
from facechain.gan.models.checkpoints import newest_state
from facechain.gan.models.config import PrivacyUnit, TrainingConfig
from facechain.gan.real_faces.datasets import HALF_RANGE, FaceSet
from facechain.gan.training.distributed import ProcessGroup
from facechain.gan.training.step import FLIPPED, Trainer, derive, shifted

from .accounting import (
    ACCOUNTANT,
    Mechanism,
    check_delta,
    check_precision,
    is_precise,
    least_noise,
    sample_rate,
    spending,
    steps_within,
)
from .adjust_config import check_recipe
from .clipping import clipped_sum
from .secret_noise import UNIT_BITS, Secret, SecretFolder, require_secret

CHUNK: Final = 64
"""Number of images whose gradients are clipped at a time. This bounds the memory for the layers' inputs."""
PUBLIC_LOSS_NAMES: Final = ("g_loss", "d_fake")
"""The training statistics that a private run may log. They are safe because they use only generated images."""

Indices = NDArray[np.int64]


def with_noise_multiplier(config: TrainingConfig, training: FaceSet) -> TrainingConfig:
    """Return `config` with the smallest DP-SGD noise multiplier that meets its privacy budget.

    A multiplier that is already set is kept.

    Raises:
        PrivacyError: the data set is too small, lacks required identities, or no amount of noise meets the
            budget.
    """
    check_recipe(config)
    privacy = config.privacy
    records = len(records_of(training, privacy.unit))
    check_delta(privacy.delta, records=records)
    rate = sample_rate(batch=config.batch, records=records)
    if privacy.noise_multiplier:
        return config
    noise = least_noise(privacy, rate=rate, steps=config.steps)
    return replace(config, privacy=replace(privacy, noise_multiplier=noise))


def records_of(faces: FaceSet, unit: PrivacyUnit) -> list[Indices]:
    """Return the image indices of each "record", the unit that differential privacy protects.

    Depending on `unit`, a record is one image, or all images of one person. People are sorted by name.

    Raises:
        PrivacyError: `unit` is the person, but the person in some image is unknown.
    """
    if unit is PrivacyUnit.IMAGE:
        return [np.array([number]) for number in range(len(faces))]
    unnamed = faces.identities.count("")
    if unnamed:
        raise PrivacyError(
            f"a per-person guarantee requires an identity for every image, but it is missing for {unnamed} of them",
            advice="add the missing identities to labels.csv, or give each person a folder and add --folders-are-people",
        )
    people = faces.images_by_person()
    return [np.array(people[who]) for who in sorted(people)]


def open_private_trainer(
    folder: Path,
    *,
    config: TrainingConfig,
    training: FaceSet,
    device: Device,
    group: ProcessGroup,
    compiled: bool,
) -> PrivateTrainer:
    """Create a DP-SGD trainer that uses the secret noise key of the run folder `folder`."""
    trainer = PrivateTrainer(
        config, training, device, secret=open_secret(folder, group=group, compiled=compiled)
    )
    if newest_state(folder) is None:
        check_precision(config.privacy.delta, steps=trainer.last_step)
    return trainer


def open_secret(folder: Path, *, group: ProcessGroup, compiled: bool) -> Secret | None:
    """Return the secret key from which a differentially private training run derives its noise.

    A new key is created if the run's `folder` has no checkpoint yet.

    Returns None if the run has a checkpoint but its key was deleted.

    Raises:
        ConfigError: training uses several processes or `torch.compile`, which private training does not
            support.
    """
    if group.size > 1 or compiled:
        raise ConfigError("private training must run in a single process, without --compile")
    place = SecretFolder.of(folder)
    return place.create() if newest_state(folder) is None else place.read()


class PrivateTrainer(Trainer):
    """A trainer that updates the discriminator with DP-SGD, and stops before the privacy budget is exceeded.

    Args:
        config: a configuration with a noise multiplier, as `with_noise_multiplier` returns it.
        faces: the training images and, where known, the person whom each one shows.
        device: where to compute.
        secret: the key from which sampling and noise are derived. None for a finished run.
    """

    def __init__(
        self, config: TrainingConfig, faces: FaceSet, device: Device, *, secret: Secret | None
    ) -> None:
        check_recipe(config)
        super().__init__(config, faces.images, device)
        self._secret = secret
        self._drawn = PER_RECORD
        self._records = records_of(faces, config.privacy.unit)
        self.mechanism = Mechanism(
            noise_multiplier=config.privacy.noise_multiplier,
            sample_rate=sample_rate(batch=config.batch, records=len(self._records)),
            delta=config.privacy.delta,
        )
        self._allowed = steps_within(self.mechanism, epsilon=config.privacy.epsilon, at_most=config.steps)
        if self._allowed == 0:
            raise PrivacyError(
                f"a privacy budget of ε = {config.privacy.epsilon:g} is too small for one step, which costs "
                f"{spending(self.mechanism, 1).prv:.3f}",
                advice="raise the noise multiplier or the privacy budget",
            )

    @property
    def last_step(self) -> int:
        """The step at which training ends: `config.steps`, or an earlier step if the privacy budget runs out."""
        return min(self.config.steps, self._allowed)

    def run_step(self) -> None:
        """Run one training step, if the privacy budget allows it.

        Raises:
            PrivacyError: the step would exceed the budget, or the run's secret noise key was deleted.
        """
        if self.step >= self._allowed:
            raise PrivacyError(
                f"the privacy budget is spent: ε = {self.config.privacy.epsilon:g} allows only "
                f"{self._allowed} steps"
            )
        super().run_step()

    def _draws(self) -> Secret:
        return require_secret(self._secret)

    def _members(self) -> Indices:
        """Return the indices of the privacy units (images or people) that this step samples."""
        return self._draws().sample(self.step, records=len(self._records), rate=self.mechanism.sample_rate)

    def _words(self, purpose: str) -> NDArray[np.uint64]:
        """Return a secret random integer for each image or person in this step's batch.

        The value that one of them gets does not depend on who else is in the batch, as the privacy guarantee
        requires.
        """
        return self._draws().words(purpose, self.step, len(self._records))[self._members()]

    def _uniform(self, purpose: str) -> Tensor:
        """Return a secret uniform float64 in [0, 1) for each image or person that this step samples.

        `purpose` names the random choice that the numbers are for, such as "flip".
        """
        return torch.from_numpy((self._words(purpose) >> np.uint64(64 - UNIT_BITS)) * 2.0**-UNIT_BITS)

    def _real_batch(self, draw: torch.Generator) -> Tensor:
        """Draw this step's batch of real images at random, using the run's secret key.

        Differential privacy requires that nobody knows which images were drawn. The public random generator
        `draw` is left untouched, so that the latent vectors it gives later do not depend on the batch.
        """
        members, which = self._members(), self._words("image")
        chosen = [
            self._records[m][int(w % len(self._records[m]))] for m, w in zip(members, which, strict=True)
        ]
        where = self.device.torch_device
        numbers = torch.tensor(chosen, dtype=torch.int64, device=where)
        batch = self._images[numbers].float().div_(HALF_RANGE).sub_(1.0)
        if self.config.flip:
            flips = (self._uniform("flip") < FLIPPED).to(where)
            batch = torch.where(flips[:, None, None, None], batch.flip(3), batch)
        return batch

    def _shift_real(self, real: Tensor, moves: Tensor) -> Tensor:
        """Augment real images by shifting each by a random offset that is derived from the secret key.

        The public offsets `moves` are ignored, because they depend on an image's position in the batch.
        """
        reach = self.config.shift
        own = torch.stack([self._uniform("shift-row"), self._uniform("shift-column")], dim=1)
        return shifted(real, (own * (2 * reach + 1)).long(), reach=reach) if len(real) else real

    def _update_discriminator(self, real: Tensor, fake: Tensor, noise: Tensor) -> None:
        private = self._private_gradient(real)
        self._d_adam.zero_grad(set_to_none=True)
        on_fake = self._fake_backward(fake, noise[1])
        for weight, gradient in zip(self.discriminator.parameters(), private, strict=True):
            fake_gradient = weight.grad
            weight.grad = gradient if fake_gradient is None else gradient + fake_gradient
        self._d_adam.step()
        self._sums["d_fake"] += on_fake.mean()
        self._fake_steps()

    def _private_gradient(self, real: Tensor) -> list[Tensor]:
        """Return the real images' gradient: clipped, summed, noised and divided by the expected batch size.

        A GPU must not round to TF32 here, or an image's share of the sum could exceed the clipping norm.
        """
        privacy = self.config.privacy
        weights = list(self.discriminator.parameters())
        noise = self._draws().noise(self.step, sum(weight.numel() for weight in weights))
        noise *= privacy.noise_multiplier * privacy.clip
        parts = torch.split(noise, [weight.numel() for weight in weights])
        totals = [part.to(weight.device) for part, weight in zip(parts, weights, strict=True)]
        with full_precision(real.device):
            for summed in self._clipped_sums(real):
                for total, part in zip(totals, summed, strict=True):
                    total.add_(part.flatten())
        return [
            (total / self.config.batch).to(weight.dtype).view_as(weight)
            for total, weight in zip(totals, weights, strict=True)
        ]

    def _clipped_sums(self, real: Tensor) -> Iterator[list[Tensor]]:
        """Yield the sum of the clipped gradients for each chunk of `CHUNK` real images."""
        low = self.config.loss.real_label_low
        targets = (low + (1.0 - low) * self._uniform("label") if low < 1.0 else torch.ones(len(real))).to(
            real
        )
        for images, target in zip(torch.split(real, CHUNK), torch.split(targets, CHUNK), strict=True):
            if len(images):

                def loss(scores: Tensor, target: Tensor = target) -> Tensor:
                    return functional.binary_cross_entropy_with_logits(scores, target, reduction="sum")

                yield clipped_sum(self.discriminator, images, loss, clip=self.config.privacy.clip)

    def _fake_backward(self, fake: Tensor, smoothing: Tensor) -> Tensor:
        scores: Tensor = self.discriminator(fake)
        targets = self.config.loss.fake_label_high * smoothing
        functional.binary_cross_entropy_with_logits(scores, targets).backward()  # type: ignore[no-untyped-call]
        return scores.detach()

    def _fake_steps(self) -> None:
        """Run the extra discriminator updates that use only generated images."""
        for number in range(self.config.privacy.fake_steps):
            seed = derive(self.config.seed, f"fake-{number}", self.step)
            draw = torch.Generator().manual_seed(seed)
            latents = torch.randn(self.config.batch, self.config.generator.latent_dimension, generator=draw)
            smoothing = torch.rand(self.config.batch, generator=draw).to(self.device.torch_device)
            with torch.no_grad():
                fake = self.generator(latents.to(self.device.torch_device))
            self._d_adam.zero_grad(set_to_none=True)
            self._fake_backward(fake, smoothing)
            self._d_adam.step()

    def take_mean_losses(self) -> dict[str, float]:
        """Return the generator's loss and the discriminator's score of generated images, averaged since the last call.

        Statistics that depend on real images are left out, because they could reveal private data.
        """
        values = super().take_mean_losses()
        return {name: values[name] for name in PUBLIC_LOSS_NAMES}

    def privacy_facts(self) -> dict[str, object]:
        """Return the privacy parameters and the ε spent so far, for the training record."""
        spent = spending(self.mechanism, self.step)
        privacy = self.config.privacy
        # Only a stored run can have a δ that is too small for the tighter accountant.
        epsilon = spent.prv if is_precise(privacy.delta, steps=self.step) else spent.rdp
        return {
            "privacy": f"DP-SGD per {privacy.unit}",
            "dp_unit": str(privacy.unit),
            "dp_records": len(self._records),
            "dp_epsilon": round(epsilon, 4),
            "dp_epsilon_rdp": round(spent.rdp, 4),
            "dp_delta": privacy.delta,
            "dp_budget": privacy.epsilon,
            "dp_sample_rate": self.mechanism.sample_rate,
            "dp_noise_multiplier": privacy.noise_multiplier,
            "dp_clip": privacy.clip,
            "dp_steps": self.step,
            "dp_accountant": ACCOUNTANT,
            DRAWS: self._drawn,
            NOT_COVERED: f"{COUNTS}, and {PRIVATE_CHOICES}",
        }

    def state(self) -> dict[str, object]:
        """Return the training state that is needed to resume, including the data from which the spent ε is computed.

        The state contains a fingerprint of the secret noise key, but never the key itself.
        """
        history = [self.mechanism.noise_multiplier, self.mechanism.sample_rate, self.step]
        fingerprint = "" if self._secret is None else self._secret.fingerprint
        return {**super().state(), "dp_history": [history], "dp_secret": fingerprint, DRAWS: self._drawn}

    def restore(self, state: Mapping[str, object]) -> None:
        """Resume from a saved training state.

        Raises CheckpointError if the state was saved with another noise level, sampling rate or secret noise
        key than this run uses.
        """
        super().restore(state)
        expected = [[self.mechanism.noise_multiplier, self.mechanism.sample_rate, self.step]]
        if state.get("dp_history") != expected:
            raise CheckpointError(
                f"the privacy accountant's history in the checkpoint is {state.get('dp_history')}, but this "
                f"run expects {expected}"
            )
        self._drawn = str(state.get(DRAWS, BY_POSITION if self.step else PER_RECORD))
        known = state.get("dp_secret")
        if self._secret is not None and known and known != self._secret.fingerprint:
            raise CheckpointError(
                "secret/noise.key belongs to a different run", advice="restore this run's key"
            )
