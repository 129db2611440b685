"""The configuration of a GAN training run, with its validation and JSON conversion.

Ready-made configurations are in the module `presets`.
"""

import dataclasses
import hashlib
import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from facechain.gan.base.errors import ConfigError, check_range
from facechain.gan.real_faces.identities import PeopleRule
from facechain.media.portraits.codes import DIMENSION

from .json_fields import assign_field, flat_fields, parse_fields
from .portrait_code import SIDE

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

MAX_RESOLUTION = 256
MIN_RESOLUTION = 8
MAX_BATCH = 4096
BASE_RESOLUTION = 4
MAX_DEPTH = 16
LEARNING_RATE_MAX = 1.0
MAX_NOISE = 1_000.0
MAX_FAKE_STEPS = 64
MAX_START_PARTS = 15
MIN_MATCHING_SIDE = 32
MAX_MATCHING_SIDE = 512
EPSILON_MAX = 100.0
PRIVACY_RANGES = (("epsilon", 0.0, EPSILON_MAX), ("delta", 0.0, 1e-3), ("clip", 0.0, 1_000.0))
"""Fields of `PrivacyConfig`, each with its exclusive minimum and inclusive maximum."""


class Family(StrEnum):
    """The architecture of a generator or discriminator."""

    DCGAN = "dcgan"
    RESIDUAL = "residual"
    PERCEPTUAL = "perceptual"
    """A discriminator that works on the features of a pretrained network. See `perceptual_discriminator`."""
    PORTRAIT = "portrait"
    """A generator that takes a person, a scene and attributes, with its discriminator. See `portrait_networks`."""


class Norm(StrEnum):
    """The kind of normalisation layer in a DCGAN generator. Residual generators do not use normalisation."""

    BATCH = "batch"
    GROUP = "group"
    NONE = "none"


class Init(StrEnum):
    """How a network's weights are initialised: from DCGAN's normal distribution, or with He initialisation."""

    DCGAN = "dcgan"
    HE = "he"


class LossKind(StrEnum):
    """The GAN's loss: binary cross-entropy, or the relativistic pairing loss (RpGAN)."""

    BCE = "bce"
    RPGAN = "rpgan"


class PrivacyUnit(StrEnum):
    """The unit that differential privacy protects: one image or one person. `NONE` means no differential privacy."""

    NONE = "none"
    IMAGE = "image"
    IDENTITY = "identity"


@dataclass(frozen=True, slots=True, kw_only=True)
class GeneratorConfig:
    """The generator's architecture: a linear layer to 4x4, then stages that double the side up to the resolution."""

    resolution: int
    """Side length of the generated square images, in pixels. It must be 4 times a power of two."""
    latent_dimension: int
    widths: tuple[int, ...]
    """The generator's number of channels at each resolution: 4x4, 8x8 and so on.

    For a DCGAN, the full resolution has no entry, since the last layer outputs RGB.
    """
    attention: tuple[int, ...]
    """Resolutions that are followed by a self-attention layer."""
    norm: Norm
    init: Init
    family: Family = Family.DCGAN
    depth: int = 1
    """Number of residual blocks at each resolution. A DCGAN ignores it."""

    def __post_init__(self) -> None:
        if self.family is Family.PERCEPTUAL:
            raise ConfigError(f"generator.family must be dcgan, residual or portrait, not {self.family}")
        _check_resolution(self.resolution, _doublings(self.family, self.widths))
        _check_layers(self.resolution, self.attention, self.depth)
        if (self.family is Family.DCGAN) == (self.norm is Norm.NONE):
            raise ConfigError(
                f"generator.norm={self.norm} cannot be used with the {self.family} family",
                advice="use none for residual and portrait, and batch or group for dcgan",
            )


@dataclass(frozen=True, slots=True, kw_only=True)
class DiscriminatorConfig:
    """The discriminator's architecture: stages that halve the side down to 4x4, then a linear layer to one score."""

    resolution: int
    widths: tuple[int, ...]
    """The discriminator's number of channels at each resolution, from the largest down to 4x4.

    The first entry is for half the image resolution, or for the full resolution in a residual discriminator.
    A discriminator built on a pretrained network uses these widths only for the part that looks directly at
    pixels.
    """
    leak: float
    init: Init
    family: Family = Family.DCGAN
    depth: int = 1
    """Number of residual blocks at each resolution. A DCGAN ignores it."""
    attention: tuple[int, ...] = ()
    """Feature map sizes at which a self-attention layer is added. Only residual discriminators support this."""

    def __post_init__(self) -> None:
        _check_resolution(self.resolution, _doublings(self.family, self.widths))
        _check_layers(self.resolution, self.attention, self.depth)
        if self.attention and self.family is not Family.RESIDUAL:
            raise ConfigError(f"attention in the discriminator needs the residual family, not {self.family}")


