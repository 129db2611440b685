"""The GAN losses: label-smoothed cross-entropy, relativistic pairing (RpGAN), and the R1 and R2 penalties.

The cross-entropy is the loss of Ul Ghani et al. 2024, the paper that facechain implements. The penalties
differentiate the discriminator twice, and therefore run it uncompiled and in float32.
"""

from collections.abc import Callable, Mapping, Sequence

import torch
from torch import Tensor
from torch.nn import functional

from .config import LossConfig, LossKind

Scorer = Callable[[Tensor], Tensor]

MAX_LEAD = 30.0
"""Upper limit on a real image's score minus a fake's score, so that `exp` of the difference stays finite.

The gradients of both networks saturate well below this limit.
"""


def discriminator_loss(
    config: LossConfig, real: Tensor, fake: Tensor, *, real_noise: Tensor, fake_noise: Tensor
) -> Tensor:
    """Return the discriminator's loss, given its scores (N,) for real and fake images.

    `real_noise` and `fake_noise` are uniform random numbers from 0 to 1. The cross-entropy loss uses them to
    randomise its target labels (label smoothing).
    """
    if config.kind is LossKind.RPGAN:
        return functional.softplus(fake - real).mean()
    real_labels = config.real_label_low + (1.0 - config.real_label_low) * real_noise
    fake_labels = config.fake_label_high * fake_noise
    on_real = functional.binary_cross_entropy_with_logits(real, real_labels)
    on_fake = functional.binary_cross_entropy_with_logits(fake, fake_labels)
    return on_real + on_fake


def generator_loss(config: LossConfig, real: Tensor, fake: Tensor) -> Tensor:
    """Return the generator's non-saturating loss, given the discriminator's scores.

    The paper that facechain implements (Ul Ghani et al. 2024) prints this loss with the wrong sign in its
    Algorithm 1.
    """
    if config.kind is LossKind.RPGAN:
        return functional.softplus(real - fake).mean()
    return functional.binary_cross_entropy_with_logits(fake, torch.ones_like(fake))


def generator_share(real: Tensor, fake: Tensor) -> Tensor:
    """Return, for each fake image, the gradient of the generator's loss divided by that of the discriminator's.

    Multiplying by this ratio saves a separate backward pass for the generator. `real` and `fake` are the
    discriminator's scores. With the relativistic loss (RpGAN) and d = real - fake, the gradient with respect
    to a fake score is σ(-d) for the discriminator and -σ(d) for the generator. The ratio is -exp(d).
    """
    return -torch.exp((real - fake).clamp(max=MAX_LEAD))


def gradient_penalty(score: Scorer, images: Tensor) -> Tensor:
    """Return the mean squared norm of the gradient of the discriminator `score` with respect to `images`.

    This penalty is called R1 for real images, and R2 for generated ones.
    """
    points = images.detach().requires_grad_()
    (gradient,) = torch.autograd.grad(score(points).sum(), points, create_graph=True)
    return gradient.square().sum(dim=(1, 2, 3)).mean()


def feature_distances(fake: list[Tensor], real: list[Tensor]) -> Tensor:
    """Return the relative distance between the feature maps of each layer."""
    pairs = zip(fake, (layer.detach() for layer in real), strict=True)
    return torch.stack([functional.l1_loss(one, two) / (two.abs().mean() + 1e-6) for one, two in pairs])


def grid_pattern(images: Tensor, tile: int) -> Tensor:
    """Return a loss that measures the checkerboard artefacts of enlarging.

    Neighbouring tiles of `tile` x `tile` pixels are averaged, which blurs real detail but keeps a repeating pattern.
    The loss is the roughness of the averaged tiles.
    """
    tiles = functional.pixel_shuffle(functional.avg_pool2d(functional.pixel_unshuffle(images, tile), 4), tile)
    tiles = tiles.reshape(*tiles.shape[:2], -1, tile, tiles.shape[3] // tile, tile)
    return tiles.diff(n=2, dim=3).abs().mean() + tiles.diff(n=2, dim=5).abs().mean()


def generator_margin_loss(margins: Sequence[Tensor]) -> Tensor:
    """Return the generator's relativistic loss. Each of `margins` is one head's real scores minus its fake ones."""
    return torch.stack([functional.softplus(margin).mean() for margin in margins]).sum()


def discriminator_margin_loss(margins: Sequence[Tensor]) -> Tensor:
    """Return the discriminator's side of `generator_margin_loss`.

    Its second term keeps the scores, and with them the gradients, from growing without bound.
    """
    return torch.stack([(functional.softplus(-margin) + 0.02 * margin**2).mean() for margin in margins]).sum()


def weighted_sum(losses: Mapping[str, Tensor], weights: Mapping[str, float]) -> Tensor:
    return torch.stack([weights[name] * loss for name, loss in losses.items()]).sum()
