"""The losses on the pixels and features of portraits, and a limit on single images' gradients."""

from collections.abc import Callable
from typing import Final

import torch
from torch import Tensor
from torch.nn import functional

from facechain.gan.base.uploads import upload
from facechain.gan.models.portrait_code import SIDE
from facechain.gan.training.frechet_loss import LEAST

_DOWN, _ACROSS = torch.meshgrid(*[(torch.arange(SIDE) + 0.5) / SIDE] * 2, indexing="ij")
FOCUS: Final = 0.5 + 1.5 * torch.exp(-((((_DOWN - 0.52) / 0.36) ** 2 + ((_ACROSS - 0.5) / 0.3) ** 2) ** 2))
"""The weight of each pixel's error. It is high from the brows to the mouth, which a code describes best."""
FRINGES_MAX: Final = 0.045
"""The value of `fringes` above which a portrait counts as gaudy. About one photograph in seven is above it."""


def without_outliers(gradients: Tensor) -> Tensor:
    """Limit the norm of each image's gradient to the median of the batch.

    Through the vision transformer, one image often has ten times the gradient of the others, and would decide the step.
    """
    norms = gradients.square().sum(dim=(1, 2, 3), keepdim=True).sqrt()
    return gradients * (norms.median() / norms.clamp_min(LEAST)).clamp(max=1)


def focused(maps: Tensor, focus: Tensor) -> Tensor:
    """Weigh feature maps by `focus`, squared. Outside the face, matching features on average would draw a fixed texture."""
    return maps * functional.adaptive_avg_pool2d(focus**2, maps.shape[-1])


def shared_error(fake: Tensor, real: Tensor) -> Tensor:
    """Return the square of the error that all redrawn faces share, relative to the variance of the real features.

    A code says little about ears, hair and clothes. The discriminator judges each image alone, so without this loss the
    generator draws the same ones into every image. Only errors of different images are multiplied. That leaves
    variation free, which the square of the mean error would punish.
    """
    errors, pairs = fake - real.detach(), len(fake) * (len(fake) - 1)
    products = errors.sum(dim=0).square() - errors.square().sum(dim=0)
    return products.mean() / pairs / (real.detach().var(dim=0).mean() + 1e-6)


def pixel_loss(fake: Tensor, real: Tensor) -> Tensor:
    """Return the mean error, mostly at a quarter of the resolution, since a code says little about finer detail."""
    error = (fake - real) * upload(FOCUS, fake.device)
    coarse = functional.avg_pool2d(error, 4)
    edges = coarse.diff(dim=2).abs().mean() + coarse.diff(dim=3).abs().mean()
    return 0.3 * error.abs().mean() + 0.4 * coarse.abs().mean() + 0.3 * edges


def colour_loss(fake: Tensor, real: Tensor) -> Tensor:
    """Return the mean squared error of hue and saturation, at a quarter of the resolution.

    Some photographs have a gaudy background. Without this loss, the generator draws one gaudy patch for all of them.
    """
    error = functional.avg_pool2d(fake - real, 4)
    return (error - error.mean(dim=1, keepdim=True)).square().mean()


def fringes(images: Tensor) -> Tensor:
    """Return for each image how much its hue and saturation change between neighbouring blocks of 2x2 pixels."""
    colours = functional.avg_pool2d(images - images.mean(dim=1, keepdim=True), 2)
    down, across = (colours.diff(dim=axis).abs().mean(dim=(1, 2, 3)) for axis in (2, 3))
    return down + across


def fringe_loss(draw: Callable[[Tensor], Tensor], codes: Tensor) -> Tensor:
    """Draw an image for each code, and return a penalty on the one with the most fringes, if it is gaudy.

    A few gaudy images are a cheap way to satisfy the variety loss, and too rare for the discriminator to correct.
    Only the worst image is drawn with a gradient, so that many can be searched.
    """
    with torch.no_grad():
        worst = fringes(draw(codes)).argmax(dim=0, keepdim=True)
    return functional.relu(fringes(draw(codes[worst])) / FRINGES_MAX - 1).square().sum()
