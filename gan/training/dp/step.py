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
from functools import cached_property, partial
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
from facechain.gan.models.networks import parameter_count
from facechain.gan.real_faces.datasets import FaceSet
from facechain.gan.training.distributed import ProcessGroup
from facechain.gan.training.step import Draws, Trainer, derive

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
from .secret_draws import SecretDraws
from .secret_noise import Secret, SecretFolder, normal_values, require_secret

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

    @cached_property
    def _secret_draws(self) -> SecretDraws:
        return SecretDraws(
            require_secret(self._secret),
            self.config,
            self._records,
            rate=self.mechanism.sample_rate,
            weights=parameter_count(self.discriminator),
            device=self.device.torch_device,
        )

    def _draw(self) -> Draws:
        """Add the draws of the extra discriminator updates, which use only generated images."""
        config, draws = self.config, super()._draw()
        for number in range(config.privacy.fake_steps):
            draw = torch.Generator().manual_seed(derive(config.seed, f"fake-{number}", self.step))
            draws[f"latents-{number}"] = torch.randn(draws["latents"].shape, generator=draw)
            draws[f"smoothing-{number}"] = torch.rand(config.batch, generator=draw)
        self.device.synchronize()  # or the noise of many steps would wait in memory for a busy GPU
        return draws

    def _draw_real(self, draw: torch.Generator) -> Draws:
        """Draw this step's real images, their augmentation and the noise from the run's secret key.

        Differential privacy requires that nobody knows which images were drawn. The public random generator
        `draw` is left untouched, so that the latent vectors it gives later do not depend on the batch. The public
        shifts of real images are replaced, because they depend on an image's position in the batch.
        """
        return self._secret_draws.of_step(self.step)

    def _update_discriminator(self, real: Tensor, fake: Tensor, draws: Draws) -> None:
        private = self._private_gradient(real, draws)
        self._d_adam.zero_grad(set_to_none=True)
        on_fake = self._fake_backward(fake, draws["smoothing"][1])
        for weight, gradient in zip(self.discriminator.parameters(), private, strict=True):
            fake_gradient = weight.grad
            weight.grad = gradient if fake_gradient is None else fake_gradient.add_(gradient)
        self._d_adam.step()
        self._sums["d_fake"] += on_fake.mean()
        self._fake_steps(draws)

    def _private_gradient(self, real: Tensor, draws: Draws) -> list[Tensor]:
        """Return the real images' gradient: clipped, summed, noised and divided by the expected batch size.

        A GPU must not round to TF32 here, or an image's share of the sum could exceed the clipping norm.
        """
        privacy = self.config.privacy
        weights = list(self.discriminator.parameters())
        noise = normal_values(draws["noise_words"], sum(weight.numel() for weight in weights))
        noise *= privacy.noise_multiplier * privacy.clip
        totals = torch.split(noise, [weight.numel() for weight in weights])
        with full_precision(real.device):
            for summed in self._clipped_sums(real, draws["real_labels"]):
                for total, part in zip(totals, summed, strict=True):
                    total.add_(part.flatten())
        return [
            (total / self.config.batch).to(weight.dtype).view_as(weight)
            for total, weight in zip(totals, weights, strict=True)
        ]

    def _clipped_sums(self, real: Tensor, labels: Tensor) -> Iterator[list[Tensor]]:
        """Yield the sum of the clipped gradients for each chunk of `CHUNK` real images."""
        for start in range(0, len(real), CHUNK):
            chunk = slice(start, start + CHUNK)
            loss = partial(functional.binary_cross_entropy_with_logits, target=labels[chunk], reduction="sum")
            yield clipped_sum(self.discriminator, real[chunk], loss, clip=self.config.privacy.clip)

    def _fake_backward(self, fake: Tensor, smoothing: Tensor) -> Tensor:
        scores: Tensor = self.discriminator(fake)
        targets = self.config.loss.fake_label_high * smoothing
        functional.binary_cross_entropy_with_logits(scores, targets).backward()  # type: ignore[no-untyped-call]
        return scores.detach()

    def _fake_steps(self, draws: Draws) -> None:
        """Run the extra discriminator updates that use only generated images."""
        for number in range(self.config.privacy.fake_steps):
            with torch.no_grad():
                fake = self.generator(draws[f"latents-{number}"])
            self._d_adam.zero_grad(set_to_none=True)
            self._fake_backward(fake, draws[f"smoothing-{number}"])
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
