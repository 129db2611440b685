"""A discriminator that judges images by their features in a frozen ImageNet network, as well as by their pixels.

Such features reveal flaws that a discriminator on pixels alone needs hundreds of thousands of images to find
(Sauer et al. 2021, Kumari et al. 2022). Only small scoring networks (heads) are trained. Spectral and batch
normalisation keep them stable, in place of the R1 and R2 gradient penalties.
"""

import torch
from torch import Tensor, nn
from torch.nn import functional
from torch.nn.utils.parametrizations import spectral_norm

from .config import BASE_RESOLUTION, DiscriminatorConfig
from .efficientnet import DEPTHWISE, PROJECT, fuse_block, fused, normalized, open_efficientnet
from .layers import RGB, activated, halvings, initialize, same_size

ENLARGED = 2
"""Factor by which images are upscaled for EfficientNet, whose first layer halves their side again."""
DEVIATIONS = (14.7, 13.3, 10.2, 3.8)
"""Standard deviation of each EfficientNet stage's features, measured on 32x32 faces."""
HEAD_WIDTH = 64


class PerceptualDiscriminator(nn.Module):
    """Gives each of the images (N, 3, R, R) a score, which is positive if the image seems real.

    The score is the sum of the outputs of several small networks (heads). One head looks at the pixels. Each
    of the others looks at the features from one stage of a frozen EfficientNet.
    """

    def __init__(self, config: DiscriminatorConfig) -> None:
        super().__init__()
        self.config = config
        self.sight = FrozenFeatures(config.resolution * ENLARGED)
        sides = [config.resolution * ENLARGED >> level for level in range(2, 2 + len(DEVIATIONS))]
        heads = [_feature_head(*shape, config) for shape in zip(self.sight.channels, sides, strict=True)]
        self.heads = nn.ModuleList([*heads, _pixel_head(config)])

    def forward(self, images: Tensor) -> Tensor:
        """Return one score per image, positive for "real". The scores are float32 even with mixed precision."""
        seen = [*self.sight(images), images]
        maps = [head(part) for head, part in zip(self.heads, seen, strict=True)]
        return torch.stack([scores.float().mean(dim=(1, 2, 3)) for scores in maps]).sum(dim=0)


class FrozenFeatures(nn.Module):
    """A frozen EfficientNet-Lite1 that returns the feature maps of its stages, for images resized to `side` pixels.

    The generator's quality is measured with EfficientNet-Lite0 instead, so training and evaluation share no
    weights.

    Raises:
        MissingPackageError: the network's code or weights are not installed.
    """

    def __init__(self, side: int) -> None:
        super().__init__()
        network, _ = open_efficientnet(1, side=side, extra="perceptual")
        parts = dict(network.named_children())
        self._side = side
        self.stem = fused(parts["_conv_stem"], parts["_bn0"])
        stages: list[list[nn.Module]] = []
        self.channels: list[int] = []
        """Number of output channels of each stage.

        The first stage's feature maps are a quarter as wide as the input. Each later stage halves the width.
        """
        for block in parts["_blocks"].children():
            convolutions = fuse_block(block)
            if not stages or (convolutions[DEPTHWISE].stride[0] > 1 and len(stages[0]) > 1):
                stages.append([])
                self.channels.append(0)
            stages[-1].append(block)
            self.channels[-1] = convolutions[PROJECT].out_channels
        self.stages = nn.ModuleList(nn.Sequential(*stage) for stage in stages)
        self.requires_grad_(requires_grad=False)

    def forward(self, images: Tensor) -> list[Tensor]:
        """Return one feature map per stage for images in [-1, 1], scaled to a standard deviation of about 1."""
        large = functional.interpolate(
            images, size=(self._side, self._side), mode="bilinear", align_corners=False
        )
        passed = functional.relu6(self.stem(normalized(large.add(1).div(2))))
        features = []
        for stage, deviation in zip(self.stages, DEVIATIONS, strict=True):
            passed = stage(passed)
            features.append(passed / deviation)
        return features


class FeatureCritic(nn.Module):
    """A GAN discriminator that scores each part of an image of about 128 pixels by the features of a frozen network.

    It finds flaws in far fewer steps than a discriminator on pixels does (Sauer et al. 2021).

    Raises:
        MissingPackageError: the ImageNet network is not installed.
    """

    def __init__(self) -> None:
        super().__init__()
        # In a tuple, the frozen network stays out of the parameters and the checkpoints.
        self._frozen = (FrozenFeatures(128).eval().to(memory_format=torch.channels_last),)
        # The network's own padding step copies every feature map. Padding within each convolution is faster,
        # and only shifts the feature maps, for real and painted faces alike.
        for layer in self._frozen[0].modules():
            if isinstance(layer, nn.Conv2d):
                layer.static_padding, layer.padding = nn.Identity(), (layer.kernel_size[0] // 2,) * 2
        self.heads = nn.ModuleList(
            nn.Sequential(
                activated(nn.Conv2d(channels, 64, 1)),
                *([same_size(64, 64)] if stage else halvings(64, 32)),
                nn.Conv2d(64 if stage else 32, 1, 1),
            )
            for stage, channels in enumerate(self._frozen[0].channels)
        )

    def forward(self, images: Tensor) -> tuple[list[Tensor], list[Tensor]]:
        """Return the realism scores and the feature maps at each depth of the network. `images` are in about [-1, 1]."""
        features = self._frozen[0].to(images.device)(images)
        return [head(stage) for head, stage in zip(self.heads, features, strict=True)], features


def _feature_head(channels: int, side: int, config: DiscriminatorConfig) -> nn.Module:
    layers: list[nn.Module] = [nn.Conv2d(channels, HEAD_WIDTH, 1), nn.LeakyReLU(config.leak)]
    while side > BASE_RESOLUTION:
        layers += _halving(HEAD_WIDTH, HEAD_WIDTH, 3, config)
        side //= 2
    last = nn.Conv2d(HEAD_WIDTH, 2 * HEAD_WIDTH, 3, padding=1)
    layers += [last, nn.BatchNorm2d(2 * HEAD_WIDTH), nn.LeakyReLU(config.leak)]
    return _spectral_norm_head([*layers, nn.Conv2d(2 * HEAD_WIDTH, 1, 1)], config)


def _pixel_head(config: DiscriminatorConfig) -> nn.Module:
    layers: list[nn.Module] = []
    for channels, width in zip((RGB, *config.widths), config.widths, strict=False):
        layers += _halving(channels, width, 4, config)
    return _spectral_norm_head([*layers, nn.Conv2d(config.widths[-1], 1, 1)], config)


def _halving(channels: int, width: int, kernel: int, config: DiscriminatorConfig) -> list[nn.Module]:
    layers: list[nn.Module] = [nn.Conv2d(channels, width, kernel, stride=2, padding=1)]
    if channels != RGB:  # a batch norm on the first layer would hide brightness and colour
        layers.append(nn.BatchNorm2d(width))
    return [*layers, nn.LeakyReLU(config.leak)]


def _spectral_norm_head(layers: list[nn.Module], config: DiscriminatorConfig) -> nn.Module:
    head = nn.Sequential(*layers)
    initialize(head, config.init, leak=config.leak)
    for layer in layers:
        if isinstance(layer, nn.Conv2d):
            spectral_norm(layer)
    return head
