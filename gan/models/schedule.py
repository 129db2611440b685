"""Compute the learning rate, Adam's betas and the gradient penalty's weight from the number of training images seen."""

from dataclasses import dataclass

from .config import TrainingConfig


@dataclass(frozen=True, slots=True, kw_only=True)
class StepHyperparameters:
    """The values, at one training step, of the hyperparameters that change during training."""

    learning_rate: float
    betas: tuple[float, float]
    penalty_weight: float
    """The weight γ of the R1 and R2 gradient penalties."""


def settings_at(config: TrainingConfig, images_seen: int) -> StepHyperparameters:
    """Return the learning rate, Adam betas and gradient penalty weight after `images_seen` training images.

    They move linearly from their start values to their end values, then stay constant.
    """
    length = config.schedule_images or config.total_images
    share = min(1.0, images_seen / length)
    optimizer, loss = config.optimizer, config.loss
    beta2_end = optimizer.beta2_end or optimizer.beta2
    return StepHyperparameters(
        learning_rate=_between(optimizer.learning_rate, optimizer.learning_rate_end, share),
        betas=(optimizer.beta1, _between(optimizer.beta2, beta2_end, share)),
        penalty_weight=_between(loss.penalty_start, loss.penalty_end, share),
    )


def _between(start: float, end: float, share: float) -> float:
    return start + (end - start) * share
