"""The three stages of the anonymizer's training, one step at a time: probe, painter and enlarger.

All randomness of a step comes from the generator that it is given.
"""

from __future__ import annotations

from typing import Final, cast

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional

from ...media.anonymization.blending import DETAILED_FADE, FADE, SKIN_OFFSET
from ...media.anonymization.face_crop import (
    AGE,
    ATTRIBUTES,
    BINARY,
    DETAIL,
    MALE,
    POSE,
    VALUES,
    Floats,
    scaled,
)
from ...media.anonymization.model_v2 import CODE
from ..model.ema import AveragedModel
from .batches import Chances, FaceBatch, draw_faces, draw_for_probe
from .muon_optimizer import Muon, is_hidden_kernel
from .networks import Critic, Encoder, Enlarger, Painter, Probe
from .training_data import Examples

Parts = dict[str, nn.Module | torch.optim.Optimizer]
"""What a checkpoint keeps of a stage, by name."""

PROBE_BATCH: Final = 64
PROBE_BLIND: Final = 6
"""Faces of a batch that are erased, so that the probe learns to guess the values in blind mode."""
BATCH: Final = 24
ENLARGER_BATCH: Final = 6
REBUILT: Final = 4
"""Faces of the enlarger's batch that are painted from their own code. The others get a random one, as in use."""
ENLARGER_RATES: Final = (2.5e-4, 8e-4, 6e-4)
"""Learning rates of painter, enlarger and critic in the last stage."""
CODE_NATS: Final = 55.0
"""Information that a code should carry. More gives odd faces from random codes, and less gives blurred, similar faces."""
PAINTER_WEIGHTS: Final = {"pixels": 4.0, "edges": 6.0, "features": 1.0, "code": 0.0004, "rim": 0.4}
ENLARGER_WEIGHTS: Final = {
    "pixels": 4.0,
    "features": 1.0,
    "critic": 0.4,
    "values": 0.05,
    "rim": 0.2,
    "grid": 3.0,
}

_ESTIMATE_WEIGHTS: Final = torch.ones(len(VALUES)).index_fill_(0, torch.tensor([MALE, AGE]), 2)
_FADE, _DETAILED_FADE = map(torch.from_numpy, (FADE, DETAILED_FADE))
_Y, _X = torch.meshgrid(torch.arange(48.0), torch.arange(40.0), indexing="ij")
_FOCUS: Final = 0.35 + 1.65 * torch.exp(-((((_X - 20.5) / 14) ** 2 + ((_Y - 24) / 16) ** 2) ** 2))
"""Weight of each pixel in the painter's losses: high from the brows to the mouth, and low for hair and background."""
_RIM: Final = (1.35 - _FOCUS).clamp(min=0) * (_FADE > 0)
"""Cost of each pixel's opacity. Without it, the painter invents hair and background that do not match the photograph."""


class _Optimizers:
    """Muon for the hidden kernels of some networks, and Adam for their other parameters."""

    def __init__(self, *networks: nn.Module, muon: float, adam: float, decay: float = 0.02) -> None:
        self.parameters = [
            item
            for network in networks
            for item in network.to(memory_format=torch.channels_last).parameters()
        ]
        others = [item for item in self.parameters if not is_hidden_kernel(item)]
        self._rates: dict[torch.optim.Optimizer, float] = {
            Muon(filter(is_hidden_kernel, self.parameters), decay=decay): muon,
            torch.optim.AdamW(others, betas=(0.9, 0.99), weight_decay=decay, fused=True): adam,
        }

    def parts(self, name: str) -> Parts:
        return dict(zip((f"{name}_muon", f"{name}_adam"), self._rates, strict=True))

    def step(self, loss: Tensor, progress: float) -> None:
        torch.autograd.backward(loss, inputs=self.parameters)
        nn.utils.clip_grad_norm_(self.parameters, 5.0, foreach=True)
        for optimizer, rate in self._rates.items():
            _step(optimizer, rate, progress)


def _step(optimizer: torch.optim.Optimizer, rate: float, progress: float) -> None:
    """The learning rate rises over the first fiftieth of a stage, and falls to a twentieth over its last 60%."""
    optimizer.param_groups[0]["lr"] = rate * min(0.05 + 50 * progress, 1, 0.05 + (1 - progress) / 0.63)
    optimizer.step()
    optimizer.zero_grad()


