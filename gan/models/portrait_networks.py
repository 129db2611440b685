"""Defines the generator and the discriminator of the family `portrait`.

The generator maps a code (see `portrait_code`) to a *style* vector. The style gives a feature map of 4x4, and scales
the channels of each level that doubles the resolution. The last layer writes 2x2 pixels for each position.

The generator has no normalisation, and its only activation is a leaky ReLU whose slope is a power of two. That lets
`portrait_training.export` compute it with whole numbers, so a change here needs the same change there.
"""

from itertools import pairwise
from typing import Final, cast

import torch
from torch import Tensor, nn
from torch.nn import functional

from facechain.gan.base.uploads import upload
from facechain.media.portraits.codes import COLUMNS, DIMENSION, REQUESTED
from facechain.media.portraits.options import ATTRIBUTES

from .config import BASE_RESOLUTION, DiscriminatorConfig, GeneratorConfig
from .layers import RGB, SelfAttention, halvings, zeroed
from .perceptual_discriminator import FeatureCritic
from .vision_transformer import INPUT_SIDE, TokenCritic

LEAK: Final = 0.25
INPUTS: Final = DIMENSION + len(ATTRIBUTES["age"]) - 1
"""The number of values that `input_matrix` makes of a code."""
_CENTRES: Final = {"age": 3.0, "sex": 0.5, "skin": 2.0, "yaw": 0.0, "smile": 0.5, "glasses": 0.125}
_GAINS: Final = {"age": 1.0, "sex": 6.0, "skin": 2.0, "yaw": 4.0, "smile": 6.0, "glasses": 6.0}
"""An attribute is amplified, because it changes an image more than one number of the person does."""
_AGE_STEP: Final = 2.0
_CODE_MAX: Final = 8.0
_SCORED_LAYERS: Final = 3


def input_matrix() -> tuple[Tensor, Tensor, Tensor]:
    """Return the matrix, the offsets and the limits that turn a code into the generator's `INPUTS` values.

    The attributes are centred and amplified. One more value for each border between two age groups says on which
    side of it the person is, because a face does not change evenly with age.
    """
    matrix, offsets = torch.eye(INPUTS, DIMENSION), torch.zeros(INPUTS)
    for name, column in COLUMNS.items():
        matrix[column, column], offsets[column] = _GAINS[name], -_GAINS[name] * _CENTRES[name]
    matrix[DIMENSION:, COLUMNS["age"]] = _AGE_STEP
    offsets[DIMENSION:] = -_AGE_STEP * (torch.arange(INPUTS - DIMENSION) + 0.5)
    limits = torch.full((INPUTS,), _CODE_MAX)
    limits[REQUESTED.stop :] = _AGE_STEP / 2
    return matrix, offsets, limits


def network_inputs(codes: Tensor) -> Tensor:
    """Apply `input_matrix` to codes (N, DIMENSION)."""
    matrix, offsets, limits = (upload(part.to(codes.dtype), codes.device) for part in input_matrix())
    return functional.linear(codes, matrix, offsets).clamp(-limits, limits)


def _leaky(values: Tensor) -> Tensor:
    return functional.leaky_relu(values, LEAK)


class PortraitLevel(nn.Module):
    """Doubles a feature map to the given `side`, and adds a residual block whose channels the style scales."""

    def __init__(self, before: int, width: int, *, side: int, style: int, attends: bool) -> None:
        super().__init__()
        self.narrow = nn.Conv2d(before, width, 1)
        self.position = nn.Parameter(0.1 * torch.randn(1, width, side, side))
        self.gain, self.shift = zeroed(nn.Conv2d(style, width, 1)), zeroed(nn.Conv2d(style, width, 1))
        self.first, self.second = nn.Conv2d(width, width, 3, 1, 1), nn.Conv2d(width, width, 3, 1, 1)
        self.attention = SelfAttention(width) if attends else None
        nn.init.orthogonal_(self.narrow.weight, 0.8)
        nn.init.kaiming_normal_(self.first.weight, a=LEAK)

    def forward(self, state: Tensor, style: Tensor) -> Tensor:
        state = functional.interpolate(self.narrow(state), scale_factor=2, mode="bilinear")
        state = state + self.position.to(state.dtype)
        hidden = torch.addcmul(self.shift(style), self.first(_leaky(state)), 1 + self.gain(style))
        state = state + self.second(_leaky(hidden))
        return state if self.attention is None else cast("Tensor", self.attention(state))


