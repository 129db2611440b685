"""The first stages of ResNet-18, as the expression classifier's backbone for greyscale faces.

The ImageNet weights are needed only to start training. A classifier's file contains all its weights.
"""

from collections.abc import Mapping
from typing import Final, Self, cast

from torch import Tensor, nn
from torch.nn import functional
from torch.nn.utils.fusion import fuse_conv_bn_weights

NORM_EPSILON: Final = 1e-5


class ResNetTrunk(nn.Module):
    """Maps greyscale images (N, 1, S, S) to ResNet-18 features.

    The feature maps of stage 1 have side S/4, and each later stage halves the side.

    The input convolution (`stem`) and stage 1 are frozen. They detect edges, which look the same in faces as
    in other images. Training them would take a quarter of each step's time, because their maps are large.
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
