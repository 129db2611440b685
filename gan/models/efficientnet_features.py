"""Computes image features from several depths of an EfficientNet, averaged over each image's positions.

They are used in moment matching, which trains a generator to give its images the same feature statistics as
real ones.
"""

import torch
from torch import Tensor, nn
from torch.nn import functional

from .efficientnet import PROJECT, fuse_block, fused, normalized, open_efficientnet

TAPPED_BLOCKS = (3, 6, 8, 10, 12, 14, 16, 18)
"""The EfficientNet blocks (out of 21) whose activations are used as features.

Each block is read before its last convolution, where it has the most channels.
"""


class PooledFeatures(nn.Module):
    """Computes 6272 features per image: the means of selected channels of a frozen EfficientNet-Lite1.

    The images have values in [-1, 1], and are first upscaled to `side` by `side` pixels. Evaluation uses
    EfficientNet-Lite0, so a generator is not judged by the weights that it was trained against.

    Raises:
        MissingPackageError: the network's code or weights are not installed.
    """

    def __init__(self, side: int) -> None:
        super().__init__()
        network, _ = open_efficientnet(1, side=side, extra="perceptual")
        parts = dict(network.named_children())
        self._side = side
        self._tapped: list[Tensor] = []
        blocks = list(parts["_blocks"].children())
        for number, block in enumerate(blocks):
            projection = fuse_block(block)[PROJECT]
            if number in TAPPED_BLOCKS:
                projection.register_forward_pre_hook(self._tap)
        stem, head = fused(parts["_conv_stem"], parts["_bn0"]), fused(parts["_conv_head"], parts["_bn1"])
        self.body = nn.Sequential(stem, nn.ReLU6(), *blocks, head, nn.ReLU6())
        self.requires_grad_(requires_grad=False).to(memory_format=torch.channels_last)

    def _tap(self, _: nn.Module, inputs: tuple[Tensor, ...]) -> None:
        self._tapped.append(inputs[0].mean(dim=(2, 3)))

    def forward(self, images: Tensor) -> Tensor:
        """Return one feature vector per image: the mean of each channel, in selected blocks and the last layer."""
        large = functional.interpolate(images.add(1).div(2), size=self._side, mode="bicubic", antialias=True)
        shown = normalized(large.clamp(0, 1))
        self._tapped.clear()
        last = self.body(shown.contiguous(memory_format=torch.channels_last))
        return torch.cat([*self._tapped, last.mean(dim=(2, 3))], dim=1)
