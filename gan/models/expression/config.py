"""The configuration of an expression classifier and its training, with presets and JSON conversion."""

import dataclasses
import json
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from facechain.gan.base.errors import ConfigError, check_range
from facechain.gan.models.config import check_batch
from facechain.gan.models.json_fields import parse_fields

MIN_CROP: Final = 16
MAX_RESOLUTION: Final = 128
MAX_WIDTH: Final = 1024
MAX_ENLARGED: Final = 256
RESNET_WIDTHS: Final = (64, 128, 256, 512)


class Trunk(StrEnum):
    """The classifier's backbone network, which computes the features for its head."""

    PLAIN = "plain"
    """A backbone trained from random weights, with one residual block for each entry of `ClassifierConfig.widths`."""
    RESNET18 = "resnet18"
    """A backbone pretrained on ImageNet, with one ResNet-18 stage for each entry of `ClassifierConfig.widths`."""


class Optimizer(StrEnum):
    """The optimiser that trains the classifier."""

    SGD = "sgd"
    ADAMW = "adamw"


@dataclass(frozen=True, slots=True, kw_only=True)
class ClassifierConfig:
    """The architecture of the network that classifies facial expressions.

    The network sees the centre of a greyscale image. A strided convolution and residual blocks compute
    features, and a classification head turns them into class scores. The head follows the PPSA-GAN paper that
    this project implements.
    """

    resolution: int
    """Side length of the preprocessed greyscale images, in pixels."""
    crop: int
    """Side length of the central crop that the network sees, in pixels."""
    stem: int
    widths: tuple[int, ...]
    """Number of channels in each residual block. Every block but the first halves the height and width."""
    features: int
    """Number of channels that the classifier's head receives (512 in PPSA-GAN, the paper behind this project)."""
    module: int
    """Number of channels of the convolution in the classifier's head."""
    hidden: int
    """Width of the first of the two fully connected layers."""
    dropout: float
    trunk: Trunk = Trunk.PLAIN
    enlarged: int = 0
    """Side length in pixels to which the image's central crop is upscaled for the network, or 0 for no upscaling."""

    def __post_init__(self) -> None:
        if not self.crop <= self.view <= MAX_ENLARGED:
            raise ConfigError(
                f"enlarged must be 0 or between {self.crop} and {MAX_ENLARGED}, not {self.enlarged}"
            )
        if self.trunk is Trunk.RESNET18 and (
            self.stem != RESNET_WIDTHS[0] or self.widths != RESNET_WIDTHS[: len(self.widths)]
        ):
            raise ConfigError(
                f"ResNet-18 requires a stem of {RESNET_WIDTHS[0]} and widths that are a prefix of {RESNET_WIDTHS}, not "
                f"{self.stem} and {self.widths}"
            )
        if not MIN_CROP <= self.crop <= self.resolution <= MAX_RESOLUTION:
            raise ConfigError(
                f"the image sizes must satisfy {MIN_CROP} <= crop ({self.crop}) <= resolution ({self.resolution}) "
                f"<= {MAX_RESOLUTION}"
            )
        channels = (self.stem, *self.widths, self.features, self.module, self.hidden)
        if not self.widths or not all(1 <= width <= MAX_WIDTH for width in channels):
            raise ConfigError(
                f"the classifier's layer widths must be between 1 and {MAX_WIDTH}, not {channels}"
            )
        if not 0.0 <= self.dropout < 1.0:
            raise ConfigError(f"dropout must be at least 0 and below 1, not {self.dropout}")
        if self.last_side < 2:
            raise ConfigError(
                f"an input size of {self.view} is too small for the widths {self.widths}, which halve it too many times"
            )

    @property
    def view(self) -> int:
        """Side length of the network's square input, in pixels."""
        return self.enlarged or self.crop

    @property
    def last_side(self) -> int:
        """Height and width of the last feature map, before the classifier's head pools it."""
        side = (self.view + 3) // 4 if self.trunk is Trunk.RESNET18 else (self.view + 1) // 2
        for _ in self.widths[1:]:
            side = (side + 1) // 2
        return side


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpressionConfig:
    """All settings that determine an expression classifier's trained weights."""

    preset: str
    classifier: ClassifierConfig
    batch: int
    total_images: int
    """Total number of images shown in training, counting repetitions."""
    warmup_images: int
    """Number of images over which the learning rate rises to its full value."""
    decay_share: float
    """The fraction of the training run, at its end, during which the learning rate falls linearly to 0."""
    learning_rate: float
    momentum: float
    """The momentum of SGD, or β₁ of AdamW."""
    weight_decay: float
    label_smoothing: float
    rotation_degrees: float
    """Largest rotation in data augmentation, in either direction."""
    zoom: float
    """Largest relative change of scale in data augmentation."""
    shift_pixels: float
    """Largest shift along each axis in data augmentation."""
    erase_share: float
    """Share of training images from which a random rectangle is erased."""
    erase_pixels: int
    """Maximum side length, in pixels, of the rectangle that data augmentation erases."""
    small_crop: int
    """Side length in pixels of the smaller images that the network gets early in training, to save time.

    Training switches to the full size when the learning rate starts to fall.
    """
    ema_half_life_images: int
    """Half-life of the weights' moving average, in training images. 0 disables averaging."""
    bf16: bool
    seed: int
    optimizer: Optimizer = Optimizer.SGD

    def __post_init__(self) -> None:
        check_batch(self.batch, self.total_images, least=2)
        check_range("small_crop", self.small_crop, MIN_CROP, self.classifier.view)
        if not 0.0 < self.decay_share <= 1.0:
            raise ConfigError(f"the decay share must be above 0 and at most 1, not {self.decay_share}")

    @property
    def steps(self) -> int:
        """The number of optimiser steps in the whole run."""
        return self.total_images // self.batch

    @property
    def decay_start_images(self) -> int:
        """The number of training images after which the learning rate starts to fall.

        Up to that point, runs of different total length take the same steps.
        """
        return round(self.total_images * (1.0 - self.decay_share))

    def side_at(self, images_seen: int) -> int:
        """Return the side length in pixels of the network's input after `images_seen` training images."""
        return self.small_crop if images_seen < self.decay_start_images else self.classifier.view

    def rate_at(self, images_seen: int) -> float:
        """Return the learning rate after `images_seen` images: linear warm-up, constant, then linear decay to 0."""
        rise = min(1.0, (images_seen + self.batch) / max(1, self.warmup_images))
        left = (self.total_images - images_seen) / max(1, self.total_images - self.decay_start_images)
        return self.learning_rate * min(rise, max(0.0, min(1.0, left)))


