"""One training step of a portrait generator.

Three quarters of a batch are training faces, which the generator redraws from their codes. They are compared with the
photographs by their pixels and by their features in two ImageNet networks. The others are new people in new scenes. A
discriminator judges both kinds: their details through EfficientNet, and the whole through a vision transformer. dlib's
recogniser must find in an image the person that its code asks for, whatever the scene is, which keeps the person out
of the scene and different people apart.

A run from random weights begins with the pixels alone, at a fraction of the cost.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Final, cast

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor, nn
from torch.nn import functional

from facechain.gan.base.device import Device
from facechain.gan.base.errors import ConfigError
from facechain.gan.base.uploads import upload
from facechain.gan.models.checkpoints import state_tensors
from facechain.gan.models.config import TrainingConfig
from facechain.gan.models.face_embedding import FaceEmbedding
from facechain.gan.models.losses import (
    discriminator_margin_loss,
    feature_distances,
    generator_margin_loss,
    grid_pattern,
    weighted_sum,
)
from facechain.gan.models.portrait_networks import PortraitDiscriminator
from facechain.gan.models.schedule import settings_at
from facechain.gan.models.vision_transformer import INPUT_SIDE
from facechain.gan.real_faces.datasets import HALF_RANGE, Pixels
from facechain.gan.training.distributed import ALONE, ProcessGroup
from facechain.gan.training.frechet_loss import COVARIANCE_IMAGES
from facechain.gan.training.muon_optimizer import MuonAndAdam
from facechain.gan.training.starting_weights import StartingWeights
from facechain.gan.training.step import Trainer, derive
from facechain.media.faces.crop_geometry_and_attributes import Floats
from facechain.media.portraits.codes import COLUMNS, REQUESTED

from .codes import FaceCodes, random_codes
from .losses import FOCUS, colour_loss, focused, fringe_loss, pixel_loss, shared_error, without_outliers
from .variety import VarietyLoss, pooled
from .views import View, random_view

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
"""The smallest part of an image that the discriminator's convolutional networks see, in pixels a side."""
WHOLE_SIDE_MIN: Final = 104
"""The same for its vision transformer."""
RECOGNIZED_SIDE_MIN: Final = 112
"""The same for the recogniser, which needs the whole face."""
CALIBRATION_IMAGES: Final = 64
MEASURED_IMAGES: Final = 2_000
"""The number of photographs whose variety the portraits must match."""
CRITIC_WEIGHTS: Final = {"critic": 0.12, "token_critic": 0.3}
WEIGHTS: Final = {
    "pixels": 5.0,
    "colours": 300.0,
    "features": 0.6,
    "tokens": 1.0,
    "shared": 1.6,
    "variety": 12.0,
    "identity": 2.0,
    "grid": 2.0,
    "fringes": 0.1,
}
RARE_POWER: Final = -0.4
"""A face is drawn in proportion to this power of the size of its group by age, sex and glasses."""


