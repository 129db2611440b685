"""One training step of a portrait generator.

Three quarters of a batch are training faces, which the generator redraws from their codes. They are compared with the
photographs by their pixels and by their features in an ImageNet network. The others are new people in new scenes. A
discriminator judges both kinds. dlib's recogniser must find in an image the person that its code asks for, whatever the
scene is, which keeps the person out of the scene and different people apart.

A run from random weights begins with the pixels alone, at about half the cost.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, cast

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor, nn
from torch.nn import functional

from ...media.anonymization.crop_geometry_and_attributes import Floats
from ..data.datasets import HALF_RANGE, Pixels
from ..device import Device
from ..errors import ConfigError
from ..model.checkpoints import state_tensors
from ..model.config import TrainingConfig
from ..model.face_embedding import FaceEmbedding
from ..model.losses import feature_distances, fooling_loss, grid_pattern, judging_loss, weighted_sum
from ..model.portrait_code import COLUMNS, REQUESTED, SIDE
from ..model.portrait_networks import PortraitDiscriminator
from ..model.schedule import settings_at
from ..training.distributed import ALONE, ProcessGroup
from ..training.muon_optimizer import MuonAndAdam
from ..training.starting_weights import StartingWeights
from ..training.step import Trainer, derive
from .codes import FaceCodes
from .views import random_view

NEW_EVERY: Final = 4
"""One in this many images of a batch shows a new person."""
SKETCH_IMAGES: Final = 4_800
"""A run from random weights learns from pixels alone for this many images, but for at most a quarter of its length."""
SKETCH_RATE: Final = 2.5
"""The factor by which the generator's learning rate is higher meanwhile."""
WARM_STEPS: Final = 40
"""The learning rates rise over this many steps. So does the weight of a new discriminator's judgement, afterwards."""
MUON_RATE: Final = 10.0
"""Muon's learning rate as a multiple of Adam's."""
JUDGED_SIDE_MIN: Final = 76
"""The smallest part of an image that the discriminator sees, in pixels a side."""
RECOGNIZED_SIDE_MIN: Final = 112
"""The same for the recogniser, which needs the whole face."""
WEIGHTS: Final = {"pixels": 3.0, "features": 0.5, "shared": 1.6, "identity": 1.0, "critic": 0.25, "grid": 2.0}
RARE_POWER: Final = -0.4
"""A face is drawn in proportion to this power of the size of its group by age, sex and glasses."""
_DOWN, _ACROSS = torch.meshgrid(*[(torch.arange(SIDE) + 0.5) / SIDE] * 2, indexing="ij")
_FOCUS: Final = 0.5 + 1.5 * torch.exp(-((((_DOWN - 0.52) / 0.36) ** 2 + ((_ACROSS - 0.5) / 0.3) ** 2) ** 2))
"""The weight of each pixel's error. It is high from the brows to the mouth, which a code describes best."""


