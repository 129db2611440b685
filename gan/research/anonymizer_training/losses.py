"""Defines the losses of the face anonymizer's training, and the weights of a face's pixels in them.

`training_steps` combines the losses. Faces are in colours relative to their skin, as `batches` makes them.
"""

from typing import Final

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor
from torch.nn import functional

from facechain.gan.models.face_embedding import SIDE, FaceEmbedding
from facechain.gan.models.losses import feature_distances
from facechain.media.anonymization.background_fill import DEPTH, FADE, SKIN_OFFSET
from facechain.media.faces.crop_geometry_and_attributes import BINARY, Floats, scaled

from .networks import OUTSIDE

_Y, _X = torch.meshgrid(torch.arange(48.0), torch.arange(40.0), indexing="ij")
FOCUS: Final = 0.35 + 1.65 * torch.exp(-((((_X - 20.5) / 14) ** 2 + ((_Y - 24) / 16) ** 2) ** 2))
"""Weight of each pixel in the losses that compare a painted face with the real one.

It is high from the brows to the mouth, and low for hair and background.
"""
RIM: Final = (1.35 - FOCUS).clamp(min=0) * torch.from_numpy(FADE > 0)
"""Per-pixel penalty for covering the photograph with paint. It is highest at the edge of the face.

Without it, the painter invents hair and background that do not match the photograph.
"""
SEAM: Final = (OUTSIDE / 4).clamp(max=1)
"""Per-pixel weights of the loss that makes a painted face's edge match the real hair, jaw and background."""
EDGE: Final = SEAM * ((6 - torch.from_numpy(DEPTH)) / 5).clamp(0, 1)
"""The same for the outermost pixels, which must match most closely."""


def estimate_errors(estimates: Tensor, values: Floats) -> Tensor:
    """Return the loss (N, 10) between the estimated face attributes and the true `values`.

    The loss is 0 where the true value is unknown (NaN).
    """
    known, filled = torch.from_numpy(~np.isnan(values)), np.nan_to_num(values)
    errors = functional.smooth_l1_loss(
        estimates, torch.from_numpy(scaled(filled)), reduction="none", beta=0.5
    )
    errors[:, BINARY] = functional.binary_cross_entropy_with_logits(
        estimates[:, BINARY], torch.from_numpy(filled[:, BINARY]), reduction="none"
    )
    return errors * known


def with_edges(error: Tensor) -> Tensor:
    """Return the mean size of an image's `error`, plus that of the error's vertical and horizontal changes."""
    return error.abs().mean() + error.diff(dim=2).abs().mean() + error.diff(dim=3).abs().mean()


def information(mean: Tensor, log_variance: Tensor) -> Tensor:
    """Return the mean KL divergence of the faces' latent vectors from the standard normal distribution."""
    return (mean**2 + log_variance.exp() - 1 - log_variance).sum(dim=1).mean() / 2


def as_seen(faces: Tensor, skin: Tensor) -> Tensor:
    """Convert faces whose colours are relative to their `skin` colour to ordinary images in about [-1, 1].

    That is the probe's input format. All faces get the same brightness, so dark ones weigh as much in the
    loss.
    """
    return ((faces + 1) * (150 * skin / skin.mean(dim=1, keepdim=True)) - SKIN_OFFSET) / 127.5 - 1


def identity_distance(
    recognizer: FaceEmbedding, fake: Tensor, real: Tensor, shift: NDArray[np.int64]
) -> Tensor:
    """Return how different reconstructions look from their real faces to a face recogniser.

    The images are enlarged faces with their surroundings, from `as_seen`. The recogniser gets the part from the
    brows to the chin, with `shift` pixels cut from its four sides. Its middle layers count as well as its
    embedding.
    """
    top, bottom, left, right = shift
    faces = (images[:, :, 35 + top : 178 - bottom, 14 + left : 157 - right] for images in (fake, real))
    one, two = (recognizer.features(functional.interpolate(face, SIDE, mode="bilinear")) for face in faces)
    apart: Tensor = (one[-1] - two[-1]).norm(dim=1).mean()
    return feature_distances(one[1:4], two[1:4]).sum() + 2 * apart