def _weighted(losses: dict[str, Tensor], weights: dict[str, float]) -> Tensor:
    return torch.stack([weight * losses[name] for name, weight in weights.items()]).sum()


def _figures(losses: dict[str, Tensor]) -> dict[str, float]:
    return {name: loss.item() for name, loss in losses.items()}


def _normal(count: int, rng: np.random.Generator) -> Tensor:
    return torch.from_numpy(rng.standard_normal((count, CODE), dtype=np.float32))


def _estimate_errors(estimates: Tensor, values: Floats) -> Tensor:
    """Return the loss (N, 10) of each of the probe's estimates, which is 0 where the value is unknown."""
    known, filled = torch.from_numpy(~np.isnan(values)), np.nan_to_num(values)
    errors = functional.smooth_l1_loss(
        estimates, torch.from_numpy(scaled(filled)), reduction="none", beta=0.5
    )
    errors[:, BINARY] = functional.binary_cross_entropy_with_logits(
        estimates[:, BINARY], torch.from_numpy(filled[:, BINARY]), reduction="none"
    )
    return errors * known


def _feature_distance(fake: list[Tensor], real: list[Tensor]) -> Tensor:
    pairs = zip(fake, (layer.detach() for layer in real), strict=True)
    return torch.stack([functional.l1_loss(one, two) / (two.abs().mean() + 1e-6) for one, two in pairs]).sum()


