"""Defines the neural network that classifies facial expressions.

A small residual network (the trunk) computes 512 features. The layers after it follow the PPSA-GAN paper:
convolution module → average pool 2x2 → dropout → two fully connected layers → softmax (in `predict`).

The paper has no trunk and takes the features from its generator. That would not work for photographs, which
no generator made.
"""

from collections.abc import Mapping
from typing import Final, Self, cast

from torch import Tensor, nn
from torch.nn import functional
from torch.nn.utils.fusion import fuse_conv_bn_weights

from facechain.gan.base.errors import ConfigError

from .classes import CLASSES
from .config import ClassifierConfig, Trunk

STEM_KERNEL = 5
MAX_MEMBERS = 8

NORM_EPSILON: Final = 1e-5


class ResNetTrunk(nn.Module):
    """Maps greyscale images (N, 1, S, S) to features with the first stages of ResNet-18.

    The feature maps of stage 1 have side S/4, and each later stage halves the side.

    The input convolution (`stem`) and stage 1 are frozen. They detect edges, which look the same in faces as
    in other images. Training them would take a quarter of each step's time, because their maps are large.

    The ImageNet weights are needed only to start training. A classifier's file contains all its weights.
    """

    def __init__(self, stages: int) -> None:
        from torchvision.models import resnet18

        super().__init__()
        whole = resnet18()
        self.stem = nn.Conv2d(1, whole.conv1.out_channels, 7, stride=2, padding=3)
        self.pool = whole.maxpool
        self.stages = nn.Sequential(*(whole.get_submodule(f"layer{n + 1}") for n in range(stages)))
        for fixed in (self.stem, self.stages[0]):
            fixed.requires_grad_(requires_grad=False)

    def train(self, mode: bool = True) -> Self:  # noqa: FBT001, FBT002 - torch's signature
        """Set the training mode, but keep the frozen first stage's batch-norm statistics fixed."""
        super().train(mode)
        self.stages[0].eval()
        return self

    def forward(self, images: Tensor) -> Tensor:
        """Return the ResNet-18 features of greyscale images, as if the grey value were given as red, green and blue."""
        return cast("Tensor", self.stages(functional.relu(self.pool(self.stem(images)))))

    def take(self, weights: Mapping[str, Tensor]) -> None:
        """Initialise this network from the weights of a pretrained ResNet-18, keyed by torchvision's layer names.

        The first layer's three colour channels are added up, because the input here is greyscale.
        """
        mean, variance, scale, shift = (
            weights[f"bn1.{name}"] for name in ("running_mean", "running_var", "weight", "bias")
        )
        grey = weights["conv1.weight"].sum(dim=1, keepdim=True)
        kernel, bias = fuse_conv_bn_weights(grey, None, mean, variance, NORM_EPSILON, scale, shift)
        self.stem.load_state_dict({"weight": kernel, "bias": bias})
        for number, stage in enumerate(self.stages, start=1):
            stage.load_state_dict({name: weights[f"layer{number}.{name}"] for name in stage.state_dict()})


class ClassifierBlock(nn.Module):
    """A residual block (He et al. 2016): two 3x3 convolutions with batch normalisation, plus a shortcut.

    As in the ResNet-D variant, the shortcut downsamples by average pooling.
    """

    def __init__(self, channels: int, width: int, *, stride: int) -> None:
        super().__init__()
        self.first = nn.Conv2d(channels, width, 3, stride=stride, padding=1, bias=False)
        self.first_norm = nn.BatchNorm2d(width)
        self.second = nn.Conv2d(width, width, 3, padding=1, bias=False)
        self.second_norm = nn.BatchNorm2d(width)
        pool = nn.AvgPool2d(stride, ceil_mode=True, count_include_pad=False) if stride > 1 else nn.Identity()
        self.shortcut = nn.Sequential(pool, nn.Conv2d(channels, width, 1, bias=False), nn.BatchNorm2d(width))

    def forward(self, images: Tensor) -> Tensor:
        """Map (N, C, H, W) to (N, width, H/stride, W/stride), with the sides rounded up."""
        inner = functional.relu(self.first_norm(self.first(images)), inplace=True)
        inner = self.second_norm(self.second(inner))
        return functional.relu(inner + self.shortcut(images), inplace=True)


class ExpressionClassifier(nn.Module):
    """Maps standardised, square greyscale images (N, 1, side, side) to the logits (N, 7) of seven expressions.

    For images of the configured size, average pooling halves the side of the last feature map. Early training
    uses smaller images, whose feature maps are pooled to the same output size.

    A classifier can be an ensemble of several networks. The attribute `partners` then holds the others. They
    are saved with this network, and prediction averages the results of all of them.
    """

    def __init__(self, config: ClassifierConfig) -> None:
        super().__init__()
        self.config = config
        self.trunk = nn.Sequential(*_trunk(config), *_convolution_module(config.widths[-1], config.features))
        self.module = nn.Sequential(*_convolution_module(config.features, config.module))
        pooled = config.last_side // 2
        self.head = nn.Sequential(
            nn.AdaptiveAvgPool2d(pooled),
            nn.Flatten(),
            nn.Dropout(config.dropout),
            nn.Linear(config.module * pooled**2, config.hidden),
            nn.ReLU(inplace=True),
            nn.Linear(config.hidden, len(CLASSES)),
        )
        self.partners = nn.ModuleList()

    @property
    def members(self) -> list[ExpressionClassifier]:
        """All networks of the ensemble, starting with this one."""
        return cast("list[ExpressionClassifier]", [self, *self.partners])

    def join(self, other: ExpressionClassifier) -> None:
        """Move all networks of `other` into this classifier's ensemble.

        Raises:
            ConfigError: `other` needs another image size, or the ensemble would be too large.
        """
        if other.config.resolution != self.config.resolution:
            raise ConfigError(
                f"cannot join classifiers with different image sizes ({self.config.resolution} and "
                f"{other.config.resolution})"
            )
        count = len(self.members) + len(other.members)
        if count > MAX_MEMBERS:
            raise ConfigError(f"a classifier can contain at most {MAX_MEMBERS} networks, not {count}")
        self.partners.extend(other.members)
        other.partners = nn.ModuleList()

    def forward(self, images: Tensor) -> Tensor:
        """Return the float32 logits of this network only, without the rest of its ensemble."""
        return cast("Tensor", self.head(self.module(self.trunk(images)))).float()


def _trunk(config: ClassifierConfig) -> list[nn.Module]:
    if config.trunk is Trunk.RESNET18:
        return [ResNetTrunk(len(config.widths))]
    stem = nn.Conv2d(1, config.stem, STEM_KERNEL, stride=2, padding=STEM_KERNEL // 2, bias=False)
    layers: list[nn.Module] = [stem, nn.BatchNorm2d(config.stem), nn.ReLU(inplace=True)]
    channels = config.stem
    for number, width in enumerate(config.widths):
        layers.append(ClassifierBlock(channels, width, stride=1 if number == 0 else 2))
        channels = width
    return layers


def _convolution_module(channels: int, width: int) -> tuple[nn.Module, ...]:
    return (
        nn.Conv2d(channels, width, 1, bias=False),
        nn.BatchNorm2d(width),
        nn.ReLU(inplace=True),
    )
