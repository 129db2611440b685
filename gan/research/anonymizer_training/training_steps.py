"""Implements one training step for each of the three networks of the face anonymizer.

The networks are trained in three stages, in this order:

- The probe estimates ten "steering values" of a face, such as its pose, skin colour and age.
- The painter draws a small face from those values and a "code", the latent vector of a variational
  autoencoder.
- The enlarger turns that face into a larger, sharp one. The whole autoencoder is trained further with it, on
  a perceptual loss and against a critic (a GAN discriminator). Nearly all faces of this stage are
  reconstructions: at the budget of a CPU, a GAN on random vectors alone gives distorted faces.

The module `losses` defines the losses. All randomness of a step comes from the random number generator that it is given.
"""

from typing import Final, cast

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor, nn
from torch.nn import functional

from facechain.gan.models.ema import AveragedModel
from facechain.gan.models.face_embedding import FaceEmbedding
from facechain.gan.models.losses import (
    discriminator_margin_loss,
    feature_distances,
    generator_margin_loss,
    grid_pattern,
    weighted_sum,
)
from facechain.gan.models.perceptual_discriminator import FeatureCritic
from facechain.gan.training.muon_optimizer import GAN_MOMENTUM, MuonAndAdam
from facechain.media.anonymization.background_fill import DETAILED_FADE
from facechain.media.faces.crop_geometry_and_attributes import (
    AGE,
    DETAIL,
    MALE,
    VALUES,
    YAW,
)

from .batches import Chances, FaceBatch, draw_faces, draw_for_probe
from .latent_prior import random_codes
from .losses import (
    EDGE,
    FOCUS,
    RIM,
    SEAM,
    as_seen,
    estimate_errors,
    identity_distance,
    information,
    with_edges,
)
from .networks import (
    Critic,
    Encoder,
    Enlarger,
    Painter,
    Probe,
    face_box,
    with_margin,
)
from .training_data import Examples

Parts = dict[str, nn.Module | torch.optim.Optimizer]
"""The networks and optimizers of one training stage, by the names under which a checkpoint saves them."""

PROBE_BATCH: Final = 64
PROBE_BLIND: Final = 6
"""Number of faces per batch that are erased, so that the probe learns to guess from their surroundings alone."""
BATCH: Final = 24
ENLARGER_BATCH: Final = 10
REBUILT: Final = 8
"""Number of faces in each of the enlarger's batches that are reconstructions of real faces.

The others show a stranger's face in the surroundings, as an anonymised photograph does.
"""
CUT_OFF_SHARE: Final = 0.4
"""Share of the last stage's faces that are painted with no surroundings beyond the edge of their photograph."""
RIM_STEPS: Final = 2000
"""The last stage of training begins with up to this many cheap steps, which train only the edge of the face."""
CODE_NATS: Final = 55.0
"""Target for how much information a face's latent vector carries: its KL divergence from the prior, in nats.

With more, random vectors give odd faces. With less, faces are blurred and similar to each other.
"""
PAINTER_WEIGHTS: Final = {"pixels": 4.0, "edges": 6.0, "features": 1.0, "code": 0.0004, "rim": 0.4}
ENLARGER_WEIGHTS: Final = {
    "pixels": 16.0,
    "features": 1.5,
    "critic": 0.09,
    "code": 0.0005,
    "small": 2.0,
    "identity": 0.7,
    "seam": 2.0,
    "edge": 5.0,
    "grid": 3.0,
}
_ESTIMATE_WEIGHTS: Final = torch.ones(len(VALUES)).index_fill_(0, torch.tensor([MALE, AGE]), 2)
LAYER_WEIGHTS: Final = (0.5, 0.5, 0.5, 0.5, 1.0, 1.5, 2.0, 1.5)
"""The last stage's perceptual loss weighs four layers of the critic, and then any four of the ImageNet network."""
_DETAILED_FADE: Final = torch.from_numpy(DETAILED_FADE)


def _rate_share(progress: float) -> float:
    """Return the factor for the learning rates after the fraction `progress` of a training stage.

    The rates rise over the first 2% of the stage, and fall to a twentieth over the last 60%.
    """
    return min(0.05 + 50 * progress, 1, 0.05 + (1 - progress) / 0.63)


def _figures(losses: dict[str, Tensor]) -> dict[str, float]:
    return {name: loss.item() for name, loss in losses.items()}


def _strangers(conditions: Tensor, codes: Tensor, split: int) -> Tensor:
    """For each face from `split` on, return the latent vector of the face before `split` that is turned most alike."""
    yaw = conditions[:, YAW]
    return codes[(yaw[split:, None] - yaw[:split]).abs().argmin(dim=1)]