def _grid_pattern(faces: Tensor) -> Tensor:
    """Measure the checkerboard that enlarging leaves: the roughness of the mean of neighbouring tiles of 6 x 6 pixels."""
    tiles = functional.pixel_shuffle(functional.avg_pool2d(functional.pixel_unshuffle(faces, 6), 4), 6)
    tiles = tiles.reshape(*tiles.shape[:2], -1, 6, tiles.shape[3] // 6, 6)
    return tiles.diff(n=2, dim=3).abs().mean() + tiles.diff(n=2, dim=5).abs().mean()


def _as_seen(faces: Tensor, skin: Tensor) -> Tensor:
    """Convert relative colours to the probe's input, at one exposure for all faces so that dark ones count as much."""
    return ((faces + 1) * (150 * skin / skin.mean(dim=1, keepdim=True)) - SKIN_OFFSET) / 127.5 - 1


class ProbeTrainer:
    """Teaches the probe to estimate the steering values."""

    def __init__(self) -> None:
        self.probe = Probe()
        self._optimizers = _Optimizers(self.probe, muon=0.02, adam=3e-3, decay=0.08)
        self.parts: Parts = {"probe": self.probe, **self._optimizers.parts("probe")}

    def step(
        self, examples: Examples, chances: Chances, rng: np.random.Generator, done: int, steps: int
    ) -> dict[str, float]:
        faces, values = draw_for_probe(examples, chances, PROBE_BATCH, rng, blind=PROBE_BLIND)
        loss = (_estimate_errors(self.probe(faces), values) @ _ESTIMATE_WEIGHTS).mean()
        self._optimizers.step(loss, done / steps)
        return {"probe": loss.item()}


class PainterTrainer:
    """Teaches the painter to rebuild real faces from their codes, as judged by pixels, edges and a finished probe."""

    def __init__(self, probe: Probe) -> None:
        self._probe = probe
        self.painter, self._encoder = Painter(), Encoder()
        self._optimizers = _Optimizers(self.painter, self._encoder, muon=0.008, adam=8e-4)
        self.parts: Parts = {
            "painter": self.painter,
            "encoder": self._encoder,
            **self._optimizers.parts("painter"),
        }

    def encode(self, batch: FaceBatch) -> tuple[Tensor, Tensor]:
        """Return the mean and the log variance of the faces' codes."""
        return cast("tuple[Tensor, Tensor]", self._encoder(batch.real * _FADE, batch.conditions))

    def step(
        self, examples: Examples, chances: Chances, rng: np.random.Generator, done: int, steps: int
    ) -> dict[str, float]:
        batch = draw_faces(examples, chances, BATCH, rng)
        mean, log_variance = self.encode(batch)
        code = mean + (log_variance / 2).exp() * _normal(BATCH, rng)
        colours, opacity, _ = self.painter(batch.conditions, code)
        error = batch.blended(colours, opacity) - batch.real
        nats = (mean**2 + log_variance.exp() - 1 - log_variance).sum(dim=1).mean() / 2
        focused = error * _FOCUS
        fake, real = (
            _as_seen(faces, batch.skin) for faces in (batch.real + error * _FOCUS.clamp(max=1), batch.real)
        )
        losses = {
            "pixels": focused.abs().mean(),
            "edges": (focused.diff(dim=2).abs().mean() + focused.diff(dim=3).abs().mean()) / 2,
            "features": _feature_distance(self._probe.features(fake), self._probe.features(real)),
            "code": functional.smooth_l1_loss(nats, torch.tensor(CODE_NATS), beta=20) * 40,
            "rim": (opacity * _RIM).mean(),
        }
        self._optimizers.step(_weighted(losses, PAINTER_WEIGHTS), done / steps)
        return _figures(losses | {"code": nats})


class EnlargerTrainer:
    """Teaches the enlarger to make sharp faces that fool a critic, and goes on training a copy of the painter with it."""

    def __init__(self, painting: PainterTrainer, probe: Probe) -> None:
        self._painting, self._probe = painting, probe
        self._generator, self._critic = nn.ModuleList([Painter(), Enlarger()]), Critic()
        networks = [net.to(memory_format=torch.channels_last) for net in (*self._generator, self._critic)]
        self._optimizers = [
            torch.optim.Adam(net.parameters(), betas=(0.5, 0.99), fused=True) for net in networks
        ]
        self._average = AveragedModel(self._generator, half_life_images=1500, ramp=0.05)
        self.parts: Parts = {
            "generator": self._generator,
            "average": self._average.module,
            "critic": self._critic,
            **{f"gan_adam_{number}": optimizer for number, optimizer in enumerate(self._optimizers)},
        }

    def networks(self, *, has_started: bool) -> tuple[Painter, Enlarger]:
        """Return the painter and the enlarger to export, with the average of their recent weights."""
        painter, enlarger = cast("tuple[Painter, Enlarger]", self._average.module)
        return painter if has_started else self._painting.painter, enlarger

    def step(
        self, examples: Examples, chances: Chances, rng: np.random.Generator, done: int, steps: int
    ) -> dict[str, float]:
        painter, enlarger = self._generator
        if not done:
            painter.load_state_dict(self._painting.painter.state_dict())
        batch = draw_faces(examples, chances, ENLARGER_BATCH, rng)
        with torch.no_grad():
            mean, log_variance = self._painting.encode(batch)
            noise = _normal(ENLARGER_BATCH, rng)
            code = torch.cat([(mean + (log_variance / 2).exp() * noise)[:REBUILT], 0.85 * noise[REBUILT:]])
        real = batch.detailed(examples)
        weight = functional.interpolate(batch.counted, scale_factor=DETAIL, mode="bilinear") * _DETAILED_FADE
        colours, opacity, features = painter(batch.conditions, code)
        fake = real.lerp(enlarger(batch.background, colours, opacity, features), weight)
        (real_scores, real_layers), (fake_scores, fake_layers) = (
            self._critic(faces, batch.conditions) for faces in (real, fake)
        )
        margins = [one - two for one, two in zip(real_scores, fake_scores, strict=True)]
        small = functional.avg_pool2d(fake, DETAIL)
        errors = _estimate_errors(self._probe(_as_seen(small, batch.skin)[REBUILT:]), batch.values[REBUILT:])
        losses = {
            "pixels": ((small - batch.real)[:REBUILT] * _FOCUS).abs().mean(),
            "features": _feature_distance(
                *([item[:REBUILT] for item in side] for side in (fake_layers, real_layers))
            ),
            "critic": torch.stack([functional.softplus(margin).mean() for margin in margins]).mean(),
            "values": (errors[:, POSE].sum() + errors[:, ATTRIBUTES].sum()) / len(errors),
            "grid": _grid_pattern(fake),
            "rim": (opacity * _RIM).mean(),
        }
        torch.autograd.backward(
            _weighted(losses, ENLARGER_WEIGHTS), inputs=list(self._generator.parameters()), retain_graph=True
        )
        # The second term keeps the critic's scores, and with them its gradients, from growing without bound.
        fooled = [(functional.softplus(-margin) + 0.02 * margin**2).mean() for margin in margins]
        torch.autograd.backward(torch.stack(fooled).sum(), inputs=list(self._critic.parameters()))
        for optimizer, rate in zip(self._optimizers, ENLARGER_RATES, strict=True):
            _step(optimizer, rate, done / steps)
        self._average.update(self._generator, images_seen=(done + 1) * ENLARGER_BATCH, batch=ENLARGER_BATCH)
        return _figures(losses)