class PortraitTrainer(Trainer):
    """Trains a portrait generator on `images`, whose codes are `faces`. The other arguments are those of `Trainer`.

    Raises:
        ConfigError: the batch cannot be divided, or `compiled` is set.
        MissingPackageError: one of the two pretrained networks is not installed.
    """

    def __init__(
        self,
        config: TrainingConfig,
        images: Pixels,
        device: Device,
        *,
        faces: FaceCodes,
        group: ProcessGroup = ALONE,
        compiled: bool = False,
    ) -> None:
        if compiled:
            raise ConfigError("a portrait generator cannot be compiled", hint="leave --compile out")
        if config.batch % (NEW_EVERY * group.size):
            raise ConfigError(
                f"a batch of {config.batch} portraits cannot be divided",
                hint=f"use a multiple of {NEW_EVERY * group.size}, as in --set batch={4 * NEW_EVERY * group.size}",
            )
        self._optimizers: list[MuonAndAdam] = []
        super().__init__(config, images, device, group=group)
        self._faces, self._chances = faces, _chances(faces.codes)
        self._has_new_judge = True
        self._recognizer = FaceEmbedding().to(device.torch_device)
        self._sketch_steps = (
            0 if config.start_sha256 else min(SKETCH_IMAGES // config.batch, config.steps // 4)
        )

    def start_from(self, start: StartingWeights | None) -> None:
        super().start_from(start)
        self._has_new_judge = start is None or start.state is None

    def _make_adam(self, module: nn.Module) -> torch.optim.Adam:
        """Make the optimisers of one network. Adam is the part that the base class saves, and `state` adds Muon."""
        rate, momentum = self._settings.learning_rate, self.config.optimizer.beta1
        self._optimizers.append(MuonAndAdam(module, muon=MUON_RATE * rate, adam=rate, momentum=momentum))
        return self._optimizers[-1].adam

    def run_step(self) -> None:
        """Update the generator and, after the first stage, the discriminator."""
        config, (drawing, judging) = self.config, self._optimizers
        rng = np.random.default_rng([derive(config.seed, "step", self.step), self.group.rank])
        share = settings_at(config, self.images_seen).learning_rate / config.optimizer.learning_rate
        count, judged_steps = config.batch // self.group.size, self.step - self._sketch_steps
        if judged_steps < 0:
            real, codes = self._draw_faces(count, rng)
            with self.device.autocast():
                fake = self.generator(self._tensor(codes))
            loss = WEIGHTS["pixels"] * _pixel_loss(*(self._evenly_lit(side, codes) for side in (fake, real)))
            drawing.backward(loss, group=self.group)
            share *= SKETCH_RATE
        else:
            losses, margins = self._losses(count, rng)
            trust = min(1.0, max(0.0, judged_steps / WARM_STEPS - 1)) if self._has_new_judge else 1.0
            loss = weighted_sum(losses, WEIGHTS | {"critic": trust * WEIGHTS["critic"]})
            drawing.backward(loss, retain_graph=True, group=self.group)
            judging.backward(judged := judging_loss(margins), group=self.group)
            judging.step(share * min(1.0, (judged_steps + 1) / WARM_STEPS))
            self._sums["d_loss"] += judged.detach()
        learns = self.images_seen >= config.discriminator_lead_images
        drawing.step(
            learns * share * config.optimizer.generator_share * min(1.0, (self.step + 1) / WARM_STEPS)
        )
        self._sums["g_loss"] += loss.detach()
        self._end_step()

    def _losses(self, count: int, rng: np.random.Generator) -> tuple[dict[str, Tensor], list[Tensor]]:
        """Return the generator's losses on `count` images, and by how much each head prefers the photographs."""
        new = count // NEW_EVERY
        real, codes = self._draw_faces(count - new, rng)
        strangers = codes[:new].copy()
        strangers[:, : REQUESTED.start] = rng.standard_normal((new, REQUESTED.start))
        codes = np.concatenate([codes, strangers])
        view, face = (random_view(rng, smallest=side) for side in (JUDGED_SIDE_MIN, RECOGNIZED_SIDE_MIN))
        judge = cast("PortraitDiscriminator", self.discriminator).judge
        with self.device.autocast():
            drawn = self.generator(self._tensor(codes))
            fake, real = self._evenly_lit(drawn, codes), self._evenly_lit(real, codes[:-new])
            (fake_scores, fake_layers), (real_scores, real_layers) = (
                judge(view.of(fake)),
                judge(view.of(real)),
            )
            recognized = slice(-new - (new + 1) // 2, None)
            embeddings = self._recognizer(face.of(drawn[recognized])).float()
        margins = [
            torch.cat([one, one[:new]]) - two for one, two in zip(real_scores, fake_scores, strict=True)
        ]
        self._sums["d_real"] += sum(scores.detach().mean() for scores in real_scores)
        self._sums["d_fake"] += sum(scores.detach().mean() for scores in fake_scores)
        focus = view.of(_FOCUS[None, None]).to(fake.device)
        wanted = self._tensor(self._faces.embeddings(codes[recognized]))
        return {
            "pixels": _pixel_loss(fake[:-new], real),
            "features": feature_distances(
                [_focused(layer[:-new], focus) for layer in fake_layers],
                [_focused(layer, focus) for layer in real_layers],
            ).sum(),
            "shared": sum(
                _shared_error(one[:-new], two) for one, two in zip(fake_layers, real_layers, strict=True)
            ),
            "grid": grid_pattern(fake, 4),
            "identity": (embeddings - wanted).norm(dim=1).mean(),
            "critic": fooling_loss(margins),
        }, margins

    def _draw_faces(self, count: int, rng: np.random.Generator) -> tuple[Tensor, Floats]:
        """Return random training faces in [-1, 1], some of them mirrored, and their codes."""
        faces = len(self._images)
        rows = np.searchsorted(self._chances, rng.random(count))
        mirrored = (rng.random(count) < 0.5) & self.config.flip
        images = self._images[self._tensor(rows)] / HALF_RANGE - 1
        images = torch.where(self._tensor(mirrored)[:, None, None, None], images.flip(3), images)
        return images.contiguous(memory_format=torch.channels_last), self._faces.codes[
            rows + faces * mirrored
        ]

    def _evenly_lit(self, images: Tensor, codes: Floats) -> Tensor:
        """Brighten the images of dark skin and dim those of light skin, so that their flaws weigh alike."""
        gain = self._tensor(1.35 - 0.12 * codes[:, COLUMNS["skin"]])
        return (images + 1) * gain[:, None, None, None] - 1

    def _tensor(self, array: NDArray[np.generic]) -> Tensor:
        return torch.from_numpy(array).to(self.device.torch_device)

    def state(self) -> dict[str, object]:
        drawing, judging = self._optimizers
        muons = {"g_muon": drawing.muon.state_dict(), "d_muon": judging.muon.state_dict()}
        return super().state() | muons | {"has_new_judge": self._has_new_judge}

    def restore(self, state: Mapping[str, object]) -> None:
        super().restore(state)
        self._has_new_judge = bool(state.get("has_new_judge"))
        for name, optimizers in zip(("g_muon", "d_muon"), self._optimizers, strict=True):
            optimizers.muon.load_state_dict(state_tensors(state, name))


def _focused(maps: Tensor, focus: Tensor) -> Tensor:
    """Weigh feature maps by `focus`, squared. Around the face, matching features on average would draw a fixed texture."""
    return maps * functional.adaptive_avg_pool2d(focus**2, maps.shape[-1])


def _shared_error(fake: Tensor, real: Tensor) -> Tensor:
    """Return the square of the error that all redrawn faces share, relative to the variance of the real features.

    A code says little about ears, hair and clothes. The discriminator judges each image alone, so without this loss the
    generator draws the same ones into every image. Only errors of different images are multiplied. That leaves
    variation free, which the square of the mean error would punish.
    """
    errors, pairs = fake - real.detach(), len(fake) * (len(fake) - 1)
    products = errors.sum(dim=0).square() - errors.square().sum(dim=0)
    return products.mean() / pairs / (real.detach().var(dim=0).mean() + 1e-6)


def _pixel_loss(fake: Tensor, real: Tensor) -> Tensor:
    """Return the mean error, mostly at a quarter of the resolution, since a code says little about finer detail."""
    error = (fake - real) * _FOCUS.to(fake.device)
    coarse = functional.avg_pool2d(error, 4)
    edges = coarse.diff(dim=2).abs().mean() + coarse.diff(dim=3).abs().mean()
    return 0.3 * error.abs().mean() + 0.4 * coarse.abs().mean() + 0.3 * edges


def _chances(codes: Floats) -> NDArray[np.float64]:
    """Return the cumulated chances with which the faces are drawn. `codes` has their mirror images too."""
    kinds = np.rint(codes[: len(codes) // 2, [COLUMNS["age"], COLUMNS["sex"], COLUMNS["glasses"]]])
    _, groups, sizes = np.unique(kinds, axis=0, return_inverse=True, return_counts=True)
    chances = np.cumsum((sizes[groups.ravel()] + 20.0) ** RARE_POWER)
    return np.asarray(chances / chances[-1])