@dataclass(frozen=True, slots=True, kw_only=True)
class LossConfig:
    """The GAN's loss function and gradient penalties."""

    kind: LossKind
    real_label_low: float = 0.9
    """Label smoothing: the target for a real image is drawn uniformly between this value and 1."""
    fake_label_high: float = 0.1
    """Label smoothing: the target for a generated image is drawn uniformly between 0 and this value."""
    penalty_start: float = 0.0
    """Initial weight of the R1 and R2 gradient penalties. They are off if this and `penalty_end` are 0."""
    penalty_end: float = 0.0
    penalty_interval: int = 1
    """To save time, the R1 and R2 gradient penalties are computed only once in this many steps.

    They are multiplied by this number to make up for it (lazy regularisation).
    """
    single_pass: bool = False
    """Whether to update generator and discriminator from one discriminator pass, which saves a fifth of the work.

    This works only with the relativistic loss.
    """

    def __post_init__(self) -> None:
        if self.single_pass and self.kind is not LossKind.RPGAN:
            raise ConfigError(f"loss.single_pass requires the {LossKind.RPGAN} loss, not {self.kind}")

    @property
    def penalised(self) -> bool:
        """Whether the R1 and R2 gradient penalties are enabled."""
        return self.penalty_start > 0 or self.penalty_end > 0


@dataclass(frozen=True, slots=True, kw_only=True)
class OptimizerConfig:
    """The Adam settings for the generator and the discriminator."""

    learning_rate: float
    learning_rate_end: float
    beta1: float
    beta2: float
    beta2_end: float = 0.0
    """The final value to which Adam's β₂ moves during training. 0 keeps β₂ constant at `beta2`."""
    generator_share: float = 1.0
    """The generator's learning rate as a share of the discriminator's."""

    def __post_init__(self) -> None:
        for name in ("beta1", "beta2", "beta2_end"):
            if not 0 <= (value := getattr(self, name)) < 1:
                raise ConfigError(f"optimizer.{name} must be at least 0 and below 1, not {value}")
        rates = dict.fromkeys(("learning_rate", "learning_rate_end"), LEARNING_RATE_MAX)
        for name, most in (*rates.items(), ("generator_share", 1)):
            if not 0 < (value := getattr(self, name)) <= most:
                raise ConfigError(f"optimizer.{name} must be above 0 and at most {most}, not {value}")