FER_COMPACT: Final = ExpressionConfig(
    preset="fer-compact",
    classifier=ClassifierConfig(
        resolution=48,
        crop=44,
        stem=32,
        widths=(48, 96, 192),
        features=512,
        module=128,
        hidden=128,
        dropout=0.2,
    ),
    batch=128,
    total_images=700_000,
    warmup_images=30_000,
    decay_share=0.4,
    learning_rate=0.1,
    momentum=0.9,
    weight_decay=5e-4,
    label_smoothing=0.1,
    rotation_degrees=12.0,
    zoom=0.12,
    shift_pixels=3.0,
    erase_share=0.25,
    erase_pixels=16,
    small_crop=32,
    ema_half_life_images=15_000,
    bf16=True,
    seed=0,
)
"""A preset that trains in minutes on one CPU core."""

FER_WIDE: Final = dataclasses.replace(
    FER_COMPACT,
    preset="fer-wide",
    classifier=dataclasses.replace(FER_COMPACT.classifier, widths=(64, 128, 256), dropout=0.3),
    total_images=2_250_000,
)
"""A preset that trains in two hours on one CPU core."""

FER_RESNET: Final = dataclasses.replace(
    FER_WIDE,
    preset="fer-resnet",
    classifier=dataclasses.replace(FER_WIDE.classifier, trunk=Trunk.RESNET18, stem=64, enlarged=96),
    optimizer=Optimizer.ADAMW,
    batch=64,
    total_images=400_000,
    warmup_images=4_000,
    decay_share=0.44,
    learning_rate=3e-3,
    weight_decay=0.03,
    small_crop=64,
    ema_half_life_images=8_000,
)
"""A preset with a pretrained ResNet-18.

It needs fewer training images than `FER_WIDE`. The two make their mistakes on different faces, so they combine well.
"""

FER_RESNET_64: Final = dataclasses.replace(
    FER_RESNET,
    preset="fer-resnet-64",
    classifier=dataclasses.replace(FER_RESNET.classifier, enlarged=64),
    total_images=448_000,
    decay_share=0.9,
)
"""The preset `FER_RESNET` with input images of 64 pixels instead of 96, which makes it about twice as fast."""

TINY: Final = dataclasses.replace(
    FER_COMPACT,
    preset="tiny",
    classifier=ClassifierConfig(
        resolution=24,
        crop=22,
        stem=8,
        widths=(8, 16),
        features=32,
        module=16,
        hidden=16,
        dropout=0.1,
    ),
    batch=32,
    total_images=1_920,
    warmup_images=128,
    shift_pixels=1.0,
    erase_pixels=6,
    small_crop=16,
    ema_half_life_images=64,
    bf16=False,
)
"""A preset for tests that trains in seconds."""

PRESETS: Final = {
    config.preset: config for config in (FER_WIDE, FER_RESNET, FER_RESNET_64, FER_COMPACT, TINY)
}


def find_preset(name: str) -> ExpressionConfig:
    """Return the preset with this name, or raise `ConfigError`."""
    if name not in PRESETS:
        raise ConfigError(f"unknown preset {name}", advice=f"choose one of {', '.join(PRESETS)}")
    return PRESETS[name]


def to_json(config: ExpressionConfig) -> str:
    """Serialise a configuration as one line of JSON with sorted keys."""
    return json.dumps(dataclasses.asdict(config), sort_keys=True)


def from_json(text: str) -> ExpressionConfig:
    """Parse a configuration from JSON. Unknown or missing fields raise `ConfigError`."""
    return ExpressionConfig(**parse_fields(ExpressionConfig, text))