def _rim_steps(steps: int) -> int:
    return min(RIM_STEPS, steps // 4)


class ProbeTrainer:
    """Trains the probe, the network that estimates a face's pose, skin colour, age and similar attributes."""

    def __init__(self) -> None:
        self.probe = Probe()
        self._optimizers = MuonAndAdam(self.probe, muon=0.02, adam=3e-3, decay=0.08)
        self.parts: Parts = {"probe": self.probe, **self._optimizers.parts("probe")}

    def step(
        self, examples: Examples, chances: Chances, rng: np.random.Generator, done: int, steps: int
    ) -> dict[str, float]:
        faces, values = draw_for_probe(examples, chances, PROBE_BATCH, rng, blind=PROBE_BLIND)
        loss = (estimate_errors(self.probe(faces), values) @ _ESTIMATE_WEIGHTS).mean()
        self._optimizers.backward(loss)
        self._optimizers.step(_rate_share(done / steps))
        return {"probe": loss.item()}


class PainterTrainer:
    """Trains the painter, the network that draws faces, as the decoder of a variational autoencoder.

    A reconstruction is compared with the real face by its pixels, its edges and its features in `probe`, the
    already trained network that estimates face attributes.
    """

    def __init__(self, probe: Probe) -> None:
        self._probe = probe
        self.painter, self.encoder = Painter(), Encoder()
        self._optimizers = MuonAndAdam(self.painter, self.encoder, muon=0.008, adam=8e-4)
        self.parts: Parts = {
            "painter": self.painter,
            "encoder": self.encoder,
            **self._optimizers.parts("painter"),
        }

    def encode(self, batch: FaceBatch) -> tuple[Tensor, Tensor]:
        """Encode the batch's real faces, and return the mean and log variance of each face's latent vector."""
        return cast("tuple[Tensor, Tensor]", self.encoder(batch.real, batch.conditions))

    def step(
        self, examples: Examples, chances: Chances, rng: np.random.Generator, done: int, steps: int
    ) -> dict[str, float]:
        batch = draw_faces(examples, chances, BATCH, rng)
        mean, log_variance = self.encode(batch)
        code = mean + (log_variance / 2).exp() * random_codes(BATCH, rng)
        colours, opacity, _ = self.painter(batch.conditions, code)
        error = batch.blended(colours, opacity) - batch.real
        nats = information(mean, log_variance)
        focused = error * FOCUS
        fake, real = (
            as_seen(faces, batch.skin) for faces in (batch.real + error * FOCUS.clamp(max=1), batch.real)
        )
        losses = {
            "pixels": focused.abs().mean(),
            "edges": (focused.diff(dim=2).abs().mean() + focused.diff(dim=3).abs().mean()) / 2,
            "features": feature_distances(self._probe.features(fake), self._probe.features(real)).sum(),
            "code": functional.smooth_l1_loss(nats, torch.tensor(CODE_NATS), beta=20) * 40,
            "rim": (opacity * RIM).mean(),
        }
        self._optimizers.backward(weighted_sum(losses, PAINTER_WEIGHTS))
        self._optimizers.step(_rate_share(done / steps))
        return _figures(losses | {"code": nats})


class EnlargerTrainer:
    """Trains the enlarger, the network that makes painted faces larger and sharper, against a GAN discriminator.

    The painter, which draws the small faces, and its encoder are trained further along with it.
    """

    def __init__(self, painting: PainterTrainer, *, perceptual: bool) -> None:
        self._painting, self._enlarger = painting, Enlarger()
        self._generator = nn.ModuleList([painting.painter, self._enlarger])
        self._critics = nn.ModuleList([Critic(), *([FeatureCritic()] if perceptual else [])])
        self._recognizer = FaceEmbedding() if perceptual else None
        self._generator_optimizers = MuonAndAdam(
            self._generator, painting.encoder, muon=0.004, adam=3e-4, momentum=GAN_MOMENTUM
        )
        self._critic_optimizers = MuonAndAdam(self._critics, muon=0.005, adam=6e-4, momentum=GAN_MOMENTUM)
        self._rim_optimizers = MuonAndAdam(self._enlarger.rim, muon=0.01, adam=2e-3)
        self._average = AveragedModel(self._generator, half_life_images=3000, ramp=0.05)
        self.parts: Parts = {
            "enlarger": self._enlarger,
            "average": self._average.module,
            "critics": self._critics,
            **self._rim_optimizers.parts("rim"),
            **self._generator_optimizers.parts("generator"),
            **self._critic_optimizers.parts("critics"),
        }

    def networks(self, done: int, steps: int) -> tuple[Painter, Enlarger]:
        """Return the networks to export after `done` of this stage's `steps`: their moving averages, once these exist."""
        painter, enlarger = cast(
            "tuple[Painter, Enlarger]", self._average.module if done > _rim_steps(steps) else self._generator
        )
        return painter, enlarger

    def _rim_step(self, batch: FaceBatch, progress: float) -> dict[str, float]:
        """Do one training step that makes a painted face's edge match the real hair, jaw and background.

        It uses a pixel loss and no discriminator. Half of the faces are strangers to their surroundings.
        """
        with torch.no_grad():
            codes, _ = self._painting.encode(batch)
            codes[BATCH // 2 :] = _strangers(batch.conditions, codes, BATCH // 2)
            colours, opacity, features = self._painting.painter(batch.conditions, codes)
        painted, _ = self._enlarger.joined(batch.context, colours, opacity, features)
        joined = batch.real.lerp(painted, batch.counted)
        error = joined - batch.blended(colours, opacity).lerp(batch.real, SEAM)
        loss = with_edges(error)
        self._rim_optimizers.backward(loss)
        self._rim_optimizers.step(_rate_share(progress))
        return {"rim": loss.item(), "seam": ((joined - batch.real) * SEAM).abs().mean().item()}

    def _paint(self, batch: FaceBatch, rng: np.random.Generator) -> tuple[Tensor, Tensor, Tensor]:
        """Return the batch's enlarged and small faces, and the information in the latent vectors of the rebuilt ones.

        The strangers train only the enlarger. With no real face to resemble, they would distort the painter.
        """
        painter, conditions = self._painting.painter, batch.conditions
        mean, log_variance = (part[:REBUILT] for part in self._painting.encode(batch))
        rebuilt = painter(conditions[:REBUILT], mean + (log_variance / 2).exp() * random_codes(REBUILT, rng))
        with torch.no_grad():
            strangers = painter(conditions[REBUILT:], _strangers(conditions, mean, REBUILT))
        painted = map(torch.cat, zip(rebuilt, strangers, strict=True))
        enlarged, small = self._enlarger(batch.context, *painted)
        return enlarged, small, information(mean, log_variance)

    def _judge(
        self, images: Tensor, batch: FaceBatch, shift: NDArray[np.int64]
    ) -> tuple[list[Tensor], list[Tensor]]:
        """Return the scores and the feature maps of all discriminators, for faces with their surroundings.

        The discriminator on ImageNet features sees the images with `shift` pixels cut from their four sides.
        Without that, the generator learns patterns that fool it only at one position.
        """
        images = images * functional.interpolate(batch.shown, scale_factor=DETAIL, mode="bilinear")
        scores, layers = self._critics[0](face_box(images, DETAIL), batch.conditions)
        for critic in self._critics[1:]:
            top, bottom, left, right = shift
            more = critic(as_seen(images[:, :, 24 + top : -1 - bottom, 6 + left : -7 - right], batch.skin))
            scores, layers = scores + more[0], layers + more[1]
        return scores, layers

    def step(
        self, examples: Examples, chances: Chances, rng: np.random.Generator, done: int, steps: int
    ) -> dict[str, float]:
        if done < (rim_steps := _rim_steps(steps)):
            return self._rim_step(draw_faces(examples, chances, BATCH, rng), done / rim_steps)
        done, steps = done - rim_steps, steps - rim_steps
        batch = draw_faces(examples, chances, ENLARGER_BATCH, rng, cut_off_share=CUT_OFF_SHARE)
        (painted, small, nats), real = self._paint(batch, rng), batch.detailed(examples)
        weight = functional.interpolate(batch.counted, scale_factor=DETAIL, mode="bilinear") * _DETAILED_FADE
        change = weight * (painted - face_box(real, DETAIL))
        fake, shift = real + with_margin(change, DETAIL), rng.integers(0, 9, 4)
        (real_scores, real_layers), (fake_scores, fake_layers) = (
            self._judge(images, batch, shift) for images in (real, fake)
        )
        margins = [one - two for one, two in zip(real_scores, fake_scores, strict=True)]
        distances = feature_distances(
            *([item[:REBUILT] for item in side] for side in (fake_layers, real_layers))
        )
        error = functional.avg_pool2d(change, DETAIL).abs()
        losses = {
            "pixels": (error[:REBUILT] * FOCUS).mean(),
            "features": distances @ torch.tensor(LAYER_WEIGHTS[: len(distances)]),
            "critic": generator_margin_loss(margins),
            "code": nats,
            "small": with_edges(((small - batch.real) * batch.counted)[:REBUILT]),
            "seam": (error[REBUILT:] * SEAM).mean(),
            "edge": (error * EDGE).mean(),
            "grid": grid_pattern(face_box(fake, DETAIL), 2 * DETAIL),
        }
        if self._recognizer is not None:
            rebuilt, original = (as_seen(images[:REBUILT], batch.skin[:REBUILT]) for images in (fake, real))
            losses["identity"] = identity_distance(self._recognizer, rebuilt, original, shift)
        self._generator_optimizers.backward(weighted_sum(losses, ENLARGER_WEIGHTS), retain_graph=True)
        self._critic_optimizers.backward(discriminator_margin_loss(margins))
        self._generator_optimizers.step(_rate_share(done / steps))
        self._critic_optimizers.step(_rate_share(done / steps))
        self._average.update(self._generator, images_seen=(done + 1) * ENLARGER_BATCH, batch=ENLARGER_BATCH)
        return _figures(losses)
