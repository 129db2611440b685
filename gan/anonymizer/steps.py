"""One training step of the probe, and one of the painter. All randomness of a step comes from the generator it is given."""

from __future__ import annotations

import copy
from collections.abc import Iterable
from typing import Final, cast

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional

from ...media.anonymization.face_crop import (
    ATTRIBUTES,
    CHEEKS,
    POSE,
    TONE,
    WINDOW,
    Crops,
    Floats,
    painter_inputs,
    scaled,
    to_planes,
    without_face,
)
from ...media.anonymization.painter import CODE
from ..model.ema import AveragedModel
from .augment import degrade
from .examples import Examples
from .networks import Critic, Encoder, Painter, Probe, window_mask

PROBE_BATCH: Final = 48
PROBE_BLIND: Final = 10
"""Crops of a batch that the probe sees without their face, so that it can guess the values in blind mode."""
BATCH: Final = 16
REBUILT: Final = 12
"""Faces of a batch that are painted from their own code; the others get a random one, as in use."""
CODE_NATS: Final = 20.0
"""What a code should carry. More gives odd faces from random codes, less gives everyone the same face."""
FITTED_FACES: Final = 2048
WEIGHTS: Final = {"pixels": 8.0, "features": 1.0, "critic": 0.25, "code": 0.002, "values": 0.15, "skin": 2.0}


def _tensor(array: Floats) -> Tensor:
    tensor = torch.from_numpy(array)
    return tensor.contiguous(memory_format=torch.channels_last) if tensor.ndim == 4 else tensor


def _degraded(crops: Crops, rng: np.random.Generator) -> Crops:
    return np.stack([degrade(crop, rng) for crop in crops])


def _painter_batch(
    examples: Examples, count: int, rng: np.random.Generator
) -> tuple[Tensor, Floats, dict[str, Tensor]]:
    """Sharp crops to aim for, their values, and the painter's inputs, which are made from degraded copies."""
    crops, values = examples.draw(count, rng, misalignment=0.5)
    given = painter_inputs(_degraded(crops, rng), values)
    return _tensor(to_planes(crops)), values, {name: _tensor(part) for name, part in given.items()}


def _step(optimizer: torch.optim.Optimizer, rate: float, progress: float) -> None:
    """The rate rises over the first hundredth of the run and falls to a twentieth over its second half."""
    optimizer.param_groups[0]["lr"] = rate * min(0.05 + 100 * progress, 1, 1.95 - 1.9 * progress)
    optimizer.step()
    optimizer.zero_grad()


def _adam(parameters: Iterable[nn.Parameter]) -> torch.optim.Optimizer:
    return torch.optim.Adam(parameters, betas=(0.5, 0.99), fused=True)


def _estimate_errors(estimates: Tensor, values: Floats) -> Tensor:
    """The loss (N, 10) of each of the probe's estimates; 0 where the value is unknown."""
    known, filled = torch.from_numpy(~np.isnan(values)), np.nan_to_num(values)
    errors = functional.smooth_l1_loss(estimates, torch.from_numpy(scaled(filled)), reduction="none")
    errors[:, ATTRIBUTES] = functional.binary_cross_entropy_with_logits(
        estimates[:, ATTRIBUTES], torch.from_numpy(filled[:, ATTRIBUTES]), reduction="none"
    )
    return errors * known


class ProbeTrainer:
    """Teaches the probe the steering values."""

    def __init__(self) -> None:
        self.probe = Probe().to(memory_format=torch.channels_last)
        self._optimizer = torch.optim.AdamW(self.probe.parameters(), weight_decay=0.1, fused=True)
        self.parts: dict[str, nn.Module | torch.optim.Optimizer] = {
            "probe": self.probe,
            "probe_optimizer": self._optimizer,
        }
        """What a checkpoint keeps."""

    def step(self, examples: Examples, rng: np.random.Generator, progress: float) -> dict[str, float]:
        """Learn from one batch, at `progress` from 0 to 1; returns the loss."""
        crops, values = examples.draw(PROBE_BATCH, rng, misalignment=1.0)
        crops = _degraded(crops, rng)
        crops[:PROBE_BLIND] = without_face(crops[:PROBE_BLIND])
        errors = _estimate_errors(self.probe(_tensor(to_planes(crops))), values)
        errors[PROBE_BLIND:, TONE] = 0  # measured, not estimated, where the face is visible
        loss = errors.sum(dim=1).mean()
        torch.autograd.backward(loss)
        _step(self._optimizer, 3e-3, progress)
        return {"probe": loss.item()}