class PortraitTrainer(Trainer):
    """Trains a portrait generator on `images`, whose codes are `faces`. The other arguments are those of `Trainer`.

    Raises:
        ConfigError: the batch cannot be divided, or `compiled` is set.
        MissingPackageError: one of the pretrained networks is not installed.
        CheckpointError: the vision transformer cannot be downloaded.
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
            raise ConfigError("a portrait generator cannot be compiled", advice="omit --compile")
        unit = NEW_EVERY * group.size
        if config.batch % unit:
            raise ConfigError(
                f"a batch of {config.batch} portraits cannot be divided evenly by {unit}",
                advice=f"use a multiple of {unit}, as in --set batch={4 * unit}",
            )
        self._optimizers: list[MuonAndAdam] = []
        super().__init__(config, images, device, group=group)
        self._faces, self._chances = faces, _chances(faces.codes)
        self._judge, self._has_new_judge = cast("PortraitDiscriminator", self.discriminator), True
        self._variety: VarietyLoss | None = None
        self._recognizer = FaceEmbedding().to(device.torch_device)
        self._sketch_steps = (
            0 if config.start_sha256 else min(SKETCH_IMAGES // config.batch, config.steps // 4)
        )

    def start_from(self, start: StartingWeights | None) -> None:
        super().start_from(start)
        # A run that stopped in its first stage has neither measured the variety nor trained its discriminator.
        self._has_new_judge = start is None or not VarietyLoss.is_in(start.state or {})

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
            fake = self._portraits(self._tensor(codes))
            loss = WEIGHTS["pixels"] * pixel_loss(*(self._evenly_lit(side, codes) for side in (fake, real)))
            drawing.backward(loss, group=self.group)
            share *= SKETCH_RATE
        else:
            losses, margins = self._losses(count, rng)
            trust = min(1.0, max(0.0, judged_steps / WARM_STEPS - 1)) if self._has_new_judge else 1.0
            trusted = {name: trust * weight for name, weight in CRITIC_WEIGHTS.items()}
            loss = weighted_sum(losses, WEIGHTS | trusted)
            drawing.backward(loss, retain_graph=True, group=self.group)
            judging.backward(judged := discriminator_margin_loss(margins), group=self.group)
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
        recognized = slice(-new - (new + 1) // 2, None)
        with self.device.autocast():
            drawn = self.generator(self._tensor(codes))
            face = random_view(rng, smallest=RECOGNIZED_SIDE_MIN).of(drawn[recognized])
            embeddings = self._recognizer(face).float()
        fake, real = self._evenly_lit(drawn, codes), self._evenly_lit(real, codes[:-new])
        of_details, detail_margins = self._detail_losses(fake, real, rng)
        of_whole, whole_margins = self._whole_losses(fake, real, rng)
        wanted = self._tensor(self._faces.embeddings(codes[recognized]))
        losses = {
            "pixels": pixel_loss(fake[:-new], real),
            "colours": colour_loss(fake[:-new], real),
            "grid": grid_pattern(fake, 4),
            "fringes": fringe_loss(self._portraits, self._tensor(random_codes(2 * count, rng))),
            "identity": (embeddings - wanted).norm(dim=1).mean(),
        }
        return losses | of_details | of_whole, detail_margins + whole_margins

    def _portraits(self, codes: Tensor) -> Tensor:
        """Draw one image for each code.

        Each call has its own autocast block: within one, older PyTorch reuses weights that it converted without a gradient.
        """
        with self.device.autocast():
            return cast("Tensor", self.generator(codes))

    def _detail_losses(
        self, fake: Tensor, real: Tensor, rng: np.random.Generator
    ) -> tuple[dict[str, Tensor], list[Tensor]]:
        """Return the part of `_losses` that comes from the convolutional networks. `fake` begins with `real`, redrawn."""
        view = random_view(rng, smallest=JUDGED_SIDE_MIN)
        with self.device.autocast():
            fake_scores, fake_layers = self._judge.judge(view.of(fake))
            real_scores, real_layers = self._judge.judge(view.of(real))
        margins = self._margins(fake=fake_scores, real=real_scores)
        redrawn = [layer[: len(real)] for layer in fake_layers]
        focus = upload(view.of(FOCUS[None, None]), fake.device)
        return {
            "features": feature_distances(
                [focused(layer, focus) for layer in redrawn],
                [focused(layer, focus) for layer in real_layers],
            ).sum(),
            "shared": torch.stack(list(map(shared_error, redrawn, real_layers, strict=True))).sum(),
            "critic": generator_margin_loss(margins),
        }, margins

    def _whole_losses(
        self, fake: Tensor, real: Tensor, rng: np.random.Generator
    ) -> tuple[dict[str, Tensor], list[Tensor]]:
        """Return the part of `_losses` that comes from the vision transformer."""
        self._variety = self._variety or self._measure_variety()
        views, critic = [random_view(rng, smallest=WHOLE_SIDE_MIN) for _ in fake], self._judge.on_tokens
        shown = _each_viewed(fake, views)
        shown.register_hook(without_outliers)  # type: ignore[no-untyped-call]
        with self.device.autocast():
            fake_tokens, real_tokens = critic.tokens(shown), critic.tokens(_each_viewed(real, views))
            margins = self._margins(fake=critic(fake_tokens), real=critic(real_tokens))
        return {
            "tokens": functional.mse_loss(fake_tokens[:, : len(real), 1:], real_tokens[:, :, 1:]),
            "variety": self._variety(pooled(fake_tokens), self.group),
            "token_critic": generator_margin_loss(margins),
        }, margins

    def _margins(self, *, fake: list[Tensor], real: list[Tensor]) -> list[Tensor]:
        """Return each head's real scores minus its fake ones, and add both to the run's statistics.

        A new person is compared with the photograph whose attributes it took.
        """
        self._sums["d_real"] += sum(scores.detach().mean() for scores in real)
        self._sums["d_fake"] += sum(scores.detach().mean() for scores in fake)
        return [torch.cat([one, one])[: len(two)] - two for one, two in zip(real, fake, strict=True)]

    @torch.no_grad()
    def _measure_variety(self) -> VarietyLoss:
        """Measure the tokens of photographs and of redrawn faces, before the first judged step."""
        rng, critic = np.random.default_rng(derive(self.config.seed, "variety", 0)), self._judge.on_tokens

        def sample(count: int, *, is_redrawn: bool) -> Tensor:
            images, codes = self._draw_faces(count, rng)
            images = self.generator(self._tensor(codes)) if is_redrawn else images
            views = [random_view(rng, smallest=WHOLE_SIDE_MIN) for _ in codes]
            return _each_viewed(self._evenly_lit(images, codes), views)

        def vectors(count: int, *, is_redrawn: bool) -> Tensor:
            batches = math.ceil(min(count, len(self._images)) / self.config.batch)
            samples = (sample(self.config.batch, is_redrawn=is_redrawn) for _ in range(batches))
            return torch.cat([pooled(critic.tokens(images)) for images in samples])

        if self._has_new_judge:
            critic.calibrate(sample(min(CALIBRATION_IMAGES, len(self._images)), is_redrawn=False))
        return VarietyLoss.of(
            real=vectors(MEASURED_IMAGES, is_redrawn=False),
            generated=vectors(COVARIANCE_IMAGES, is_redrawn=True),
        )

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
        return upload(torch.from_numpy(array), self.device.torch_device)

    def state(self) -> dict[str, object]:
        drawing, judging = self._optimizers
        muons = {"g_muon": drawing.muon.state_dict(), "d_muon": judging.muon.state_dict()}
        variety = self._variety.state() if self._variety else {}
        return super().state() | muons | variety | {"has_new_judge": self._has_new_judge}

    def restore(self, state: Mapping[str, object]) -> None:
        super().restore(state)
        self._has_new_judge = bool(state.get("has_new_judge"))
        self._variety = VarietyLoss.restored(state, self.device.torch_device)
        for name, optimizers in zip(("g_muon", "d_muon"), self._optimizers, strict=True):
            optimizers.muon.load_state_dict(state_tensors(state, name))


def _each_viewed(images: Tensor, views: Sequence[View]) -> Tensor:
    """Show each image to the vision transformer in the view of the same index. There may be more views than images."""
    pairs = zip(torch.split(images, 1), views, strict=False)
    return torch.cat([view.of(image, size=INPUT_SIDE) for image, view in pairs])


def _chances(codes: Floats) -> NDArray[np.float64]:
    """Return the cumulated chances with which the faces are drawn. `codes` has their mirror images too."""
    kinds = np.rint(codes[: len(codes) // 2, [COLUMNS["age"], COLUMNS["sex"], COLUMNS["glasses"]]])
    _, groups, sizes = np.unique(kinds, axis=0, return_inverse=True, return_counts=True)
    chances = np.cumsum((sizes[groups.ravel()] + 20.0) ** RARE_POWER)
    return np.asarray(chances / chances[-1])