@dataclass(frozen=True, slots=True, kw_only=True)
class PrivacyConfig:
    """Differentially private training (docs/training-privacy.md); off by default."""

    unit: PrivacyUnit = PrivacyUnit.NONE
    epsilon: float = 0.0
    """The budget ε of differential privacy; smaller is more private. Training stops before it is exceeded."""
    delta: float = 1e-5
    clip: float = 1.0
    """In differentially private training, the gradient of each image or person is clipped to this L2 norm.

    Runs that learn only from feature statistics (`TrainingConfig.adapt`) ignore this value. They limit each
    face's contribution by a fixed bound.
    """
    noise_multiplier: float = 0.0
    """Standard deviation of the noise added to gradients for privacy, as a multiple of the clipping norm `clip`.

    0 selects the least noise that keeps the run within the privacy budget.
    """
    fake_steps: int = 0
    """Extra discriminator updates in each step that use only generated images, and so spend no privacy budget."""

    def __post_init__(self) -> None:
        if not self.active:
            if self.epsilon:
                raise ConfigError("a privacy budget requires privacy.unit to be image or identity")
            return
        for name, least, most in PRIVACY_RANGES:
            value = getattr(self, name)
            if not least < value <= most:
                raise ConfigError(f"privacy.{name} must be above {least:g} and at most {most:g}, not {value}")
        if not 0 <= self.noise_multiplier <= MAX_NOISE or not 0 <= self.fake_steps <= MAX_FAKE_STEPS:
            raise ConfigError(
                f"privacy.noise_multiplier must be from 0 to {MAX_NOISE:g} and privacy.fake_steps from 0 to "
                f"{MAX_FAKE_STEPS}, not {self.noise_multiplier} and {self.fake_steps}"
            )

    @property
    def active(self) -> bool:
        """Whether training is differentially private."""
        return self.unit is not PrivacyUnit.NONE


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingConfig:
    """All settings that determine a GAN's trained weights."""

    preset: str
    generator: GeneratorConfig
    discriminator: DiscriminatorConfig
    loss: LossConfig
    optimizer: OptimizerConfig
    batch: int
    total_images: int
    """Total number of real images shown in training, counting repetitions."""
    flip: bool
    ema_half_life_images: int
    """Half-life of the moving average of the generator's weights, in training images. 0 disables averaging."""
    ema_ramp: float
    """Makes the moving average of the generator's weights follow them faster early in training.

    The average's half-life is at most this share of the number of images trained on so far.
    """
    bf16: bool
    seed: int
    schedule_images: int = 0
    """Number of training images after which the scheduled settings reach their final values.

    Those are the learning rate, the gradient penalty's weight and Adam's β₂. With 0, they reach them at the
    end of the run.
    """
    privacy: PrivacyConfig = PrivacyConfig()
    start_sha256: str = ""
    """Hash of the generator file whose weights the run starts from. Empty if it starts from random weights."""
    start_parts: str = ""
    """Space-separated hashes of several generator files, if the run starts from the mean of their weights.

    The field `start_sha256`, which identifies the starting weights, is then computed from these hashes.
    """
    discriminator_lead_images: int = 0
    """Number of images for which only the discriminator is trained, before the generator starts to learn."""
    shift: int = 0
    """Data augmentation: each discriminator input is shifted at random by up to this many pixels."""
    matching_side: int = 0
    """Side length in pixels to which images are upscaled for moment matching, or 0 for adversarial training.

    Moment matching trains the generator to reproduce the mean and covariance of the features that pretrained
    networks compute for real faces.
    """
    adapt: bool = False
    """Whether to train without a discriminator, by matching statistics of the real faces' feature vectors.

    The statistics are computed once from all faces. Each face's contribution to them is bounded, so such a
    run can be differentially private.
    """
    grey: bool = False
    """Whether the generator is forced to draw greyscale images, for data without colour.

    This is allowed only in runs that train without a discriminator (`adapt=True`).
    """
    people: PeopleRule = PeopleRule.TABLES_OR_GUESS
    """How the people in the data set are identified, which decides who is held out of training."""

    def __post_init__(self) -> None:
        self._check_start()
        self._check_matching()
        self._check_portraits()
        check_batch(self.batch, self.total_images, least=1)
        check_range("shift", self.shift, 0, self.generator.resolution // 2)
        if self.discriminator.family is Family.PERCEPTUAL and (
            self.loss.penalised or not self.loss.single_pass
        ):
            raise ConfigError(
                "a perceptual discriminator needs loss.single_pass=true and both penalties at 0"
            )
        if self.generator.resolution != self.discriminator.resolution:
            raise ConfigError(
                f"the generator and the discriminator have different resolutions: {self.generator.resolution} and "
                f"{self.discriminator.resolution}"
            )

    def _check_matching(self) -> None:
        if self.grey and not self.adapt:
            raise ConfigError(
                "grey=true can be used only when adapting a generator", advice="use --preset ppsa-adapt"
            )
        if not self.matching_side and not self.adapt:
            return
        if not MIN_MATCHING_SIDE <= self.matching_side <= MAX_MATCHING_SIDE:
            raise ConfigError(
                f"matching_side must be from {MIN_MATCHING_SIDE} to {MAX_MATCHING_SIDE}, or 0 without adapt, "
                f"not {self.matching_side}"
            )
        if self.shift:
            raise ConfigError(f"shift must be 0 when matching_side is set, not {self.shift}")
        if self.adapt and self.flip:
            raise ConfigError(
                "adaptation reads each face only once, so it cannot use mirrored images",
                advice="set flip=false",
            )
        if self.privacy.active and not self.adapt:
            raise ConfigError(
                "this preset cannot be trained privately: its moments are computed from real faces without noise",
                advice="use --preset ppsa-adapt",
            )

    def _check_portraits(self) -> None:
        families = {self.generator.family, self.discriminator.family}
        if Family.PORTRAIT not in families:
            return
        if self.privacy.active:
            raise ConfigError(
                "a portrait generator cannot be trained with differential privacy: it learns to redraw each face",
                advice="use --preset ppsa-adapt",
            )
        if (
            len(families) > 1
            or (self.generator.resolution, self.generator.latent_dimension) != (SIDE, DIMENSION)
            or min(self.generator.attention, default=SIDE) <= BASE_RESOLUTION
            or self.loss != LossConfig(kind=LossKind.RPGAN)
            or self.matching_side
        ):
            raise ConfigError(
                "the portrait family has a fixed resolution, input and loss, and no attention at 4x4",
                advice="use --preset portraits, and change only its widths, optimizer and lengths",
            )

    def _check_start(self) -> None:
        if self.start_sha256 and not re.fullmatch(r"[0-9a-f]{64}", self.start_sha256):
            raise ConfigError(f"start_sha256 must be empty or 64 hex digits, not {self.start_sha256}")
        if self.start_parts and hash_of_parts(self.start_parts) != self.start_sha256:
            raise ConfigError(
                "start_sha256 does not match the hash of start_parts", advice="let --from set both"
            )
        if not 0 <= self.discriminator_lead_images <= self.total_images:
            raise ConfigError(
                f"discriminator_lead_images must be from 0 to the run's {self.total_images} images, not "
                f"{self.discriminator_lead_images}"
            )

    @property
    def steps(self) -> int:
        """The number of optimiser steps in the whole run."""
        return self.total_images // self.batch


def check_batch(batch: int, total_images: int, *, least: int) -> None:
    """Raise `ConfigError` if a batch size is below `least`, too large, or more than a run's `total_images`."""
    check_range("the batch size", batch, least, MAX_BATCH)
    if total_images < batch:
        raise ConfigError(f"too few images to train on: {total_images} is less than one batch of {batch}")


def hash_of_parts(parts: str) -> str:
    """Return one hash that identifies a set of generators whose averaged weights a training run starts from.

    `parts` has the SHA-256 of each generator file in hex, separated by spaces.

    Raises:
        ConfigError: `parts` is not a list of SHA-256 hashes, or has too many.
    """
    if not re.fullmatch(rf"[0-9a-f]{{64}}( [0-9a-f]{{64}}){{0,{MAX_START_PARTS - 1}}}", parts):
        raise ConfigError(
            f"a run can start from at most {MAX_START_PARTS} generators, each identified by its SHA-256"
        )
    return hashlib.sha256(bytes.fromhex(parts)).hexdigest()


def _doublings(family: Family, widths: tuple[int, ...]) -> int:
    return len(widths) - 1 if family is Family.RESIDUAL else len(widths)


def _check_layers(resolution: int, attention: tuple[int, ...], depth: int) -> None:
    for side in attention:
        if side >= resolution or side < BASE_RESOLUTION:
            raise ConfigError(
                f"attention needs a resolution of at least {BASE_RESOLUTION} and below {resolution}, not "
                f"{side}"
            )
    if not 1 <= depth <= MAX_DEPTH:
        raise ConfigError(f"depth must be from 1 to {MAX_DEPTH} residual blocks, not {depth}")


def _check_resolution(resolution: int, doublings: int) -> None:
    check_range("resolution", resolution, MIN_RESOLUTION, MAX_RESOLUTION)
    if BASE_RESOLUTION << doublings != resolution:
        raise ConfigError(
            f"the widths give a resolution of {BASE_RESOLUTION << doublings}, not {resolution}",
            advice="specify one width for each doubling of the resolution",
        )


def to_json(config: TrainingConfig) -> str:
    """Serialise a configuration as one line of JSON with sorted keys."""
    fields = dataclasses.asdict(config)
    if config.people is PeopleRule.TABLES_OR_GUESS:
        del fields["people"]  # the stored form of this rule, which a generator's hash covers
    return json.dumps(fields, sort_keys=True)


def from_json(text: str) -> TrainingConfig:
    """Parse the output of `to_json`. Fields with a default may be missing.

    Unknown fields and missing ones without a default raise `ConfigError`.
    """
    return TrainingConfig(**parse_fields(TrainingConfig, text))


def override(config: TrainingConfig, assignments: Sequence[str]) -> TrainingConfig:
    """Return a copy of `config` with assignments such as `loss.penalty_start=0.1` applied.

    A value is JSON or a plain word. Validation follows the last assignment, so fields that depend on each
    other can change together.

    Raises:
        ConfigError: an assignment lacks `=`, names an unknown field, or has an invalid value.
    """
    fields: dict[str, Any] = json.loads(to_json(config))
    for assignment in assignments:
        assign_field(fields, assignment)
    return from_json(json.dumps(fields))


def differences(before: DataclassInstance, now: DataclassInstance) -> str:
    """Format the fields in which two configurations differ, as `field: was X, now Y`, joined by semicolons."""
    was, now_is = (flat_fields(dataclasses.asdict(config)) for config in (before, now))
    return "; ".join(
        f"{name}: was {was[name]}, now {value}" for name, value in now_is.items() if was[name] != value
    )
