"""Fine-tune a public generator on private faces, with differential privacy.

`training.fine_tune_on_feature_sums` computes features of the faces and sums them. This module adds Gaussian noise
to those sums once. The noise hides any one image or person, which can change the sums by at most √3
(`SENSITIVITY`).

Training then sees only the noisy sums. So a longer run costs no more privacy, and the guarantee covers all
checkpoints.
"""

from dataclasses import replace

import torch
from torch import Tensor

from facechain.consensus.audit.privacy_claims import (
    COUNTS,
    DRAWS,
    NOT_COVERED,
    PER_RECORD,
    PRIVATE_CHOICES,
    PUBLIC_DATA,
)
from facechain.gan.base.device import Device
from facechain.gan.base.errors import PrivacyError
from facechain.gan.models.config import TrainingConfig
from facechain.gan.real_faces.datasets import FaceSet
from facechain.gan.training.fine_tune_on_feature_sums import SENSITIVITY, AdaptingTrainer

from .accounting import ANALYTIC_ACCOUNTANT, check_delta, single_release_epsilon, single_release_noise
from .adjust_config import check_recipe
from .secret_noise import Secret, require_secret
from .step import records_of


class PrivateAdaptingTrainer(AdaptingTrainer):
    """Fine-tunes a generator with differential privacy: training sees only noisy sums of real faces' features.

    Args:
        config: the run's configuration. If it sets no noise multiplier, the smallest one that meets the
            privacy budget is used.
        faces: the training images, and which person each one shows.
        device: where to compute.
        secret: the secret key from which the noise is derived; None if the run has already finished.

    Raises:
        PrivacyError: the privacy parameter δ is too large, it is unknown which person each image shows, or
            the configured noise is too weak for the privacy budget.
    """

    def __init__(
        self, config: TrainingConfig, faces: FaceSet, device: Device, *, secret: Secret | None
    ) -> None:
        check_recipe(config)
        privacy = config.privacy
        self._secret = secret
        self._records = records_of(faces, privacy.unit)
        check_delta(privacy.delta, records=len(self._records))
        least = single_release_noise(epsilon=privacy.epsilon, delta=privacy.delta)
        noise = privacy.noise_multiplier or least
        if noise < least:
            raise PrivacyError(
                f"privacy.noise_multiplier={noise:g} is too low for ε = {privacy.epsilon:g}",
                advice=f"omit the setting, or set it to at least {least:g}",
            )
        super().__init__(
            replace(config, privacy=replace(privacy, noise_multiplier=noise)), faces.images, device
        )

    def _weights(self) -> tuple[Tensor, int]:
        """Return each real image's weight in the sum of features, and the total of those weights.

        If the privacy guarantee is per image, each image has weight 1. If it is per person, a person's images
        share a weight of 1, so that everyone counts equally.
        """
        weights = torch.zeros(len(self._images), dtype=torch.float64)
        for images in self._records:
            weights[torch.from_numpy(images)] = 1 / len(images)
        return weights, len(self._records)

    def _release(self, sums: Tensor) -> Tensor:
        noise = require_secret(self._secret).noise(0, len(sums))
        return sums + noise * self.config.privacy.noise_multiplier * SENSITIVITY

    def privacy_facts(self) -> dict[str, object]:
        """Return the privacy settings and the privacy loss ε that the run incurs, for its provenance record."""
        privacy = self.config.privacy
        return {
            "privacy": f"feature moments with noise, per {privacy.unit}",
            "dp_unit": str(privacy.unit),
            "dp_records": len(self._records),
            "dp_epsilon": single_release_epsilon(
                noise_multiplier=privacy.noise_multiplier, delta=privacy.delta
            ),
            "dp_delta": privacy.delta,
            "dp_budget": privacy.epsilon,
            "dp_noise_multiplier": privacy.noise_multiplier,
            "dp_sensitivity": SENSITIVITY,
            "dp_accountant": ANALYTIC_ACCOUNTANT,
            DRAWS: PER_RECORD,
            NOT_COVERED: f"{PUBLIC_DATA}, {COUNTS}, and {PRIVATE_CHOICES}",
        }