class PortraitGenerator(nn.Module):
    """Maps codes (N, DIMENSION) to images (N, 3, R, R) in about [-1, 1]."""

    def __init__(self, config: GeneratorConfig) -> None:
        super().__init__()
        self.config = config
        style = config.widths[0]
        self.embed = nn.Conv2d(INPUTS, style, 1)
        self.first, self.second = nn.Conv2d(style, 2 * style, 1), nn.Conv2d(2 * style, style, 1)
        self.start = nn.Linear(style, style * BASE_RESOLUTION**2)
        sides = (BASE_RESOLUTION << level for level in range(1, len(config.widths)))
        self.levels = nn.ModuleList(
            PortraitLevel(before, width, side=side, style=style, attends=side in config.attention)
            for (before, width), side in zip(pairwise(config.widths), sides, strict=True)
        )
        self.finish = nn.Conv2d(config.widths[-1], 4 * RGB, 3, 1, 1)
        with torch.no_grad():  # the four pixels of a position start equal, so that no checkerboard arises
            for parameter in self.finish.parameters():
                parameter.copy_(parameter[:RGB].repeat_interleave(4, dim=0))

    def forward(self, codes: Tensor) -> Tensor:
        """Draw one image for each code. The result is float32, even under mixed precision."""
        style = self.embed(network_inputs(codes)[:, :, None, None])
        style = style + self.second(_leaky(self.first(style)))
        state = self.start(style.flatten(1)).view(len(codes), -1, BASE_RESOLUTION, BASE_RESOLUTION)
        state = state.contiguous(memory_format=torch.channels_last)
        for level in self.levels:
            state = level(state, style)
        return functional.pixel_shuffle(self.finish(_leaky(state)), 2).float()


class PortraitDiscriminator(nn.Module):
    """Scores the parts of an image by their pixels, and by their features in two frozen ImageNet networks.

    Training calls `judge` and `on_tokens` with different views of the images.

    Raises:
        MissingPackageError: one of the ImageNet networks is not installed.
        CheckpointError: the vision transformer cannot be downloaded.
    """

    def __init__(self, config: DiscriminatorConfig) -> None:
        super().__init__()
        self.config = config
        self.on_features, self.on_tokens = FeatureCritic(), TokenCritic()
        self.body = nn.ModuleList(halvings(RGB, *config.widths))
        self.heads = nn.ModuleList(nn.Conv2d(width, 1, 1) for width in config.widths[-_SCORED_LAYERS:])

    def judge(self, images: Tensor) -> tuple[list[Tensor], list[Tensor]]:
        """Return a map of scores from each head on pixels or EfficientNet, and EfficientNet's feature maps.

        Scores are positive for real. The images may be a little smaller than the generator's.
        """
        scores, features = self.on_features(images)
        blurred = functional.interpolate(functional.avg_pool2d(images, 4), images.shape[2:], mode="bilinear")
        missing = [self.config.resolution - side for side in images.shape[2:]]
        layers = [
            functional.pad(4 * images - 3 * blurred, (0, missing[1], 0, missing[0]))
        ]  # amplifies fine detail
        for layer in self.body:
            layers.append(layer(layers[-1]))
        scores += [head(layer) for head, layer in zip(self.heads, layers[-_SCORED_LAYERS:], strict=True)]
        return [part.float() for part in scores], [part.float() for part in features]

    def forward(self, images: Tensor) -> Tensor:
        """Return one score for each image: the sum of its mean scores."""
        tokens = self.on_tokens.tokens(functional.interpolate(images, INPUT_SIDE, mode="bicubic"))
        scores = [*self.judge(images)[0], *self.on_tokens(tokens)]
        return torch.stack([part.mean(dim=(1, 2, 3)) for part in scores]).sum(dim=0)
