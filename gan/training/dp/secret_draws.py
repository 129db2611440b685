"""Derive all that is secret about a step of DP-SGD: its sample, the sample's augmentation and the bits of its noise.

None of this depends on the networks, so threads derive it for the coming steps while the current one is computed.
"""

from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from facechain.gan.models.config import TrainingConfig
from facechain.gan.training.step import FLIPPED, Draws
from facechain.system.resources import usable_cores

from .secret_noise import UNIT_BITS, Secret, noise_words

THREADS_MAX: Final = 8
AHEAD_BYTES_MAX: Final = 512 * 2**20
"""The most memory for the noise of coming steps. One step is derived ahead even if it needs more."""


class SecretDraws:
    """Gives the secret draws of any step, and is fastest if the steps are asked for in order.

    Args:
        secret: the run's key.
        config: the run's settings.
        records: the indices of each record's images.
        rate: the probability with which a step samples a record.
        weights: the number of the discriminator's weights, each of which gets noise.
        device: where the steps are computed.
    """

    def __init__(
        self,
        secret: Secret,
        config: TrainingConfig,
        records: Sequence[NDArray[np.int64]],
        *,
        rate: float,
        weights: int,
        device: torch.device,
    ) -> None:
        self._secret, self._config, self._records, self._rate = secret, config, records, rate
        self._noise_words, self._is_for_gpu = noise_words(weights), device.type == "cuda"
        threads = min(THREADS_MAX, usable_cores() - 1) if self._is_for_gpu else 1
        self._steps_ahead = max(1, min(threads, AHEAD_BYTES_MAX // (8 * self._noise_words)))
        self._threads = ThreadPoolExecutor(self._steps_ahead, thread_name_prefix="noise")
        self._coming: dict[int, Future[Draws]] = {}

    def of_step(self, step: int) -> Draws:
        """Return the draws of a step, on the host. Each but `noise_words` has one row for every sampled record."""
        self._coming = {
            number: self._coming.get(number) or self._threads.submit(self._derive, number)
            for number in range(step, step + self._steps_ahead + 1)
        }
        return self._coming.pop(step).result()

    def _derive(self, step: int) -> Draws:
        members = self._secret.sample(step, records=len(self._records), rate=self._rate)

        def words(purpose: str) -> NDArray[np.uint64]:
            # Every record has its own word, so its value does not depend on who else is in the sample.
            return self._secret.words(purpose, step, len(self._records))[members]

        def uniform(purpose: str) -> Tensor:
            return torch.from_numpy((words(purpose) >> np.uint64(64 - UNIT_BITS)) * 2.0**-UNIT_BITS)

        sampled = (self._records[member] for member in members)
        rows = [images[word % len(images)] for images, word in zip(sampled, words("image"), strict=True)]
        low = self._config.loss.real_label_low
        noise = torch.empty(self._noise_words, dtype=torch.int64, pin_memory=self._is_for_gpu)
        self._secret.fill("noise", step, noise.numpy())
        draws = {
            "rows": torch.from_numpy(np.array(rows, dtype=np.int64)),
            "flips": uniform("flip") < FLIPPED,
            "real_labels": (low + (1.0 - low) * uniform("label")).float(),
            "noise_words": noise,
        }
        if self._config.shift:
            shares = torch.stack([uniform("shift-row"), uniform("shift-column")], dim=1)
            draws["real_moves"] = (shares * (2 * self._config.shift + 1)).long()
        return draws
