"""Adjust a training configuration so that it can be trained with differential privacy.

This module avoids importing the differential privacy library Opacus, because a dry run needs only the
adjusted configuration.
"""

from dataclasses import replace

from facechain.gan.base.errors import ConfigError
from facechain.gan.models.config import Family, Init, LossConfig, LossKind, TrainingConfig


def private_recipe(config: TrainingConfig) -> TrainingConfig:
    """Return `config` without the features that differentially private training (DP-SGD) cannot support.

    The function `changes` describes the differences for the user.

    Raises:
        ConfigError: per-image gradients cannot be computed for this discriminator, or the run would start
            from trained weights.
    """
    if config.adapt:
        return replace(config, bf16=False)
    if config.discriminator.family is not Family.DCGAN:
        raise ConfigError(
            f"a {config.discriminator.family} discriminator cannot be trained privately",
            advice="use the dcgan family (ppsa-paper, ppsa-plus)",
        )
    if config.start_sha256:
        raise ConfigError(
            "private training cannot start from pretrained weights, because they may reveal faces",
            advice="to start from a public generator, use --preset ppsa-adapt",
        )
    loss = config.loss
    if loss.kind is not LossKind.BCE:
        loss = LossConfig(kind=LossKind.BCE, real_label_low=1.0, fake_label_high=0.0)
    loss = replace(loss, penalty_start=0.0, penalty_end=0.0)
    # With He's larger weights, an image's gradient is many times the clipping norm, and all faces turn out the same.
    return with_init(replace(config, loss=loss, bf16=False), Init.DCGAN)


def with_init(config: TrainingConfig, init: Init) -> TrainingConfig:
    """Return `config` with another initialisation of the discriminator, which has no effect on the guarantee."""
    return replace(config, discriminator=replace(config.discriminator, init=init))


def changes(before: TrainingConfig) -> tuple[str, ...]:
    """Describe which settings of the configuration `before` must change for differentially private training.

    Returns one sentence for the user per change. The function `private_recipe` makes these changes.
    """
    notes = []
    if before.loss.kind is not LossKind.BCE and not before.adapt:
        notes.append(
            "loss: using non-saturating cross-entropy without label smoothing, because relativistic pairing "
            "would expose the scores of real images to the generator"
        )
    if before.loss.penalised and not before.adapt:
        notes.append(
            "R1 and R2 are disabled, because they need second derivatives, which per-record gradients "
            "do not support"
        )
    if before.discriminator.init is not Init.DCGAN and not before.adapt:
        notes.append(
            "the discriminator starts with DCGAN's small weights, so that less of its gradient is lost to clipping"
        )
    if before.bf16:
        notes.append("using float32 instead of bfloat16, so that gradient clipping is computed accurately")
    return tuple(notes)


def check_recipe(config: TrainingConfig) -> None:
    """Raise ConfigError if a configuration has settings that differentially private training cannot support."""
    if with_init(private_recipe(config), config.discriminator.init) != config:  # an older run keeps its own
        raise ConfigError(
            "this configuration is not suitable for private training "
            f"({'; '.join(changes(config)) or config.preset})",
            advice="apply private_recipe first",
        )