class PainterTrainer:
    """Teaches the painter, with an encoder, a critic and a finished probe."""

    def __init__(self, probe: Probe) -> None:
        self._probe = probe
        self._painter, self._encoder, self._critic = Painter(), Encoder(), Critic()
        for network in (self._painter, self._encoder, self._critic):
            network.to(memory_format=torch.channels_last)
        self._learning = [*self._painter.parameters(), *self._encoder.parameters()]
        self._optimizer, self._critic_optimizer = _adam(self._learning), _adam(self._critic.parameters())
        self._mask = window_mask()
        self._average = AveragedModel(self._painter, half_life_images=6000, ramp=0.05)
        self.parts: dict[str, nn.Module | torch.optim.Optimizer] = {
            "painter": self._painter,
            "average": self._average.module,
            "encoder": self._encoder,
            "critic": self._critic,
            "optimizer": self._optimizer,
            "critic_optimizer": self._critic_optimizer,
        }
        """What a checkpoint keeps."""

    def step(self, examples: Examples, rng: np.random.Generator, done: int, steps: int) -> dict[str, float]:
        """Learn from one batch, after `done` of `steps` steps; returns the losses."""
        whole, values, given = _painter_batch(examples, BATCH, rng)
        real = whole[..., *WINDOW].contiguous(memory_format=torch.channels_last)
        fake, nats = self._paint(real, given, _tensor(rng.standard_normal((BATCH, CODE), dtype=np.float32)))
        scores, features = self._critic(torch.cat([real, fake]), given["values"].repeat(2, 1))
        margins = [score[:BATCH] - score[BATCH:] for score in scores]
        painted = whole.clone()
        painted[..., *WINDOW] = fake
        errors = _estimate_errors(self._probe(painted[REBUILT:]), values[REBUILT:])
        losses = {
            "pixels": functional.l1_loss(fake[:REBUILT], real[:REBUILT]) / self._mask.mean(),
            "features": torch.stack([_feature_distance(layer) for layer in features]).sum(),
            "critic": torch.stack([functional.softplus(margin).mean() for margin in margins]).mean(),
            "code": (nats - CODE_NATS) ** 2,
            "values": (errors[:, POSE].sum() + errors[:, ATTRIBUTES].sum()) / len(errors),
            "skin": (painted[..., *CHEEKS].mean(dim=(2, 3), keepdim=True) - given["skin"]).abs().mean(),
        }
        total = torch.stack([WEIGHTS[name] * loss for name, loss in losses.items()]).sum()
        torch.autograd.backward(total, inputs=self._learning, retain_graph=True)
        # The second term keeps the critic's scores, and with them its gradients, from growing without bound.
        fooled = [(functional.softplus(-margin) + 0.02 * margin**2).mean() for margin in margins]
        torch.autograd.backward(torch.stack(fooled).sum(), inputs=list(self._critic.parameters()))
        nn.utils.clip_grad_norm_(self._learning, 10.0, foreach=True)
        _step(self._optimizer, 8e-4, done / steps)
        _step(self._critic_optimizer, 6e-4, done / steps)
        self._average.update(self._painter, images_seen=(done + 1) * BATCH, batch=BATCH)
        return {name: loss.item() for name, loss in losses.items()}

    @torch.no_grad()
    def result(self, examples: Examples, rng: np.random.Generator) -> Painter:
        """The averaged painter, changed so that standard normal codes act like the codes of real faces.

        Those are only roughly standard normal, and codes outside their range give speckled faces. So one Gaussian, with a
        mean that is linear in the values, is fitted to them (Ghosh et al. 2020). No single face's code is kept.
        """
        batches = []
        for _ in range(0, min(FITTED_FACES, len(examples.crops)), 64):
            whole, _, given = _painter_batch(examples, 64, rng)
            codes = self._encode(whole[..., *WINDOW], given["skin"], self._painter.look(**given)[1])
            batches.append((functional.pad(given["values"], (0, 1), value=1), *codes))
        values, means, log_variances = map(torch.cat, zip(*batches, strict=True))
        centre = (values.T @ values + torch.eye(values.shape[1])).inverse() @ values.T @ means
        covariance = (means - values @ centre).T.cov() + log_variances.exp().mean(dim=0).diag()
        painter = cast("Painter", copy.deepcopy(self._average.module))
        painter.transform_codes(torch.linalg.cholesky(covariance), centre.T)
        return painter

    def _encode(self, real: Tensor, skin: Tensor, known: Tensor) -> tuple[Tensor, Tensor]:
        return cast("tuple[Tensor, Tensor]", self._encoder(2 * (real - skin) * self._mask, known.detach()))

    def _paint(self, real: Tensor, given: dict[str, Tensor], noise: Tensor) -> tuple[Tensor, Tensor]:
        """The windows with painted faces, and the mean information in the codes of the rebuilt ones."""
        features, known = self._painter.look(**given)
        mean, log_variance = self._encode(real[:REBUILT], given["skin"][:REBUILT], known[:REBUILT])
        code = torch.cat([mean + (log_variance / 2).exp() * noise[:REBUILT], noise[REBUILT:]])
        nats = (mean**2 + log_variance.exp() - 1 - log_variance).sum(dim=1).mean() / 2
        return real + self._mask * (self._painter.draw(features, known, given["skin"], code) - real), nats


def _feature_distance(features: Tensor) -> Tensor:
    """Between the real faces in the first half of a batch and their rebuilt copies in the second."""
    real = features[:REBUILT].detach()
    return functional.l1_loss(features[BATCH : BATCH + REBUILT], real) / real.abs().mean()
